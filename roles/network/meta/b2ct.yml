hosts: alone
reads: [ansible_host]
packages: {__network_packages: true}

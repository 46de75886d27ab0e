hosts: alone
reads: [ansible_connection, ansible_host]
packages: {__network_packages: true}

hosts: alone
packages: {__batch_packages: true}

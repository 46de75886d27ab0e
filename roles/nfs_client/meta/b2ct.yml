hosts: together
packages: {__nfs_client_packages: true}

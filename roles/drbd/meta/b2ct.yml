hosts: together
packages: {__drbd_packages: true}

hosts: alone
packages: {__rocci_packages: rocci_enabled}

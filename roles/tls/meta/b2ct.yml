hosts: others
packages: {__tls_packages: true}

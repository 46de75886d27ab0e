hosts: alone
includes: [companion]
packages: {python3-libvirt: machine_secrets_hypervisor}

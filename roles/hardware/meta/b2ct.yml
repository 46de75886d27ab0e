hosts: alone
packages: {__hardware_loader_packages: hardware_kernel_arguments, pciutils: hardware_passthrough}

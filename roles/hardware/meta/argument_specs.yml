---
argument_specs:
  main:
    short_description: Kernel arguments, and PCI devices for virtual machines
    description:
      - Keeps arguments on the kernel's command line. It never restarts the machine, but reports that a restart is due.
      - Gives PCI devices to the driver vfio-pci at each start, and refuses those that the machine needs.
      - Removes what it has set up when it is no longer asked for.
    options:
      hardware_kernel_arguments:
        type: list
        elements: str
        description: Arguments of the kernel, in place of others with the same name; also those of the consoles and the IOMMU.
      hardware_passthrough:
        type: list
        elements: str
        description: Models of PCI devices for virtual machines, as C(vendor:device) in small letters.
      hardware_offered_devices:
        type: list
        elements: str
        description: Further models that OpenNebula would offer if this machine had them. The role fails if the machine needs one.
      hardware_needed_cards:
        type: list
        elements: str
        description: Names and MAC addresses of network cards that the machine needs, even if they are not in use yet.

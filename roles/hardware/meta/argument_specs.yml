---
argument_specs:
  main:
    short_description: Kernel arguments and PCI passthrough
    description:
      - Manages arguments on the kernel command line. It never reboots the host, but reports when a reboot is needed.
      - Binds PCI devices to vfio-pci at each boot, and refuses devices that the host needs.
      - Removes its configuration when it is no longer requested.
    examples: |
      - name: Reserve a GPU for VMs
        hosts: hypervisor
        become: true
        vars:
          hardware_kernel_arguments: [intel_iommu=on, iommu=pt]
          hardware_passthrough: ["10de:20b5"]
        roles:
          - b2ct.cloud.hardware
    options:
      hardware_kernel_arguments:
        type: list
        elements: str
        description: >-
          Kernel arguments, including console and IOMMU arguments. They replace existing ones with the same name.
      hardware_passthrough:
        type: list
        elements: str
        description: PCI device models to pass through to VMs, as lower-case C(vendor:device).
      hardware_offered_devices:
        type: list
        elements: str
        description: >-
          Other models that OpenNebula would offer if this host had them. The role fails if the host needs such a
          device.
      hardware_needed_cards:
        type: list
        elements: str
        description: Names and MAC addresses of NICs that the host needs, even if they are not in use yet.

---
argument_specs:
  main:
    short_description: A hypervisor of OpenNebula with KVM
    description:
      - Installs OpenNebula's KVM node package from its repository, authorizes the ssh keys of the front-ends' oneadmin, and
        configures libvirt to run virtual machines as oneadmin.
      - Refuses a machine whose CPU does not support virtualization (vmx or svm).
    options:
      opennebula_node_version:
        type: str
        description: Release line, 6.10 or 7.x.
      opennebula_node_repository:
        type: str
        description: URL of the repository for this distribution. Empty when the repository is already configured.
      opennebula_node_gpg_key:
        type: str
        description: URL of the repository's signing key.
      opennebula_node_gpg_fingerprint:
        type: str
        description: Expected fingerprint of the signing key.
      opennebula_node_frontends:
        type: list
        elements: str
        description: Inventory names of the front-ends, whose oneadmin may log in as oneadmin.
      opennebula_node_peers:
        type: list
        elements: str
        description: Inventory names of the machines that oneadmin connects to over ssh; their host keys are added to known_hosts.
      opennebula_node_networks:
        type: list
        elements: str
        description: Subnets from which migrations and consoles are accepted. The firewall of the role C(base) uses it.
      opennebula_node_datastore_folders:
        type: list
        elements: str
        description: Folders with datastores. They belong to oneadmin, and SELinux and AppArmor let virtual machines use the files in them.
      opennebula_node_datastore_volume:
        type: str
        description: Mount point of a volume. The first of these folders becomes a link to its folder C(datastores), unless that would hide a disk.
      opennebula_node_lvm:
        type: bool
        description: Whether disks of virtual machines are logical volumes. Installs what OpenNebula's LVM drivers need, and lets oneadmin write to disks.
      opennebula_node_image_cache:
        type: bool
        description: Whether the front-end keeps copies of images here, in C(.b2ct-cache) of the first folder of datastores. Otherwise they are removed.
      opennebula_node_nfs:
        type: bool
        description: Whether datastores are mounted over NFS. Installs the client, and sets SELinux's C(virt_use_nfs), as any NFS mount does.
      opennebula_node_apparmor:
        type: bool
        description: Whether libvirt confines virtual machines with AppArmor on Debian. Incremental backups need C(false).
      opennebula_node_emulation:
        type: bool
        description: Whether to accept a CPU without virtualization, on which QEMU emulates the virtual machines' CPU slowly. For trials.
      opennebula_node_migration_ports:
        type: dict
        description: TCP ports of live migrations.
        options:
          first:
            type: int
            required: true
            description: First port.
          last:
            type: int
            required: true
            description: Last port.
      opennebula_node_hugepages:
        type: list
        elements: dict
        description: Huge pages to reserve for virtual machines that use them.
        options:
          size:
            type: str
            required: true
            choices: [2M, 1G]
            description: Size of a page.
          count:
            type: int
            required: true
            description: Number of pages, over all NUMA nodes.
      opennebula_node_virtual_functions:
        type: list
        elements: dict
        description: Network cards with virtual functions (SR-IOV) that virtual machines use as PCI devices.
        options:
          device:
            type: str
            required: true
            description: Network device of the card.
          count:
            type: int
            required: true
            description: Number of virtual functions.

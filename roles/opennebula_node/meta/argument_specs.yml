---
argument_specs:
  main:
    short_description: OpenNebula KVM hypervisor
    description:
      - >-
        Installs the KVM node package from the OpenNebula repository, authorizes the front-ends' oneadmin SSH keys, and
        configures libvirt to run VMs as oneadmin.
      - >-
        Installs UEFI firmware and a TPM emulator for VMs. Derives libvirt's host UUID from the inventory name, so that
        VMs also migrate between servers with the same firmware UUID.
      - Refuses a host whose CPU does not support virtualization (vmx or svm).
    examples: |
      # Run the role opennebula_frontend on control1 first.
      - name: Set up KVM hosts
        hosts: hypervisor
        become: true
        vars:
          opennebula_node_version: "7.4"
          opennebula_node_repository: https://downloads.opennebula.io/repo/7.4/Debian/13
          opennebula_node_frontends: [control1]
        roles:
          - b2ct.cloud.opennebula_node
    options:
      opennebula_node_version:
        type: str
        description: Release line, 6.10 or 7.x.
      opennebula_node_repository:
        type: str
        description: Repository URL for this distribution. Leave it empty if the repository is already configured.
      opennebula_node_gpg_key:
        type: str
        description: URL of the repository's signing key.
      opennebula_node_gpg_fingerprint:
        type: str
        description: Expected fingerprint of the signing key.
      opennebula_node_frontends:
        type: list
        elements: str
        description: Inventory names of the front-ends whose oneadmin may log in here as oneadmin. If empty, the group C(control).
      opennebula_node_peers:
        type: list
        elements: str
        description: >-
          Inventory names of the hosts that oneadmin connects to over SSH; their host keys are added to known_hosts.
          If empty, the groups C(control) and C(hypervisor).
      opennebula_node_addresses:
        type: list
        elements: str
        description: >-
          IP addresses of the site's nodes, which no VM may use as its own. If empty, those to which the names of
          O(opennebula_node_peers) resolve.
      opennebula_node_dhcp_subnets:
        description: Subnets of hypervisors without a fixed address. VMs cannot reach the ports for migration and monitoring there.
        type: list
        elements: str
      opennebula_node_isolate_vms:
        type: str
        choices: [auto, always, never]
        description: >-
          Whether to keep VMs from the nodes, O(opennebula_node_equipment) and O(opennebula_node_closed_subnets). V(auto)
          does so, but fails instead of cutting off VMs that already exist.
      opennebula_node_may_drop_vlan_tags:
        type: bool
        description: Consent to drop the VLAN tags of existing VMs on a host that has let them pass.
      opennebula_node_unfiltered_nics:
        type: list
        elements: str
        choices: [open_vswitch, pci_nics]
        description: Kinds of NIC that VMs may have although they bypass the port filter.
      opennebula_node_equipment:
        type: list
        elements: str
        description: Addresses of BMCs, storage and other servers that VMs must not reach, besides the nodes.
      opennebula_node_closed_subnets:
        type: list
        elements: str
        description: Subnets in which VMs reach only each other.
      opennebula_node_vm_subnets:
        type: list
        elements: str
        description: The VMs' own parts of the closed subnets.
      opennebula_node_open_ports:
        type: list
        elements: dict
        description: >-
          What VMs may reach nevertheless. Each entry has an C(address) (or subnet, or V(nodes)), a C(protocol) (or
          V(all)), C(ports), and optionally the VMs' subnets as C(sources).
      opennebula_node_secure_logging:
        type: bool
        description: Whether to hide the tasks that handle passwords from the log.
      opennebula_node_datastore_folders:
        type: list
        elements: str
        description: >-
          Datastore directories. They are owned by oneadmin, and SELinux and AppArmor allow VMs to use their files.
      opennebula_node_datastore_volume:
        type: str
        description: >-
          Mount point of a volume for the datastores. The first datastore directory becomes a symlink to C(datastores)
          on it, unless that would hide a disk.
      opennebula_node_lvm:
        type: bool
        description: >-
          Whether VM disks are logical volumes. Installs the requirements of OpenNebula's LVM drivers, and lets oneadmin
          write to disks.
      opennebula_node_hold_volumes:
        type: bool
        description: >-
          Whether the logical volumes of VMs stay inactive after a boot, until the front-end confirms that the VM was
          not relaunched elsewhere. The host must be in C(opennebula_frontend_lvm_hosts).
      opennebula_node_fence_history:
        type: bool
        description: Whether oneadmin may read Pacemaker's fencing history, for the host-failure hook.
      opennebula_node_image_cache:
        type: bool
        description: >-
          Whether the front-end caches images on this host, in C(.b2ct-cache) in the first datastore directory. If not,
          cached images are removed.
      opennebula_node_nfs:
        type: bool
        description: >-
          Whether datastores are mounted over NFS. Installs the client, and sets the SELinux boolean C(virt_use_nfs), as
          for any NFS mount.
      opennebula_node_apparmor:
        type: bool
        description: Whether libvirt confines VMs with AppArmor on Debian. Incremental backups need C(false).
      opennebula_node_keep_default_network:
        type: bool
        description: >-
          Whether libvirt's NAT network C(default) may keep starting at boot. If not, it is switched off on hosts where
          no VM uses it.
      opennebula_node_emulation:
        type: bool
        description: >-
          Whether to accept a CPU without virtualization support, on which QEMU emulates VMs slowly. For testing.
      opennebula_node_migration_ports:
        type: dict
        description: TCP port range for live migration.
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
        description: Huge pages to reserve for VMs.
        options:
          size:
            type: str
            required: true
            choices: [2M, 1G]
            description: Page size.
          count:
            type: int
            required: true
            description: Total number of pages across all NUMA nodes.
      opennebula_node_virtual_functions:
        type: list
        elements: dict
        description: NICs with SR-IOV virtual functions that VMs use as PCI devices.
        options:
          device:
            type: str
            required: true
            description: Interface name of the NIC.
          count:
            type: int
            required: true
            description: Number of virtual functions.

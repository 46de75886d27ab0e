---
argument_specs:
  main:
    short_description: Connect a hypervisor to an existing Ceph cluster
    description:
      - >-
        Installs the Ceph client and QEMU's RBD driver, writes C(/etc/ceph/b2ct.conf) and C(/etc/ceph/b2ct.key) for
        OpenNebula's drivers, and stores the key as a libvirt secret. Other files in C(/etc/ceph) are left alone.
      - New settings and keys are applied only after the cluster has accepted them.
      - Run it after the C(opennebula_node) role, which sets up libvirt and oneadmin.
    examples: |
      # Run the role opennebula_node first.
      - name: Connect KVM hosts to Ceph
        hosts: hypervisor
        become: true
        vars:
          ceph_client_monitors: [192.0.2.41, 192.0.2.42, 192.0.2.43]
          ceph_client_fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001
          ceph_client_libvirt_uuid: d94f66a9-cb37-58ae-a8a1-b004b0a93524
          ceph_client_key: "{{ vault_ceph_key }}"
        roles:
          - b2ct.cloud.ceph_client
    options:
      ceph_client_monitors:
        type: list
        elements: str
        description: Names or addresses of the monitors, with or without a port.
      ceph_client_fsid:
        type: str
        description: Cluster ID.
      ceph_client_user:
        type: str
        description: Ceph user, without C(client.).
      ceph_client_key:
        type: str
        description: The user's key, as printed by C(ceph auth get-key).
      ceph_client_pools:
        type: list
        elements: str
        description: Pools that the user must be able to access.
      ceph_client_libvirt_uuid:
        type: str
        description: UUID of the libvirt secret, which datastores refer to as C(CEPH_SECRET).
      ceph_client_secure_logging:
        type: bool
        description: Whether to hide the key in Ansible's output.

---
argument_specs:
  main:
    short_description: Access of a hypervisor to an existing Ceph cluster
    description:
      - Installs Ceph's client and QEMU's driver, writes C(/etc/ceph/b2ct.conf) and C(/etc/ceph/b2ct.key) for OpenNebula's drivers,
        and gives the key to libvirt. Other files in C(/etc/ceph) are left alone.
      - New settings and a new key are used only after the cluster has accepted them.
      - Run it after the role C(opennebula_node), which brings libvirt and oneadmin.
    options:
      ceph_client_monitors:
        type: list
        elements: str
        description: Names or addresses of the monitors, with or without a port.
      ceph_client_fsid:
        type: str
        description: ID of the cluster.
      ceph_client_user:
        type: str
        description: Ceph's user, without C(client.).
      ceph_client_key:
        type: str
        description: The user's key, as C(ceph auth get-key) prints it.
      ceph_client_pools:
        type: list
        elements: str
        description: Pools that the user must be able to use.
      ceph_client_libvirt_uuid:
        type: str
        description: UUID of libvirt's secret, which datastores name as C(CEPH_SECRET).
      ceph_client_secure_logging:
        type: bool
        description: Whether the output of tasks that handle the key is hidden.

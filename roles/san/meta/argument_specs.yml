---
argument_specs:
  main:
    short_description: Shared SAN storage with LVM and GFS2
    description:
      - >-
        Sets up iSCSI logins, stable LUN names and one volume group. With the V(gfs2) driver, it also creates a file
        system that all cluster members mount. Nothing is erased without consent. Run the C(cluster) role first.
    examples: |
      # Run the role cluster first.
      - name: Share a LUN with clustered LVM and GFS2
        hosts: node1:node2
        become: true
        any_errors_fatal: true
        vars:
          san_members: [node1, node2]
          san_cluster: cloud
          san_transport: fc
          san_luns:
            disk1: {wwid: "3600508b400105e210000900000490000", paths: 2}
        roles:
          - b2ct.cloud.san
    options:
      san_members:
        type: list
        elements: str
        description: All hosts that share the LUNs.
      san_transport:
        type: str
        choices: [iscsi, fc, attached]
        description: How the hosts connect to the LUNs.
      san_luns:
        type: dict
        description: LUNs by name, each with C(wwid) and C(paths), the minimum number of paths on each host.
      san_named_luns:
        type: dict
        description: >-
          Additional LUNs, such as SBD's, that only get a name and are not written to. Each has C(wwid) and C(paths).
      san_multipath:
        type: dict
        description: >-
          Settings of multipath.conf(5) for the disks, which outrank multipath's built-in table of arrays. C(no_path_retry) is 12 unless
          it is set here.
      san_portals:
        type: list
        elements: str
        description: iSCSI portal addresses.
      san_targets:
        type: list
        elements: str
        description: iSCSI target names. The hosts log in to each target through each portal that offers it.
      san_initiator:
        type: str
        description: This host's iSCSI initiator name. Empty keeps the current one.
      san_chap_user:
        type: str
        description: CHAP user name; empty for no authentication.
      san_chap_password:
        type: str
        description: CHAP password, from the vault.
      san_driver:
        type: str
        choices: [gfs2, lvm]
        description: V(gfs2) for one shared file system, V(lvm) for a volume group for OpenNebula's LVM drivers.
      san_frontends:
        type: list
        elements: str
        description: >-
          Hosts on which oned can run. With the lvm driver, the role takes the drivers' lock there before it changes the
          volume group. If empty, the group C(control).
      san_cluster:
        type: str
        description: Cluster name, for the gfs2 driver.
      san_volume_group:
        type: str
        description: Name of the volume group.
      san_erase:
        type: dict
        description: >-
          Consent to erase LUNs for the volume group. Maps each LUN name to its contents, as printed in the error
          message. An existing volume group or a LUN in use is never erased.
      san_filesystem:
        type: str
        description: Name of the logical volume and the file system.
      san_size:
        type: int
        description: Size of the logical volume in bytes; 0 for the whole volume group.
      san_journals:
        type: int
        description: Number of journals, at least one for each member; missing ones are added.
      san_journal_size:
        type: int
        description: Size of each journal in bytes.
      san_mount:
        type: path
        description: Mount point of the file system.
      san_owner:
        type: str
        description: >-
          Numeric owner and group of the file system's root directory; numeric because OpenNebula is installed later.
      san_recovery_time:
        type: int
        description: >-
          Seconds for which GFS2 may block while lost members are fenced. They are added to the 120 s after which
          Pacemaker fences a member whose GFS2 does not respond.
      san_start_timeout:
        type: int
        description: Seconds within which the file system must be mounted on all members.
      san_secure_logging:
        type: bool
        description: Whether to hide the CHAP password in Ansible's output.

---
argument_specs:
  main:
    short_description: Mount NFS exports before libvirt and OpenNebula start
    description:
      - >-
        Mounts each export with systemd, at boot and on access. While it cannot be mounted, programs get an error, and
        nothing is written to the local disk.
      - Refuses a mount point that contains files or has another file system mounted.
      - Tests that oneadmin can write to datastore mounts, and that all hosts in the play see the same files.
    examples: |
      - name: Mount the datastores from an NFS server
        hosts: control:hypervisor
        become: true
        vars:
          nfs_client_mounts:
            - {source: "filer.example.org:/export/one", path: /var/lib/one/datastores, options: [], datastore: true}
        roles:
          - b2ct.cloud.nfs_client
    options:
      nfs_client_mounts:
        type: list
        elements: dict
        description: The NFS mounts.
        options:
          source:
            type: str
            required: true
            description: Server and export, such as C(filer:/export/one).
          path:
            type: str
            required: true
            description: Mount point.
          options:
            type: list
            elements: str
            description: Mount options. A change takes effect at the next mount.
          datastore:
            type: bool
            description: Whether it holds OpenNebula datastores.
      nfs_client_owner:
        type: int
        description: UID and GID of oneadmin, which need not exist yet.
      nfs_client_timeout:
        type: int
        description: Mount timeout in seconds. At boot, libvirt and oned wait up to this long.

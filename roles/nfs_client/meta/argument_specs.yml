---
argument_specs:
  main:
    short_description: Folders of NFS servers, mounted before libvirt and OpenNebula start
    description:
      - Mounts each folder with systemd, at boot and whenever a program needs it. While it cannot be mounted, programs get an
        error, and nothing is written to the local disk.
      - Refuses a mount point that holds files, or another file system.
      - Tests that oneadmin can write to the folders of datastores, and that all machines of the play see the same ones.
    options:
      nfs_client_mounts:
        type: list
        elements: dict
        description: The folders.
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
            description: Whether it holds datastores of OpenNebula.
      nfs_client_owner:
        type: int
        description: ID of the user and the group oneadmin, which need not exist yet.
      nfs_client_timeout:
        type: int
        description: Seconds for which a mount waits for the server. At boot, libvirt and oned wait as long.

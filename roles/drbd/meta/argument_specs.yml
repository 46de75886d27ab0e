---
argument_specs:
  main:
    short_description: Volumes replicated between two machines with DRBD
    description:
      - >-
        Creates a DRBD resource for each volume, with protocol C, where a write completes when it is on both machines. The metadata
        are at the end of the volume itself.
      - A volume that holds data is refused; O(drbd_erase) is the consent to overwrite it.
      - >-
        When the other machine fails, writes wait until its copy is marked as outdated or the machine is fenced. After a split brain only
        a copy without changes is discarded automatically; the admin decides about any other.
      - A timer verifies both copies block by block each week.
    options:
      drbd_nodes:
        type: list
        elements: dict
        description: The two machines; new volumes are initialized from the first one.
        options:
          name:
            type: str
            required: true
            description: Host name of the machine, as C(uname -n) prints it.
          host:
            type: str
            required: true
            description: Inventory name of the machine.
          address:
            type: str
            required: true
            description: Address of the machine for the replication.
      drbd_resources:
        type: list
        elements: dict
        description: The replicated volumes.
        options:
          name:
            type: str
            required: true
            description: Name of the resource.
          minor:
            type: int
            required: true
            description: Number N of the device C(/dev/drbdN).
          port:
            type: int
            required: true
            description: TCP port of the replication.
          disk:
            type: path
            required: true
            description: Block device that holds the data, the same on both machines.
          mount:
            type: path
            required: true
            description: Mount point. A new volume is refused when this folder already holds files.
          filesystem:
            type: str
            choices: [ext4, xfs]
            required: true
            description: File system to create on a new volume.
      drbd_engine:
        type: str
        choices: [heartbeat, pacemaker]
        description: Cluster software that runs the services. It decides how the other machine's copy is outdated and how the machine is fenced.
      drbd_deadtime:
        type: int
        description: Seconds without a heartbeat after which Heartbeat considers a machine dead and fences it.
      drbd_resync_rate:
        type: int
        description: Speed of resynchronization in bytes per second.
      drbd_verify_day:
        type: str
        choices: [Mon, Tue, Wed, Thu, Fri, Sat, Sun]
        description: Day on which both copies are verified.
      drbd_erase:
        type: list
        elements: str
        description: >-
          Contents that may be overwritten on volumes that are not yet DRBD volumes, as the error message gives them: the name of the
          resource, then type and UUID of the contents. A volume with other contents is not erased.
      drbd_secure_logging:
        type: bool
        description: Whether to hide the secret of the replication in Ansible's output.

---
argument_specs:
  main:
    short_description: Replicate volumes between two hosts with DRBD
    description:
      - >-
        Creates a DRBD resource for each volume, with synchronous replication (protocol C) and internal metadata at the
        end of the volume.
      - A volume that holds data is refused, unless O(drbd_erase) consents to overwriting it.
      - >-
        When the peer fails, writes block until its copy is marked outdated or it is fenced. After a split brain, only
        an unchanged copy is discarded automatically; otherwise the admin must decide.
      - A weekly timer compares both copies block by block.
    examples: |
      # Run the role fence first.
      - name: Replicate a volume between two hosts
        hosts: control1:control2
        become: true
        vars:
          drbd_engine: heartbeat
          drbd_nodes:
            - {name: control1, host: control1, address: 192.0.2.11}
            - {name: control2, host: control2, address: 192.0.2.12}
          drbd_resources:
            - {name: database, minor: 0, port: 7788, disk: /dev/vg0/database, mount: /var/lib/mysql, filesystem: ext4}
        roles:
          - b2ct.cloud.drbd
    options:
      drbd_nodes:
        type: list
        elements: dict
        description: The two hosts; new volumes are initialized from the first.
        options:
          name:
            type: str
            required: true
            description: Host name, as printed by C(uname -n).
          host:
            type: str
            required: true
            description: Inventory name of the host.
          address:
            type: str
            required: true
            description: Replication address of the host.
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
            description: TCP port for replication.
          disk:
            type: path
            required: true
            description: Backing block device, the same on both hosts.
          mount:
            type: path
            required: true
            description: Mount point. A new volume is refused if this directory already holds files.
          filesystem:
            type: str
            choices: [ext4, xfs]
            required: true
            description: File system to create on a new volume.
      drbd_engine:
        type: str
        choices: [heartbeat, pacemaker]
        description: Cluster manager that runs the services. It determines how the peer is marked outdated and fenced.
      drbd_deadtime:
        type: int
        description: Seconds without a heartbeat after which Heartbeat declares a host dead and fences it.
      drbd_resync_rate:
        type: int
        description: Resync rate in bytes per second.
      drbd_tuning:
        type: dict
        description: Options of drbd.conf(5) that affect only speed. Those that are absent keep DRBD's defaults.
        options:
          c_min_rate: {type: int, description: Bytes a second that a resync keeps under load.}
          c_fill_target: {type: int, description: Bytes of resync data in flight.}
          c_plan_ahead: {type: int, description: Tenths of a second; 0 fixes the resync rate.}
          al_extents: {type: int, description: Size of the activity log.}
          max_buffers: {type: int, description: Pages for received data.}
          max_epoch_size: {type: int, description: Write requests between two barriers.}
          sndbuf_size: {type: int, description: Bytes of the TCP send buffer.}
          rcvbuf_size: {type: int, description: Bytes of the TCP receive buffer.}
      drbd_verify_day:
        type: str
        choices: [Mon, Tue, Wed, Thu, Fri, Sat, Sun]
        description: Day on which the copies are compared.
      drbd_erase:
        type: list
        elements: str
        description: >-
          Consent to overwrite volumes that are not yet DRBD volumes. Give the resource name, then the type and UUID of
          its contents, as printed in the error message. A volume with other contents is not erased.
      drbd_secure_logging:
        type: bool
        description: Whether to hide the replication secret in Ansible's output.

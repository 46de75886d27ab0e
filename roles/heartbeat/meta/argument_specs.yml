---
# Written by tools/old-names: change b2ct/compat/old_names.py.
argument_specs:
  main:
    short_description: The old name of the role pair_heartbeat
    description:
      - Runs the role C(pair_heartbeat), with the old names of its variables.
    options:
      heartbeat_address:
        type: str
        description: Service address of the pair with its prefix length, such as V(10.20.0.5/24).
      heartbeat_nodes:
        type: list
        elements: dict
        description: The two machines, the preferred one first.
        options:
          name:
            type: str
            required: true
            description: Host name of the machine, as C(uname -n) prints it.
          host:
            type: str
            required: true
            description: Inventory name of the machine.
      heartbeat_units:
        type: list
        elements: str
        description: systemd units that run on the active machine only, in the order in which they start. Units that are not
          installed yet are skipped.
      heartbeat_volumes:
        type: list
        elements: dict
        description: The replicated volumes, in the order of mounting.
        options:
          resource:
            type: str
            required: true
            description: Name of the DRBD resource.
          device:
            type: path
            required: true
            description: Device of the volume.
          mount:
            type: path
            required: true
            description: Mount point on the active machine.
          filesystem:
            type: str
            required: true
            description: File system of the volume.
      heartbeat_deadtime:
        type: int
        description: Seconds without a heartbeat after which the other machine is fenced.
      heartbeat_keepalive:
        type: int
        description: Seconds between two heartbeats.
      heartbeat_links:
        type: list
        elements: dict
        description: Connections over which this machine sends heartbeats to the other one.
        options:
          interface:
            type: str
            required: true
            description: Network device.
          peer:
            type: str
            required: true
            description: Address of the other machine on that network.
      heartbeat_secure_logging:
        type: bool
        description: Whether to hide the key that signs heartbeats in Ansible's output.

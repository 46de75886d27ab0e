---
# Written by tools/old-names: change b2ct/compat/old_names.py.
argument_specs:
  main:
    short_description: The old name of the role pair_heartbeat
    description:
      - Runs the role C(pair_heartbeat), with the old names of its variables.
    examples: '# See the example of the role pair_heartbeat.'
    options:
      heartbeat_address:
        type: str
        description: The pair's VIP with its prefix length, such as V(10.20.0.5/24).
      heartbeat_nodes:
        type: list
        elements: dict
        description: The two hosts, the preferred one first.
        options:
          name:
            type: str
            required: true
            description: Host name, as printed by C(uname -n).
          host:
            type: str
            required: true
            description: Inventory name of the host.
      heartbeat_units:
        type: list
        elements: str
        description: systemd units that run only on the active host, in start order. Units that are not installed yet are
          skipped.
      heartbeat_volumes:
        type: list
        elements: dict
        description: The replicated volumes, in mount order.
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
            description: Mount point on the active host.
          filesystem:
            type: str
            required: true
            description: File system of the volume.
      heartbeat_deadtime:
        type: int
        description: Seconds without a heartbeat after which the peer is fenced.
      heartbeat_keepalive:
        type: int
        description: Seconds between two heartbeats.
      heartbeat_links:
        type: list
        elements: dict
        description: Links over which this host sends heartbeats to its peer.
        options:
          interface:
            type: str
            required: true
            description: Network interface.
          peer:
            type: str
            required: true
            description: The peer's address on that network.
      heartbeat_secure_logging:
        type: bool
        description: Whether to hide the key that signs heartbeats in Ansible's output.

---
argument_specs:
  main:
    short_description: Two-node HA pair with Heartbeat
    description:
      - >-
        Sets up Heartbeat on two hosts. It runs the replicated volumes, their file systems, a virtual IP (VIP) and
        systemd units as one group, on one host at a time. There is no automatic failback.
      - A host that stops sending heartbeats is fenced with C(b2ct-fence) before its peer takes over the group.
      - >-
        At boot, a host waits until the replicated volumes are connected. Without its peer, it starts the group only
        with the admin's consent (C(b2ct-ha-alone)).
      - Needs the C(drbd) and C(fence) roles.
    examples: |
      # Run the role fence and then drbd first.
      - name: Fail over a VIP, a volume and MariaDB with Heartbeat
        hosts: control1:control2
        become: true
        vars:
          pair_heartbeat_nodes:
            - {name: control1, host: control1}
            - {name: control2, host: control2}
          pair_heartbeat_address: 192.0.2.10/24
          pair_heartbeat_volumes:
            - {resource: database, device: /dev/drbd0, mount: /var/lib/mysql, filesystem: ext4}
          pair_heartbeat_units: [mariadb.service]
          pair_heartbeat_links:
            - interface: eth0
              peer: "{{ '192.0.2.12' if inventory_hostname == 'control1' else '192.0.2.11' }}"
        roles:
          - b2ct.cloud.pair_heartbeat
    options:
      pair_heartbeat_nodes:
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
      pair_heartbeat_links:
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
      pair_heartbeat_keepalive:
        type: int
        description: Seconds between two heartbeats.
      pair_heartbeat_deadtime:
        type: int
        description: Seconds without a heartbeat after which the peer is fenced.
      pair_heartbeat_address:
        type: str
        description: The pair's VIP with its prefix length, such as V(10.20.0.5/24).
      pair_heartbeat_volumes:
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
      pair_heartbeat_units:
        type: list
        elements: str
        description: >-
          systemd units that run only on the active host, in start order. Units that are not installed yet are skipped.
      pair_heartbeat_secure_logging:
        type: bool
        description: Whether to hide the key that signs heartbeats in Ansible's output.

---
argument_specs:
  main:
    short_description: Two-node HA pair with Pacemaker
    description:
      - >-
        Configures Pacemaker to promote the replicated volumes on one host at a time. That host runs the file systems,
        the virtual IP (VIP) and systemd units as one group. There is no automatic failback.
      - Needs the C(drbd) and C(cluster) roles, and working fencing.
    examples: |
      # Run the role drbd and then cluster first.
      - name: Fail over a VIP, a volume and MariaDB with Pacemaker
        hosts: control1:control2
        become: true
        vars:
          pair_pacemaker_nodes:
            - {name: control1, host: control1}
            - {name: control2, host: control2}
          pair_pacemaker_address: 192.0.2.10/24
          pair_pacemaker_volumes:
            - {resource: database, device: /dev/drbd0, mount: /var/lib/mysql, filesystem: ext4}
          pair_pacemaker_units: [mariadb.service]
        roles:
          - b2ct.cloud.pair_pacemaker
    options:
      pair_pacemaker_nodes:
        type: list
        elements: dict
        description: The two hosts.
        options:
          name:
            type: str
            required: true
            description: Host name, as printed by C(uname -n).
          host:
            type: str
            required: true
            description: Inventory name of the host.
      pair_pacemaker_address:
        type: str
        description: The pair's VIP with its prefix length, such as V(10.20.0.5/24).
      pair_pacemaker_volumes:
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
      pair_pacemaker_units:
        type: list
        elements: str
        description: >-
          systemd units that run only on the active host, in start order. Units that are not yet installed on both hosts
          are skipped, and masked ones are not added; rerun the role after installing them.
      pair_pacemaker_fence_delay:
        type: int
        description: >-
          Seconds that the standby waits before fencing the active host. If only their connection is lost, the active
          host therefore fences first.
      pair_pacemaker_timeout_factor:
        type: int
        description: >-
          Multiplies the timeouts of all operations, such as the 60 s of DRBD's monitors. The factor is at least
          C(drbd_deadtime) divided by 20 s, rounded up.
      pair_pacemaker_timeout:
        type: int
        description: Seconds within which all resources must start.

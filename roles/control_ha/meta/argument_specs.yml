---
# Written by tools/old-names: change b2ct/compat/old_names.py.
argument_specs:
  main:
    short_description: The old name of the role pair_pacemaker
    description:
      - Runs the role C(pair_pacemaker), with the old names of its variables.
    examples: '# See the example of the role pair_pacemaker.'
    options:
      control_ha_address:
        type: str
        description: The pair's VIP with its prefix length, such as V(10.20.0.5/24).
      control_ha_nodes:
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
      control_ha_units:
        type: list
        elements: str
        description: systemd units that run only on the active host, in start order. Units that are not yet installed on both
          hosts are skipped, and masked ones are not added; rerun the role after installing them.
      control_ha_volumes:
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
      control_ha_fence_delay:
        type: int
        description: Seconds that the standby waits before fencing the active host. If only their connection is lost, the
          active host therefore fences first.
      control_ha_timeout:
        type: int
        description: Seconds within which all resources must start.

---
# Written by tools/old-names: change b2ct/compat/old_names.py.
argument_specs:
  main:
    short_description: The old name of the role pair_pacemaker
    description:
      - Runs the role C(pair_pacemaker), with the old names of its variables.
    options:
      control_ha_address:
        type: str
        description: Service address of the pair with its prefix length, such as V(10.20.0.5/24).
      control_ha_nodes:
        type: list
        elements: dict
        description: The two machines.
        options:
          name:
            type: str
            required: true
            description: Host name of the machine, as C(uname -n) prints it.
          host:
            type: str
            required: true
            description: Inventory name of the machine.
      control_ha_units:
        type: list
        elements: str
        description: systemd units that run on the active machine only, in the order in which they start. Units that are not
          yet installed on both machines are skipped; run the role again after they are installed.
      control_ha_volumes:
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
      control_ha_fence_delay:
        type: int
        description: Seconds that the standby machine waits before it fences the active one. When only the connection between
          them is lost, the active machine therefore fences first.
      control_ha_timeout:
        type: int
        description: Seconds within which all resources must run.

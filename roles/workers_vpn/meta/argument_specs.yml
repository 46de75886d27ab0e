---
argument_specs:
  main:
    short_description: The tunnel of WireGuard for workers in other clouds
    description:
      - It has no peers of its own; the role C(batch) adds one for each machine.
    options:
      workers_vpn_mtu:
        type: int
        description: MTU in the tunnel.
      workers_vpn_address:
        type: str
        description: Address of this machine in the tunnel of workers, with the length of its prefix.
      workers_vpn_port:
        type: int
        description: UDP port of the tunnel of workers.
      workers_vpn_reach:
        type: list
        elements: str
        description: TCP ports of this machine that workers reach.
      workers_vpn_caches:
        type: list
        elements: dict
        description: The caches, each with its C(address) and C(port), and the port C(relay) of this machine that leads there.

---
argument_specs:
  main:
    short_description: WireGuard VPN for remote workers in other clouds
    description:
      - It defines no peers; the C(batch) role adds one for each VM.
    examples: |
      # Run the role base first.
      - name: Accept remote workers over WireGuard
        hosts: batch
        become: true
        vars:
          workers_vpn_address: 10.99.0.1/22
          workers_vpn_reach: ["6817", 60001-61000, "2049", "4482", "4483"]
        roles:
          - b2ct.cloud.workers_vpn
    options:
      workers_vpn_mtu:
        type: int
        description: MTU inside the VPN.
      workers_vpn_address:
        type: str
        description: This host's address in the worker VPN, with its prefix length.
      workers_vpn_port:
        type: int
        description: UDP port of the worker VPN.
      workers_vpn_reach:
        type: list
        elements: str
        description: TCP ports on this host that workers may reach.
      workers_vpn_caches:
        type: list
        elements: dict
        description: >-
          The caches, each with its C(address) and C(port), and the C(relay) port on this host that forwards to it.

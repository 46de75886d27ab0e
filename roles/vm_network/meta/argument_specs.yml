---
argument_specs:
  main:
    short_description: A network for virtual machines that needs neither addresses nor a VLAN of the site
    description:
      - Gives each machine a bridge for virtual machines. Their packets travel between the machines in VXLAN, over the network that these share.
      - One machine is the gateway of this network, with NAT. From there, virtual machines reach the internet, and only the listed ports of the
        site's own machines.
    options:
      vm_network_bridge:
        type: str
        description: Name of the bridge.
      vm_network_address:
        type: str
        description: This machine's IPv4 address, at which the other machines reach it. Required.
      vm_network_peers:
        type: list
        elements: str
        description: IPv4 addresses of the other machines.
      vm_network_subnet:
        type: str
        description: Subnet of the virtual machines, such as V(10.213.0.0/22). The gateway needs it.
      vm_network_gateway:
        type: str
        description: Address of the gateway with its prefix length, such as V(10.213.0.1/22), on a machine that can be the gateway; else empty.
      vm_network_start_gateway:
        type: bool
        description: Whether to start the gateway on this machine. In a failover pair, the pair does.
      vm_network_uplinks:
        type: list
        elements: str
        description: The gateway's other network interfaces. It forwards no connections between them.
      vm_network_closed_subnets:
        type: list
        elements: str
        description: Subnets that virtual machines cannot reach, except for O(vm_network_open_ports).
      vm_network_open_ports:
        type: list
        elements: dict
        description: What virtual machines can reach there, and on the gateway. A port of O(vm_network_address) is open at each address of the gateway.
        options:
          name:
            type: str
            description: What it is.
          address:
            type: str
            required: true
            description: IPv4 address or subnet.
          protocol:
            type: str
            required: true
            choices: [tcp, udp, sctp, all]
            description: Protocol. With V(all), the ports are ignored.
          ports:
            type: list
            elements: str
            required: true
            description: Ports and ranges such as V(49152-49215).
      vm_network_tunnel:
        type: str
        description: Device of the tunnel to other sites, whose own rules decide what crosses it; none if empty.

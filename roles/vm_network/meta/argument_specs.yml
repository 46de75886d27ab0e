---
argument_specs:
  main:
    short_description: Private VM network with VXLAN and NAT
    description:
      - >-
        Gives each host a VM bridge. Traffic between hosts crosses their shared network as VXLAN, so the site need not
        provide addresses or a VLAN.
      - >-
        One host is the NAT gateway. Through it, VMs reach the internet, but only the listed ports on the site's own
        hosts.
    examples: |
      # Run the role base first.
      - name: Set up the NAT gateway of a private VM network
        hosts: control1
        become: true
        vars:
          vm_network_address: 192.0.2.11
          vm_network_peers: [192.0.2.21, 192.0.2.22]
          # On the KVM hosts, set only the two variables above.
          vm_network_subnet: 10.213.0.0/22
          vm_network_gateway: 10.213.0.1/22
          vm_network_uplinks: [eno1]
          vm_network_closed_subnets: [192.0.2.0/24]
        roles:
          - b2ct.cloud.vm_network
    options:
      vm_network_bridge:
        type: str
        description: Name of the bridge.
      vm_network_address:
        type: str
        description: This host's IPv4 address, at which the other hosts reach it. Required.
      vm_network_peers:
        type: list
        elements: str
        description: IPv4 addresses of the other hosts.
      vm_network_subnet:
        type: str
        description: VM subnet, such as V(10.213.0.0/22). Needed on the gateway.
      vm_network_gateway:
        type: str
        description: >-
          Gateway address with its prefix length, such as V(10.213.0.1/22), on hosts that can be the gateway; otherwise
          empty.
      vm_network_start_gateway:
        type: bool
        description: Whether to start the gateway on this host. In an HA pair, the cluster manager starts it.
      vm_network_failover_address:
        type: str
        description: Virtual IP of a Heartbeat pair. The role starts the gateway on the host that has it.
      vm_network_uplinks:
        type: list
        elements: str
        description: The gateway's other network interfaces. It forwards no connections between them.
      vm_network_closed_subnets:
        type: list
        elements: str
        description: Subnets that VMs cannot reach, except for O(vm_network_open_ports).
      vm_network_open_ports:
        type: list
        elements: dict
        description: >-
          What VMs can reach in the closed subnets and on the gateway. A port opened for O(vm_network_address) is open
          on all the gateway's addresses.
        options:
          name:
            type: str
            description: Description of the entry.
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
            description: Ports and ranges such as V(49152-49215); empty for all ports of the protocol.
      vm_network_tunnel:
        type: str
        description: Interface of the site-to-site VPN, whose traffic is filtered by its own rules; empty for none.

---
argument_specs:
  main:
    short_description: A tunnel of WireGuard to other sites
    description:
      - It runs where the gateway of the role C(vm_network) does.
    options:
      vpn_mtu:
        type: int
        description: MTU in the tunnel.
      vpn_sites:
        type: list
        elements: dict
        description: The other sites.
        options:
          name:
            type: str
            required: true
            description: Its name in messages.
          endpoint:
            type: str
            required: true
            description: Host and UDP port of its gateway.
          public_key:
            type: str
            required: true
            description: Public key of its gateway.
          subnets:
            type: list
            elements: str
            required: true
            description: Subnets of its virtual machines.
          gateway:
            type: str
            required: true
            description: Its gateway's address in them, which may try the tunnel; or empty.
          allow:
            type: list
            elements: dict
            required: true
            description: What it may reach, each with C(to), C(protocol) and C(ports). No ports are all ports and protocols.
      vpn_key:
        type: str
        description: Private key of the tunnel to sites.
      vpn_port:
        type: int
        description: UDP port of the tunnel to sites.
      vpn_gateway:
        type: str
        description: Address of this site's gateway, with the length of its prefix.
      vpn_secure_logging:
        type: bool
        description: Hide the key from Ansible's output.

---
argument_specs:
  main:
    short_description: Site-to-site WireGuard VPN
    description:
      - Runs on the gateway of the C(vm_network) role.
    examples: |
      # Run the role vm_network, with vm_network_tunnel set to b2ct-sites, first.
      - name: Connect the VM network to another site
        hosts: control1
        become: true
        vars:
          vpn_key: "{{ vault_vpn_key }}"
          vpn_gateway: 10.213.0.1/22
          vpn_sites:
            - name: padova
              endpoint: vpn.padova.example.org:51820
              public_key: 3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=
              subnets: [10.214.0.0/22]
              gateway: 10.214.0.1
              allow: []
        roles:
          - b2ct.cloud.vpn
    options:
      vpn_mtu:
        type: int
        description: MTU inside the VPN.
      vpn_sites:
        type: list
        elements: dict
        description: The remote sites.
        options:
          name:
            type: str
            required: true
            description: Site name, used in messages.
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
            description: Its VM subnets.
          gateway:
            type: str
            required: true
            description: Its gateway's address in those subnets, which may test the VPN; or empty.
          allow:
            type: list
            elements: dict
            required: true
            description: >-
              What the remote site may reach, each entry with C(to), C(protocol) and C(ports). Without ports, all ports
              of that protocol are allowed; the protocol can then be V(all).
      vpn_key:
        type: str
        description: This site's WireGuard private key.
      vpn_port:
        type: int
        description: UDP port of the site-to-site VPN.
      vpn_gateway:
        type: str
        description: Address of this site's gateway, with its prefix length.
      vpn_secure_logging:
        type: bool
        description: Whether to hide the key in Ansible's output.

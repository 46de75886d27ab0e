---
argument_specs:
  main:
    short_description: Configure a node's network, with automatic rollback
    description:
      - >-
        Writes NetworkManager keyfiles on Enterprise Linux, and systemd-networkd files and C(/etc/resolv.conf) on
        Debian. Other files are left alone.
      - >-
        Starts a rollback timer on the host, then applies all changes as one transaction. If the controller cannot
        confirm over a new SSH connection in time, the timer restores the previous files and network, and the play
        fails.
      - Refuses a change that would interrupt the last working link of a running cluster or HA pair.
      - If nothing differs, it changes nothing and starts no timer.
    examples: |
      - name: Set a static address
        hosts: node1
        become: true
        vars:
          network_interfaces:
            - name: eno1
              type: card
              dns: true
              ipv4: {method: static, address: 192.0.2.21/24, gateway: 192.0.2.1, default: true}
          network_dns_servers: [192.0.2.1]
        roles:
          - b2ct.cloud.network
    options:
      network_interfaces:
        type: list
        elements: dict
        description:
          - All network devices of the host. List a bond or NIC before its VLANs, and a bridge after its ports.
          - Required. The role fails if it is empty, because the host would lose its network.
        options:
          name:
            type: str
            required: true
            description: >-
              Device name. A NIC with O(network_interfaces[].mac) keeps its own name; this one is then used only in file
              names.
          type:
            type: str
            required: true
            choices: [card, bond, vlan, bridge]
            description: Device type.
          uuid:
            type: str
            description: UUID of the NetworkManager connection. By default it is derived from the host and device names.
          mtu:
            type: int
            default: 1500
            description: MTU in bytes.
          mac:
            type: str
            description: Permanent MAC address of a NIC, which identifies it regardless of its name.
          controller:
            type: str
            description: Bond or bridge that the device belongs to.
          uplink:
            type: bool
            description: Whether OpenNebula puts this parent of VLANs into a bridge, where systemd-networkd must leave it.
          mode:
            type: str
            choices: [active-backup, 802.3ad, balance-alb, balance-xor]
            description: Bonding mode.
          options:
            type: dict
            description: Options of a bond under the kernel's names, on top of b2ct's for its mode. Several addresses have
              commas between them.
          infiniband:
            type: str
            choices: [datagram, connected]
            description: Enables IP over InfiniBand in this mode. Debian supports only V(datagram).
          routes:
            type: list
            elements: dict
            description: Static routes through the device, for the IP versions that it has.
            options:
              to:
                type: str
                required: true
                description: Destination, such as V(10.0.0.0/8).
              via:
                type: str
                required: true
                description: Address of the router.
          parent:
            type: str
            description: Parent device of a VLAN.
          vlan:
            type: int
            description: VLAN ID.
          dns:
            type: bool
            default: false
            description: >-
              Whether to set the DNS servers in this device's NetworkManager connection. Only one device needs it.
          ipv4:
            type: dict
            description: IPv4 settings of the device. Without them it has no IPv4 address.
            options:
              method:
                type: str
                required: true
                choices: [static, dhcp]
                description: How the device gets its address.
              address:
                type: str
                description: Address with prefix length, such as V(10.20.0.21/24).
              gateway:
                type: str
                description: Default gateway.
              default:
                type: bool
                default: false
                description: Whether the default route may use this device.
          ipv6:
            type: dict
            description: IPv6 settings of the device. Without them it has no IPv6 address, not even a link-local one.
            options:
              method:
                type: str
                required: true
                choices: [static, auto]
                description: How the device gets its address. V(auto) uses router advertisements.
              address:
                type: str
                description: Address with prefix length, such as V(2001:db8::21/64).
              gateway:
                type: str
                description: Default gateway.
              default:
                type: bool
                default: false
                description: Whether the default route may use this device. Without O(network_interfaces[].ipv6.gateway),
                  it then comes from router advertisements.
      network_dns_servers:
        type: list
        elements: str
        description: DNS server addresses. If empty, the host's name resolution is not changed.
      network_dns_search:
        type: list
        elements: str
        description: Search domains.
      network_managed:
        type: bool
        description: Whether to configure the network. With V(false), the host keeps its own settings.
      network_confirm_seconds:
        type: int
        description:
          - Seconds after which an unconfirmed change is rolled back.
          - At least 30. A switch port with LACP or spanning tree needs up to 50 seconds to start forwarding.
      network_current_addresses:
        type: dict
        description:
          - Current addresses of hosts whose address is being changed, by host name.
          - "On the command line: C(-e '{\"network_current_addresses\": {\"node1\": \"10.20.0.21\"}}')."

---
argument_specs:
  main:
    short_description: Configures a node's network, and undoes changes that cut off ssh
    description:
      - Writes NetworkManager keyfiles on Enterprise Linux, and files of systemd-networkd and
        C(/etc/resolv.conf) on Debian. Other files are left alone.
      - Applies all changes of a host as one transaction, after starting a timer on the host. If the
        controller cannot confirm over a new ssh connection in time, the timer restores the previous
        files and the previous network, and the play fails.
      - When nothing differs, changes nothing and starts no timer.
    options:
      network_interfaces:
        type: list
        elements: dict
        description:
          - All network devices of the host. A bond or card comes before the VLANs on it, and a
            bridge after its ports.
          - Required. The role fails if it is empty, because the host would lose its network.
        options:
          name:
            type: str
            required: true
            description: Name of the device. A card with O(network_interfaces[].mac) keeps its own name; this one is only
              used in file names.
          type:
            type: str
            required: true
            choices: [card, bond, vlan, bridge]
            description: Kind of the device.
          uuid:
            type: str
            description: UUID of NetworkManager's connection. By default derived from the host and the device's name.
          mtu:
            type: int
            default: 1500
            description: MTU in bytes.
          mac:
            type: str
            description: Permanent MAC address of a card, which identifies it whatever its name.
          controller:
            type: str
            description: Bond or bridge of which the device is a port.
          mode:
            type: str
            choices: [active-backup, 802.3ad, balance-alb, balance-xor]
            description: Mode of a bond.
          options:
            type: dict
            description: Options of a bond under the kernel's names, on top of b2ct's for its mode. Several addresses have
              commas between them.
          infiniband:
            type: str
            choices: [datagram, connected]
            description: Makes a card one for IP over InfiniBand, in this mode. Debian has only V(datagram).
          routes:
            type: list
            elements: dict
            description: Static routes over the device, of the IP versions that it has.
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
            description: Device on which a VLAN runs.
          vlan:
            type: int
            description: VLAN ID.
          dns:
            type: bool
            default: false
            description: Whether the name servers are set in this device's NetworkManager connection. Only one device needs it.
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
                description: Gateway of the default route.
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
                description: Gateway of the default route.
              default:
                type: bool
                default: false
                description: Whether the default route may use this device. Without O(network_interfaces[].ipv6.gateway),
                  it then comes from router advertisements.
      network_dns_servers:
        type: list
        elements: str
        description: Addresses of name servers. If empty, the host's name resolution is not changed.
      network_dns_search:
        type: list
        elements: str
        description: Search domains.
      network_confirm_seconds:
        type: int
        description:
          - Seconds after which an unconfirmed change is undone.
          - At least 30. A port of a switch with LACP or spanning tree needs up to 50 seconds until it forwards.
      network_current_addresses:
        type: dict
        description:
          - Current addresses of hosts whose address is being changed, by host name.
          - "On the command line: C(-e '{\"network_current_addresses\": {\"node1\": \"10.20.0.21\"}}')."

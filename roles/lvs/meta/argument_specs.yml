---
argument_specs:
  main:
    short_description: Load-balanced virtual IPs (VIPs) with keepalived and LVS
    description:
      - >-
        Sets up keepalived on two directors. One holds the VIPs, and forwards each connection to a healthy server (LVS
        direct routing). If it fails, the other takes over the VIPs.
      - >-
        The servers have the VIPs on their loopback interface, and do not answer ARP requests for them. A host can be
        both director and server.
      - Both directors need the same list of services. A service must listen on all addresses of its servers.
    examples: |
      - name: Balance a web service; on lvs2, swap source and peer and lower the priority
        hosts: lvs1
        become: true
        vars:
          lvs_director: true
          lvs_directors: [lvs1, lvs2]
          lvs_instances:
            - {name: lan, interface: eno1, source: 192.0.2.51, peer: 192.0.2.52, priority: 150, addresses: [192.0.2.50]}
          lvs_services:
            - name: web
              instance: lan
              address: 192.0.2.50  # the servers run this role with it in lvs_held_addresses
              port: 80
              mark: 1
              scheduler: wlc
              persistence: 0
              check: http
              path: /
              servers:
                - {name: web1, address: 192.0.2.61, weight: 1}
        roles:
          - b2ct.cloud.lvs
    options:
      lvs_director:
        type: bool
        description: Whether this host is one of the two directors.
      lvs_directors:
        type: list
        elements: str
        description: >-
          Inventory names of both directors. If set, reordered services keep the marks that they have on the first of
          these that is deployed.
      lvs_instances:
        type: list
        elements: dict
        description: On a director, one entry for each network with VIPs.
        options:
          name:
            type: str
            required: true
            description: Name of the network.
          interface:
            type: str
            required: true
            description: Network interface.
          source:
            type: str
            required: true
            description: This host's address on that network, from which it sends VRRP advertisements.
          peer:
            type: str
            required: true
            description: Address of the other director on that network.
          priority:
            type: int
            required: true
            description: >-
              VRRP priority; the director with the higher one is active first. There is no automatic failback.
          addresses:
            type: list
            elements: str
            required: true
            description: The VIPs.
      lvs_services:
        type: list
        elements: dict
        description: On a director, the services behind the VIPs.
        options:
          name:
            type: str
            required: true
            description: Service name, consisting of lower-case letters, digits and C(_).
          instance:
            type: str
            required: true
            description: Name of the VIP's network.
          address:
            type: str
            required: true
            description: The VIP (IPv4).
          port:
            type: int
            required: true
            description: TCP port, the same on all servers.
          mark:
            type: int
            required: true
            description: Unique firewall mark that identifies the service to the kernel.
          scheduler:
            type: str
            choices: [wlc, lc, wrr, rr, sh]
            default: wlc
            description: LVS scheduler; C(wlc) chooses the server with the fewest connections relative to its weight.
          persistence:
            type: int
            default: 0
            description: Seconds for which a client's connections go to the same server; 0 to balance every connection.
          check:
            type: str
            choices: [tcp, http, https]
            default: tcp
            description: Health check type.
          path:
            type: str
            default: /
            description: Path that the health check requests, for V(http) and V(https).
          status:
            type: int
            description: Expected HTTP status of the health check; 200 to 299 by default.
          active_standby:
            type: bool
            default: false
            description: Whether only the active front-end passes the health check. C(b2ct verify) then needs one healthy server, not all.
          servers:
            type: list
            elements: dict
            required: true
            description: Backend servers.
            options:
              name:
                type: str
                required: true
                description: Inventory name of the server.
              address:
                type: str
                required: true
                description: Server address on the VIP's network.
              weight:
                type: int
                default: 1
                description: Relative share of the connections; 0 for none.
      lvs_held_addresses:
        type: list
        elements: str
        description: On a server, the VIPs for which it accepts connections.
      lvs_interval:
        type: int
        description: Seconds between two health checks of a server.
      lvs_timeout:
        type: int
        description: Seconds within which a server must answer a health check.
      lvs_retries:
        type: int
        description: Number of retries, one second apart, before a failing server is taken out of service.
      lvs_advertise:
        type: int
        description: >-
          Seconds between the active director's VRRP advertisements. The standby takes over after missing three.

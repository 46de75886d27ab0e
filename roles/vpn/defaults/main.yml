---
# Every variable is described in meta/argument_specs.yml.
vpn_mtu: 1370
vpn_sites: []
vpn_key: ""
vpn_port: 51820
vpn_gateway: ""
vpn_secure_logging: true

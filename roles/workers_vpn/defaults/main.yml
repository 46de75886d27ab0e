---
# Every variable is described in meta/argument_specs.yml.
workers_vpn_mtu: 1370
workers_vpn_address: ""
workers_vpn_port: 51821
workers_vpn_reach: []
workers_vpn_caches: []

---
vm_network_bridge: br-vms
vm_network_address: ""
vm_network_peers: []
vm_network_subnet: ""
vm_network_gateway: ""
vm_network_start_gateway: true
vm_network_failover_address: ""
vm_network_uplinks: []
vm_network_closed_subnets: []
vm_network_open_ports: []
vm_network_tunnel: ""

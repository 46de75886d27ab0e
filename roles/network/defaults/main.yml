---
network_managed: true
network_interfaces: []
network_dns_servers: []
network_dns_search: []
network_confirm_seconds: 90
network_current_addresses: {}

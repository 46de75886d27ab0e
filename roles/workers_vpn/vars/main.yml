---
__workers_vpn_caches: "{{ workers_vpn_caches | b2ct.cloud.keep_order(__workers_vpn_deployed.relay_ports, 'address', 'relay') }}"

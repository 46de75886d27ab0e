---
network_confirm_seconds: 120
# A second NIC, which connects the two Debian nodes.
test_commands:
  - ip link add eth1 type vxlan id 9 dstport 4789 remote 10.89.0.{{ 12 if inventory_hostname == 'control1' else 11 }}
test_options: [--security-opt=unmask=/proc/sys, --shm-size=256m]
# Debian 13's networkd does not start without it.
test_capabilities: [SYS_ADMIN]

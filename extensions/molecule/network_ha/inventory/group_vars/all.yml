---
network_confirm_seconds: 120
# A second NIC, which connects the two Debian nodes. NetworkManager takes no VXLAN device for a NIC.
test_commands:
  - >-
    ip link add eth1 type {{ 'veth peer name nowhere && ip link set nowhere up' if inventory_hostname == 'node1'
    else 'vxlan id 9 dstport 4789 remote 10.89.0.' ~ (12 if inventory_hostname == 'control1' else 11) }}
test_options: [--security-opt=unmask=/proc/sys, --shm-size=256m]
# Debian 13's networkd does not start without it.
test_capabilities: [SYS_ADMIN]

---
network_confirm_seconds: 40
# A second NIC, which is not connected to anything.
test_commands:
  - ip link add eth1 type veth peer name nowhere
  - ip link set nowhere up

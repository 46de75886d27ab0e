---
# QEMU runs virtual machines in this container; they are on the network of the site, through a bridge.
test_capabilities: [SYS_ADMIN, SYS_NICE, SYS_RESOURCE]
test_options: [--device=/dev/net/tun]
test_commands:
  - ip link add br-vms type bridge
  - ip link set eth0 master br-vms
  - ip address flush dev eth0
  - ip link set br-vms up
  - ip address add 10.89.0.22/24 dev br-vms
  - ip route add default via 10.89.0.1

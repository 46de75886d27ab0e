---
test_capabilities: [SYS_ADMIN, SYS_NICE, SYS_RESOURCE]
test_options: [--volume=/var/lib/one, --device=/dev/net/tun]
# The bridge that the how-to asks for.
test_commands:
  - ip link add br0 up type bridge
  - ip address flush dev eth0
  - ip link set eth0 master br0
  - ip address add {{ ansible_host }}/24 dev br0
  - ip route add default via 10.89.0.1

#!/bin/sh
# The other site, as a network namespace with wireguard-go. It knows only the pair's virtual IP.
# Usage: partner.sh BRIDGE PUBLIC_KEY_OF_PAIR ECHO_SCRIPT <PRIVATE_KEY
set -eu
inside() { ip netns exec padova "$@"; }

ip netns add padova
ip link add padova up master "$1" type veth peer name lan0 netns padova
inside ip address add 10.20.0.31/24 dev lan0
inside ip link set lan0 up
inside ip link set lo up
inside wireguard-go tunnel </dev/null
inside wg set tunnel listen-port 51820 private-key /dev/stdin peer "$2" endpoint 10.20.0.5:51820 allowed-ips 10.213.0.0/22
inside ip address add 10.214.0.1/32 dev tunnel
inside ip link set tunnel mtu 1370 up
inside ip route add 10.213.0.0/22 dev tunnel

# The far end of the trial of b2ct verify, and a server for the VMs.
inside env REMOTE_ADDR=10.213.0.1 setsid --fork busybox nc -ll -p 4483 -e /bin/bash "$3"
inside setsid --fork busybox nc -ll -p 7000 -e /bin/echo padova

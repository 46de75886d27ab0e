#!/bin/sh
# In new namespaces: start systemd-networkd with the files in the current folder and the NIC eth0,
# whose MAC address is $1. Then run the rest of the arguments, with eth0's other end named lan.
set -eu
mount -t tmpfs none /run
# A read-only /sys tells networkd that no udev runs.
mount -t sysfs -o ro none /sys
mkdir -p /run/systemd/network
install -d -o systemd-network /run/systemd/netif
install -m 644 ./*.net* /run/systemd/network
echo 0123456789abcdef0123456789abcdef >/run/machine-id
mount --bind /run/machine-id /etc/machine-id
ip link add name eth0 address "$1" type veth peer name lan
ip link set lan up
shift
/lib/systemd/systemd-networkd &
"$@"

#!/bin/sh
# Runs in the VM at each boot: sends its boot ID and a counter to the tests, over UDP.
# shellcheck source=/dev/null
. /context/context.sh
# With a static ARP entry, a second copy of the VM is heard, too, although answers reach only one.
arp -s "$ETH0_GATEWAY" 52:54:00:b2:c7:01
syslogd -R 192.0.2.1
read -r boot </proc/sys/kernel/random/boot_id
count=0
while sleep 3; do
    count=$((count + 1))
    echo "beacon $boot $count"
done | logger &

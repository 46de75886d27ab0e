#!/bin/bash
# Runs a command while a process of some name has a TCP connection over eth0. The working directory
# becomes /etc/drbd.d. Needs network, mount and PID namespaces of its own.
# Usage: connected-member.sh NAME PORT COMMAND...
set -eu
mount -t sysfs none /sys
mount -t tmpfs none /run
mount --bind . /etc/drbd.d
ip netns add peer
ip link add eth0 up type veth peer name eth0 netns peer
ip address add 192.0.2.1/24 dev eth0
ip -netns peer address add 192.0.2.2/24 dev eth0
ip -netns peer link set eth0 up
ip netns exec peer busybox nc -l -p "$2" -e sleep 600 &
until ss --net peer --listening --tcp | grep -q LISTEN; do sleep 0.02; done
printf %s "$1" >/proc/$$/comm
exec 3<>"/dev/tcp/192.0.2.2/$2"
"${@:3}" 3>&-

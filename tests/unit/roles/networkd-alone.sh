#!/bin/sh
# Runs systemd-networkd with the files of a folder. Needs network and mount namespaces of its own.
set -eu
mount -t tmpfs -o mode=0755 none /run
mkdir /run/systemd
# With a read-only /sys, networkd does not wait for udev.
mount -t sysfs -o ro none /sys
mount --bind "$1" /etc/systemd/network
exec /lib/systemd/systemd-networkd

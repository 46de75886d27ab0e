#!/bin/sh
# The first program of the workstation container, in a cgroup namespace of its own.
set -eu
# Like a current distribution, it sees only cgroup v2, whatever the host has.
umount --recursive /sys/fs/cgroup
mount -t cgroup2 none /sys/fs/cgroup
mount --make-rshared /
# These would change the host's kernel.
systemctl --quiet mask systemd-sysctl.service systemd-binfmt.service proc-sys-fs-binfmt_misc.automount
exec /sbin/init

#!/bin/sh
# The first program of a Podman container. Usage: own-cgroup.sh INIT…
# On a host with both versions of control groups, a systemd with SYS_ADMIN mounts version 2, in which podman
# has made no group for it. The containers would share their units' groups, and remove each other's.
group=$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)
if [ -n "$group" ] && mount -t cgroup2 none /mnt 2>/dev/null; then
    mkdir -p "/mnt$group" && echo 1 >"/mnt$group/cgroup.procs"
    umount /mnt
fi
exec "$@"

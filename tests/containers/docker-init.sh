#!/bin/sh
# The first program of a Docker container: does what Podman's --systemd and --no-hosts do.
# Usage: docker-init.sh INIT…
set -eu
mount -o remount,bind,rw /sys/fs/cgroup
umount /etc/hosts
exec "$@"

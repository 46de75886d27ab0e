#!/bin/sh
# The first process of a node's container.
# Usage: container-init.sh ADMIN
set -eu
admin=$1
if [ ! -d "/home/$admin" ]; then
    # These need QEMU, or would act on the devices of the host.
    systemctl --quiet disable b2ctlab-guest.service
    systemctl --quiet mask dm-event.socket lvm2-monitor.service blk-availability.service \
        systemd-remount-fs.service sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount
    mkdir -p /etc/systemd/system/chrony.service.d
    printf '[Unit]\nConditionCapability=\n[Service]\nExecStart=\nExecStart=!/usr/sbin/chronyd -x -F 1\n' \
        >/etc/systemd/system/chrony.service.d/container.conf
    useradd --create-home --shell /bin/bash --groups sudo "$admin"
    install -d -o "$admin" -m 0700 "/home/$admin/.ssh"
    install -o "$admin" -m 0600 /etc/b2ctlab/authorized_keys "/home/$admin/.ssh"
    echo "$admin ALL=(ALL) NOPASSWD: ALL" >"/etc/sudoers.d/b2ct-$admin"
    chmod 0440 "/etc/sudoers.d/b2ct-$admin"
fi

# It ends by reloading systemd, which does not run yet.
systemctl() { :; }
# shellcheck disable=SC1091
. /opt/lab/like-a-server

# With the host's boot ID, b2ct would take the workstation for this node.
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id

# A control group of its own, as in tests/containers/own-cgroup.sh.
group=$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)
if [ -n "$group" ] && mount -t cgroup2 none /mnt; then
    mkdir -p "/mnt$group"
    echo 1 >"/mnt$group/cgroup.procs"
    umount /mnt
fi
exec /sbin/init

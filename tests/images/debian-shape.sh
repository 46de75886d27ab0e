#!/bin/sh
# Runs inside the Debian image when it is made: what hardware would need is off.
set -eu
systemctl --quiet mask getty.target console-getty.service systemd-udevd.service \
    systemd-udevd-control.socket systemd-udevd-kernel.socket systemd-modules-load.service \
    systemd-hwdb-update.service systemd-udev-trigger.service
# They would take apt's lock in the middle of a test; a role may enable them.
systemctl --quiet disable apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer 2>/dev/null || :
# A container does not always notice that a user's manager has ended. Then the next login waits for two minutes.
mkdir -p /etc/systemd/logind.conf.d
printf '[Login]\nUserStopDelaySec=infinity\n' >/etc/systemd/logind.conf.d/test.conf
rm -f /etc/machine-id /etc/hostname
: >/etc/machine-id

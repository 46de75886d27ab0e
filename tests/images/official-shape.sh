#!/bin/sh
# Runs inside a distribution's minimal image: adds what an installed server has.
# Usage: official-shape.sh DEBIAN_PACKAGE…
set -eu
if command -v apt-get >/dev/null; then
    rm -f /etc/apt/apt.conf.d/docker-clean /etc/apt/apt.conf.d/docker-gzip-indexes
    echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/b2ct-test
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq --yes install "$@"
    apt-get clean
    systemctl --quiet disable apt-daily.timer apt-daily-upgrade.timer
    # On a server, a package starts its service.
    rm -f /usr/sbin/policy-rc.d
else
    dnf --quiet --assumeyes install dbus findutils gzip hostname iproute openssh-clients openssh-server \
        procps-ng python3 python3-dnf shadow-utils sudo systemd systemd-udev tar util-linux
    systemctl --quiet unmask systemd-logind.service
    systemctl --quiet enable sshd.service
    systemctl --quiet disable dnf-makecache.timer
    # A host's AppArmor profile for unix_chkpwd does not let it read a file of mode 0.
    chmod u+r /etc/shadow
fi
# A container inherits the login ID of whoever starts it, and may not change it.
sed -i '/pam_loginuid/s/required/optional/' /etc/pam.d/sshd
# With a writable /proc/sys, the distribution's defaults would change the host's kernel.
rm -f /usr/lib/sysctl.d/*.conf
# As in debian-shape.sh, which cannot run in a container.
systemctl --quiet mask getty.target console-getty.service systemd-udevd.service systemd-modules-load.service
mkdir -p /etc/systemd/logind.conf.d
printf '[Login]\nUserStopDelaySec=infinity\n' >/etc/systemd/logind.conf.d/test.conf
: >/etc/machine-id
rm -f /var/lib/dbus/machine-id

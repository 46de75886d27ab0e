#!/bin/sh
# Add packages to a copy of the lab's disk, because apt is slow in emulation. Run it in a private mount namespace.
# Usage: image.sh DISK PACKAGE... <sources.list
set -eu
mount -o loop "$1" /mnt
shift
cd /mnt
mount --bind /dev dev
mount -t proc proc proc

# The host's apt downloads them: it knows the way to the mirror.
mount -t tmpfs none tmp
mkdir -p tmp/lists/partial tmp/archives/partial
cat >tmp/sources.list
apt_get() {
    apt-get -qq -o Dir::State=/mnt/tmp -o Dir::State::status=/mnt/var/lib/dpkg/status -o Dir::Cache=/mnt/tmp \
        -o Dir::Etc::SourceList=/mnt/tmp/sources.list -o Dir::Etc::SourceParts=- "$@"
}
apt_get update
apt_get install --download-only --no-install-recommends "$@"

# Without Debian's lists, apt in a node reads only the few packages of the test double.
rm -rf etc/apt/sources.list.d/* var/lib/apt/lists/*
: >etc/apt/sources.list
printf '#!/bin/sh\nexit 101\n' >usr/sbin/policy-rc.d
chmod 0755 usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp chroot . dpkg --force-unsafe-io --install tmp/archives/*.deb >/dev/null
rm usr/sbin/policy-rc.d

# The lab has no name server, so let each lookup fail at once.
echo 'nameserver 127.0.0.1' >etc/resolv.conf

# For the hypervisor, which is a container. The real oned would copy these folders to it.
printf '%s\n' 'cgroup_controllers = []' 'namespaces = []' 'security_driver = "none"' 'remember_owner = 0' \
    >>etc/libvirt/qemu.conf
for driver in fw bridge 802.1Q vxlan; do
    mkdir -p "var/tmp/one/vnm/$driver/pre.d"
done
cd /
umount --recursive /mnt

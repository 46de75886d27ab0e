#!/bin/sh
# Turn a tree of packages into an image from which many servers are installed.
# Usage: finish.sh ROOT LOCALE LAYOUT VARIANT OPTIONS [PACKAGE…]   (packages that only hypervisors use)
#
# mmdebstrap keeps its settings for apt in ROOT/tmp: nothing may be removed there. It empties that
# folder itself at the end, and apt's lists and cache, the logs of dpkg and the machine-id.
set -eu
root=$1
locale=$2
layout=$3
variant=$4
options=$5
shift 5

inside() {
    chroot "$root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
        LC_ALL=C.UTF-8 SOURCE_DATE_EPOCH="$SOURCE_DATE_EPOCH" "$@"
}

enabled_units() {
    (cd "$root/etc/systemd" && find . -type l | sort)
}

printf '%s UTF-8\n' "$locale" >"$root/etc/locale.gen"
inside locale-gen >/dev/null
printf 'LANG=%s\n' "$locale" >"$root/etc/default/locale"
sed -i -e "s/^XKBLAYOUT=.*/XKBLAYOUT=\"$layout\"/; s/^XKBVARIANT=.*/XKBVARIANT=\"$variant\"/" \
    -e "s/^XKBOPTIONS=.*/XKBOPTIONS=\"$options\"/" "$root/etc/default/keyboard"
# The keymap is computed here, instead of at the first start of each server.
inside setupcon --save-only

# Long descriptions of packages are more than a third of the lists that apt downloads and reads.
echo 'Acquire::Languages "none";' >"$root/etc/apt/apt.conf.d/20b2ct-languages"

# Controllers with many disks can take longer than the default 90 seconds until all disks are there.
mkdir -p "$root/etc/systemd/system.conf.d"
printf '[Manager]\nDefaultDeviceTimeoutSec=10min\n' >"$root/etc/systemd/system.conf.d/b2ct.conf"

# Every server has the programs of a hypervisor, but only hypervisors start its services. What enables
# them is kept in a folder, from which the installation of a hypervisor takes it.
mkdir -p "$root/usr/lib/b2ct"
if [ $# -gt 0 ]; then
    enabled_units >"$root/usr/lib/b2ct/units"
    inside apt-get -q -y install "$@"
    enabled_units | comm -13 "$root/usr/lib/b2ct/units" - | while read -r unit; do
        mkdir -p "$root/usr/lib/b2ct/hypervisor/${unit%/*}"
        mv "$root/etc/systemd/$unit" "$root/usr/lib/b2ct/hypervisor/$unit"
    done
    rm "$root/usr/lib/b2ct/units"
fi

# The packages of GRUB for BIOS and for UEFI exclude each other, so the image carries both as files:
# the installation takes the one that suits the server's firmware.
mkdir "$root/usr/lib/b2ct/grub"
inside sh -c 'cd /usr/lib/b2ct/grub && apt-get -q -o APT::Sandbox::User=root download grub-pc grub-efi-amd64'
# Only servers whose system disk has several paths get this one.
inside sh -c 'cd /usr/lib/b2ct && apt-get -q -o APT::Sandbox::User=root download multipath-tools-boot'

# The initrd gets a copy of this file, which has a random name from the installation of open-iscsi.
: >"$root/etc/iscsi/initiatorname.iscsi"
for modules in "$root"/lib/modules/*; do
    inside update-initramfs -c -k "${modules##*/}"
done
rm "$root/etc/initramfs-tools/hooks/b2ct"

# The files that start the installation from a key, and the facts for the manifest.
mkdir "$root/b2ct"
cp "$root"/boot/vmlinuz-* "$root/b2ct/vmlinuz"
cp "$root"/boot/initrd.img-* "$root/b2ct/initrd.img"
cp "$root/usr/lib/shim/shimx64.efi.signed" "$root/b2ct/shimx64.efi"
cp "$root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$root/b2ct/grubx64.efi"
# shellcheck disable=SC2016 # dpkg's own variables
inside dpkg-query -W -f '${Package} ${Version}\n' >"$root/b2ct/packages"

# What each server creates for itself, and what differs from one build to the next.
rm -f "$root/etc/hostname" "$root/etc/resolv.conf" "$root"/etc/ssh/ssh_host_* \
    "$root/etc/nvme/hostnqn" "$root/etc/nvme/hostid" "$root/etc/iscsi/initiatorname.iscsi" \
    "$root/var/lib/systemd/random-seed" "$root/etc/apt/sources.list" \
    "$root"/etc/apt/apt.conf.d/99mmdebstrap "$root"/etc/dpkg/dpkg.cfg.d/99mmdebstrap \
    "$root"/var/cache/apt/*.bin "$root"/var/cache/ldconfig/* "$root"/var/cache/debconf/*-old \
    "$root"/etc/*- "$root"/var/lib/dpkg/*-old
find "$root/var/log" -type f -delete
# squashfs has no access lists, and systemd gives the journal's folder its own at every start.
rm -rf "$root/var/log/journal"
inside install -d -m 2755 -g systemd-journal /var/log/journal
du -sxB1 --exclude="$root/b2ct" --exclude="$root/usr/lib/b2ct/archives" --exclude="$root/var/lib/apt/lists/*" --exclude="$root/var/cache/apt/*" "$root" |
    cut -f1 >"$root/b2ct/unpacked"

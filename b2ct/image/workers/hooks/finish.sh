#!/bin/sh
# Turn a tree of packages into the system of a virtual worker.
# Usage: finish.sh ROOT PACKAGE…   (the boot loaders)
#
# mmdebstrap keeps its settings for apt in ROOT/tmp: nothing may be removed there. It empties that
# folder itself at the end, and apt's lists and cache, the logs of dpkg and the machine-id.
set -eu
root=$1
shift

inside() {
    chroot "$root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
        LC_ALL=C.UTF-8 SOURCE_DATE_EPOCH="$SOURCE_DATE_EPOCH" "$@"
}

for modules in "$root"/lib/modules/*; do
    version=${modules##*/}
    inside update-initramfs -c -k "$version"
    # Without an initrd, the kernel's package has made no link to it.
    inside linux-update-symlinks install "$version" "/boot/vmlinuz-$version"
done
printf 'LABEL=b2ct-worker / ext4 noatime,errors=remount-ro 0 1\n' >"$root/etc/fstab"

# The boot loaders are needed to build the image, and not in it: GRUB's menu has the links /vmlinuz and /initrd.img,
# which every update of the kernel changes. The folder b2ct-efi becomes the EFI partition (see disk.py).
efi=$root/boot/b2ct-efi/EFI
mkdir -p "$root/boot/grub" "$efi/BOOT" "$efi/debian"
inside grub-mkimage -O i386-pc -o /boot/grub/core.img -p '(,msdos2)/boot/grub' \
    biosdisk part_msdos ext2 normal search search_label linux
cp "$root/usr/lib/grub/i386-pc/boot.img" "$root/boot/grub/boot.img"
cp "$root/usr/lib/shim/shimx64.efi.signed" "$efi/BOOT/BOOTX64.EFI"
cp "$root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$efi/BOOT/grubx64.efi"
inside apt-get -q -y --allow-remove-essential purge --autoremove "$@"
cat >"$root/boot/grub/grub.cfg" <<'END'
search --no-floppy --label b2ct-worker --set=root
linux /vmlinuz root=LABEL=b2ct-worker ro console=tty0 console=ttyS0,115200n8
initrd /initrd.img
boot
END
cp "$root/boot/grub/grub.cfg" "$efi/debian/grub.cfg"

# Only OpenNebula's context counts: a search for other clouds would delay each start.
cat >"$root/etc/cloud/cloud.cfg.d/90_b2ct.cfg" <<'END'
datasource_list: [OpenNebula, None]
system_info: {network: {renderers: [networkd]}}
locale: false
END
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
inside systemctl enable systemd-networkd.service systemd-resolved.service
# A worker lives for hours or days. Updates come with the next image, not while jobs run.
inside systemctl mask apt-daily.timer apt-daily-upgrade.timer

# Apptainer is not in Debian. Where CVMFS is, so is Apptainer, and it needs no rights of root.
if [ -e "$root/etc/cvmfs/default.local" ]; then
    ln -s /cvmfs/oasis.opensciencegrid.org/mis/apptainer/current/bin/apptainer "$root/usr/local/bin/apptainer"
fi

mkdir "$root/b2ct"
# shellcheck disable=SC2016 # dpkg's own variables
inside dpkg-query -W -f '${Package} ${Version}\n' >"$root/b2ct/packages"

# What each machine creates for itself, and what it does not need.
rm -f "$root/etc/hostname" "$root"/etc/ssh/ssh_host_* "$root/etc/munge/munge.key" "$root/var/lib/systemd/random-seed" \
    "$root/var/lib/dbus/machine-id" "$root/etc/apt/sources.list" \
    "$root"/etc/apt/apt.conf.d/99mmdebstrap "$root"/etc/dpkg/dpkg.cfg.d/99mmdebstrap \
    "$root"/var/cache/apt/*.bin "$root"/var/cache/debconf/*-old "$root"/etc/*- "$root"/var/lib/dpkg/*-old
rm -rf "$root"/usr/share/man/* "$root"/usr/share/info/*
find "$root/var/log" -type f -delete

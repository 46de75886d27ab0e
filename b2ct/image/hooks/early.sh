#!/bin/sh
# Settings that packages read when they are installed. The initrd starts the installation from a
# key, and later the installed server, whatever that server's disks and file systems are.
# Usage: early.sh ROOT
set -eu
root=$1
mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/etc/initramfs-tools/hooks"
# initramfs-tools adds fsck for the file systems that it finds in fstab; an image has none.
printf 'FSTYPE=ext4,xfs\nRESUME=none\n' >"$root/etc/initramfs-tools/conf.d/b2ct"
cat >"$root/etc/initramfs-tools/hooks/b2ct" <<'END'
#!/bin/sh
[ "$1" != prereqs ] || exit 0
. /usr/share/initramfs-tools/hook-functions
manual_add_modules loop squashfs overlay vfat nls_cp437 nls_ascii nls_iso8859-1 nls_utf8 efivarfs
# The program of busybox takes twice as long to verify the image.
rm -f "$DESTDIR/usr/bin/sha256sum"
copy_exec /usr/bin/sha256sum
END
chmod 755 "$root/etc/initramfs-tools/hooks/b2ct"
# Automatic updates are off until b2ct deploy sets them up, if the site wants them.
echo 'unattended-upgrades unattended-upgrades/enable_auto_updates boolean false' | chroot "$root" debconf-set-selections

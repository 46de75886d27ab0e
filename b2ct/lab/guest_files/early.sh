#!/bin/sh
# Configure initramfs-tools before the kernel is installed, so that the initrd is built only once,
# with the few drivers that a virtual machine needs.
set -eu
root=$1
mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
printf 'MODULES=list\nCOMPRESS=gzip\n' >"$root/etc/initramfs-tools/conf.d/b2ctlab"
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >"$root/usr/share/initramfs-tools/modules.d/b2ctlab"

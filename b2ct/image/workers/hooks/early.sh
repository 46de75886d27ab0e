#!/bin/sh
# Settings of the initrd, written before the kernel is installed: it has only the drivers of the disks that
# a virtual machine can have, so it is small and quickly loaded.
# Usage: early.sh ROOT
set -eu
root=$1
mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
printf 'MODULES=list\nCOMPRESS=gzip\nFSTYPE=ext4\nRESUME=none\n' >"$root/etc/initramfs-tools/conf.d/b2ct"
printf '%s\n' virtio_pci virtio_blk virtio_scsi sd_mod ata_piix ahci >"$root/usr/share/initramfs-tools/modules.d/b2ct"

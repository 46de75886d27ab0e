#!/bin/sh
# Write a system, which arrives as a tar archive on standard input, into a file as ext4. Its kernel and
# its initrd are copied to the same folder.
# Usage: pack.sh FOLDER SIZE
set -eu
cd "$1"
mkdir tree
tar -x --numeric-owner --xattrs --xattrs-include='*' --exclude='./dev/*' -C tree
cp tree/boot/vmlinuz-* vmlinuz
cp tree/boot/initrd.img-* initrd.img
mke2fs -q -t ext4 -L b2ctlab -d tree -E root_owner=0:0,lazy_itable_init=1,lazy_journal_init=1 root.raw "$2"
rm -r tree

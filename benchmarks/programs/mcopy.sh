#!/bin/sh
# The usual way to make a USB image: extract the ISO, format an image, copy the files. Writes to $OUT.
# Usage: mcopy.sh BASE BYTES
set -eu
export PATH="$PATH:/usr/sbin:/sbin" MTOOLS_SKIP_CHECK=1
mkdir "$OUT/tree"
xorriso -osirrox on -indev "$1" -extract / "$OUT/tree" >/dev/null 2>&1
chmod -R u+w "$OUT/tree"
truncate -s "$2" "$OUT/key.img"
mkfs.vfat -F 32 -n B2CT-BENCH --offset 2048 "$OUT/key.img" >/dev/null
mcopy -s -Q -i "$OUT/key.img@@1M" "$OUT/tree/EFI" "$OUT/tree/images" ::
syslinux --offset 1048576 --install "$OUT/key.img"
sync "$OUT/key.img"

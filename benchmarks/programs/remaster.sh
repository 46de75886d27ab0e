#!/bin/sh
# The commands with which mkksiso adds a file to an ISO, and implants the MD5 sum. Writes to $OUT.
# Usage: remaster.sh BASE [md5]
set -eu
seq 2000 > "$OUT/site.ks"
xorriso -indev "$1" -outdev "$OUT/install.iso" -boot_image any replay \
    -volid B2CT-BENCH -map "$OUT/site.ks" /site.ks >/dev/null 2>&1
[ "${2-}" != md5 ] || implantisomd5 --force "$OUT/install.iso" >/dev/null

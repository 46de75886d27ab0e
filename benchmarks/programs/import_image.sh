#!/bin/sh
# Create the file IMAGE of IMAGE_MIB, half filled with data, and the logical volume into which the
# driver lvm would import it. Standard input is its boot sector in base64.
set -eu
{ base64 -d; head -c "$((IMAGE_MIB / 2))M" /dev/urandom; } >"$IMAGE"
truncate -s "${IMAGE_MIB}M" "$IMAGE"
volume=vg-one-100/img-one-1
sudo lvcreate -W n -L "${IMAGE_MIB}M" -n $volume -ky
sudo lvchange -K -ay $volume
dd if="$IMAGE" of=/dev/$volume bs=1M conv=fsync
sudo lvchange -an $volume

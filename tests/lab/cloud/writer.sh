#!/bin/sh
# Runs in the VM. Record N is alone in its 128 KiB of the disk, so each one needs a new block of
# a thin volume or qcow2 file. Rewriting old blocks would hide a stale block map.
# Usage: writer.sh write DEVICE FIRST    prints each number after its record is synced
#        writer.sh read DEVICE LAST      prints the records up to that one
set -eu
#: In sectors. The boot loader, kernel and initrd come before it.
start=131072
step=256
device=$2
case $1 in
write)
    number=$3
    while :; do
        echo "record $number" |
            dd of="$device" bs=512 seek=$((start + number * step)) oflag=direct conv=sync,fsync,notrunc status=none
        echo "$number"
        number=$((number + 1))
        sleep 2
    done
    ;;
read)
    dd if="$device" bs=$((512 * step)) skip=$((start / step)) count=$(($3 + 1)) iflag=direct status=none | tr -d '\0'
    ;;
esac

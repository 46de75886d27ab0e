#!/bin/sh
# Mount a new file system from ./disk at ./target, and print the time before and after some commands.
# Usage: time_on_disk.sh COMMANDS
set -e
mkfs.ext4 -q -F disk
mount -o loop disk target
sync -f target
date +%s.%N
eval "$1"
sync -f target
date +%s.%N

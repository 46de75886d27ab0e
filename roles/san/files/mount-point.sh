#!/bin/sh
# Shows or protects the local directory on which the shared file system is mounted, also while the mount covers it.
# Usage: mount-point.sh show | protect DIRECTORY TYPE
# "show" prints "protected" or "open", and then one of the files that the mount hides, if there are any.
set -eu
action=$1
directory=$2
type=$3

# The caller runs this with `unshare --mount`, so the file system is unmounted for this process only.
if [ "$(readlink /proc/self/ns/mnt)" = "$(readlink /proc/$PPID/ns/mnt)" ]; then
    echo "run this with unshare --mount" >&2
    exit 64
fi
if findmnt --types "$type" --mountpoint "$directory" >/dev/null; then
    umount --lazy --no-mtab --internal-only "$directory"
fi

case $action in
show)
    if [ -d "$directory" ] && [ "$(stat --format %u:%a "$directory/")" = 0:500 ]; then echo protected; else echo open; fi
    # OpenNebula's drivers write .monitor again when they need it.
    [ ! -d "$directory" ] || find "$directory/" ! -type d ! -name .monitor -print -quit
    ;;
protect)
    # Without search permission, oneadmin cannot reach older subdirectories either, and OpenNebula's probe of the host fails.
    umask 022
    mkdir -p "$directory"
    chown 0:0 "$directory"
    chmod 00500 "$directory"
    ;;
*) exit 64 ;;
esac

#!/bin/sh
# Run sshd for a node on which sudo asks ada for a password, and bob for none. Start it as root with
# `unshare --mount --uts`: the accounts exist only in its own namespaces.
# Usage: node.sh SSHD FOLDER
set -eu
mount -t tmpfs -o mode=755 none /run
mkdir -m 755 /run/sshd /run/lock
install -d -o 4001 /run/home/ada
install -d -o 4002 /run/home/bob
# sudo looks the host's name up.
hostname localhost
install -m 644 "$2/site key.pub" /run/authorized_keys
for file in passwd shadow sudoers; do
    mount --bind "$2/$file" "/etc/$file"
done
exec "$1" -D -e -f "$2/sshd_config"

#!/bin/sh
# Rotates Corosync's key while it runs. All members finish one step before any starts the next.
# Usage: key.sh check | write | reload, and the file with the new key
set -eu
umask 077
cd /etc/corosync

case $1 in
check)
    if corosync -v | grep -q "version '3\.0"; then
        echo "Corosync reads a new key only since version 3.1" >&2
        exit 1
    fi
    # A member whose reload fails would keep the old key, and be fenced.
    corosync -t >&2
    sha256sum corosync.conf
    ;;
write)
    install -m 0400 "$2" authkey.part
    sync authkey.part
    mv -f authkey.part authkey
    ;;
reload)
    # All members in touch with this one load the key, then send with it, and then drop the old one.
    if corosync-cmapctl -g totem.version >/dev/null 2>&1; then corosync-cfgtool -R; fi
    ;;
esac

#!/bin/sh
# Replaces Heartbeat's key: stop on the standby, write on the active node, then write and start on the standby.
# A file with two keys does not help: Heartbeat 3.0.6 checks all packets with the key that it signs with.
# Usage: key.sh check | stop | write | start, and the file with the new key
set -eu
umask 077
heartbeat=/usr/libexec/heartbeat/heartbeat
cd /etc/ha.d

case $1 in
check)
    grep -qs '^1 sha1 ' authkeys authkeys.held
    $heartbeat -s >/dev/null || echo stopped
    ;;
stop)
    systemctl stop heartbeat
    # Heartbeat cannot start without this file. With a key that differs from the active node's, it would fence that node.
    [ ! -e authkeys ] || mv authkeys authkeys.held
    sync .
    ;;
write)
    old=authkeys
    [ -e $old ] || old=authkeys.held
    # Heartbeat rereads the file only if its mtime has changed, which it compares in whole seconds.
    sleep 1
    { grep -v '^1 ' $old; printf '1 sha1 %s\n' "$(cat "$2")"; } >authkeys.part
    sync authkeys.part
    mv -f authkeys.part authkeys
    rm -f authkeys.held
    if $heartbeat -s >/dev/null; then
        $heartbeat -r
        # The reload only sends a signal, so give it time to finish.
        sleep 2
    fi
    ;;
start) systemctl start heartbeat ;;
esac

#!/bin/sh
# Replaces Heartbeat's key while it runs: a node accepts all keys of its file, and signs with one.
# Both nodes end one step before either begins the next. The role expects the key to have the number 1.
# Usage: key.sh check | accept NUMBER | sign NUMBER | drop NUMBER, and the file with the new key
set -eu
umask 077
cd /etc/ha.d

case $1 in
check) exec grep -q '^1 sha1 ' authkeys ;;
accept) { grep -v "^$2 " authkeys; printf '%s sha1 %s\n' "$2" "$(cat "$3")"; } >authkeys.part ;;
sign) sed "s/^auth .*/auth $2/" authkeys >authkeys.part ;;
drop) grep -v "^$2 " authkeys >authkeys.part ;;
esac
# Heartbeat reads the file only if its time has changed, which it knows to the second.
if [ "$(stat -c %Y authkeys.part)" = "$(stat -c %Y authkeys)" ]; then
    sleep 1
    touch authkeys.part
fi
sync authkeys.part
mv -f authkeys.part authkeys
if /usr/libexec/heartbeat/heartbeat -s >/dev/null; then
    /usr/libexec/heartbeat/heartbeat -r
    # That is only a signal; and packets that were lost may be sent again with their old signature.
    sleep 3
fi

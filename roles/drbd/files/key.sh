#!/bin/sh
# Rotates DRBD's shared secret. DRBD checks it only when it connects, so replication continues.
# Usage: key.sh check | write, and the file with the new secret
set -eu
umask 077
secret=/etc/b2ct/ha/drbd.secret

write_file() {
    cat >"$1.part"
    sync "$1.part"
    mv -f "$1.part" "$1"
}

[ "$1" = write ] || exec test -s $secret
for file in /etc/drbd.d/*.res; do
    # Skip resources that b2ct does not manage: they have other secrets.
    grep -qF -f $secret -f "$2" "$file" || continue
    changed=$(awk -v new="$2" 'BEGIN { getline key <new } $1 == "shared-secret" { sub(/".*"/, "\"" key "\"") } 1' "$file")
    printf '%s\n' "$changed" | write_file "$file"
    volume=$(basename "$file" .res)
    drbdadm cstate "$volume" >/dev/null 2>&1 || continue
    # drbdadm prints a failed command, including the secret, so its output is filtered.
    if ! output=$(drbdadm adjust "$volume" 2>&1); then
        printf '%s\n' "$output" | grep -vF -f $secret -f "$2" >&2 || :
        echo "drbdadm adjust $volume has failed" >&2
        exit 1
    fi
done
printf '%s\n' "$(cat "$2")" | write_file $secret

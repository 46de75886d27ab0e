#!/bin/sh
# Rotates the munge key and the key of the workers' VPN. munge has only one key, which a worker gets when it is created, so no worker may be running.
# Usage: key.sh check | write, and the file with the new key
set -eu
key=/etc/munge/munge.key

# While this lock is held, no worker is created.
exec 9</usr/local/sbin/b2ct-batch
flock 9
if ! cmp -s "$2" $key; then
    nodes=$(scontrol --oneliner show node)
    running=$(printf '%s\n' "$nodes" | sed -n '/ State=[^ ]*POWER\(ED\|ING\)_DOWN/d; s/^NodeName=\([^ ]*\).*/\1/p' | paste -sd,)
    if [ -n "$running" ]; then
        echo "workers run, and would lose their jobs; let them end: scontrol update nodename=$running state=power_down_asap reason=key" >&2
        exit 1
    fi
fi
[ "$1" = write ] || exit 0

# write_file FILE COMMAND...: atomically replace the file with the command's output, keeping its owner and mode.
write_file() {
    file=$1
    shift
    cp -p "$file" "$file.part"
    "$@" >"$file.part"
    sync "$file.part"
    mv -f "$file.part" "$file"
}

with_key() {
    base64 -w0 "$1" | awk 'NR == FNR { key = $0; next } is_key { sub(/content: .*/, "content: " key) } { is_key = /encoding: b64/ } 1' - "$2"
}

for settings in /etc/b2ct/batch/*.cloud-config; do write_file "$settings" with_key "$2" "$settings"; done
tunnel=/etc/wireguard/b2ct-workers.key
if [ -e $tunnel ] && ! cmp -s "$2" $key; then
    write_file $tunnel wg genkey
    systemctl try-restart b2ct-tunnel-workers.service
fi
write_file $key cat "$2"
systemctl restart munge

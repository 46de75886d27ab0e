#!/bin/sh
# Helpers for every role's power.sh: b2ct prepends this file to that script.
set -eu

installed() { systemctl cat "$1" >/dev/null 2>&1; }
hold_file() { echo "/etc/systemd/system/$1.service.d/b2ct-hold.conf"; }
is_held() { [ -e "$(hold_file "$1")" ]; }

# Keep services from starting, also at boot, with a drop-in. Masking would make systemd forget how to stop a running service, and would
# break package scripts. The condition names the drop-in itself, so `systemctl status` shows which file to remove.
hold() {
    for unit; do
        installed "$unit" || continue
        file=$(hold_file "$unit")
        mkdir -p "${file%/*}"
        printf '# Written by b2ct shutdown or b2ct update.\n[Unit]\nConditionPathExists=!%s\n' "$file" >"$file"
        sync "$file" "${file%/*}"
    done
}

release() {
    reload=
    for unit; do
        is_held "$unit" || continue
        rm "$(hold_file "$unit")"
        reload=yes
    done
    [ -z "$reload" ] || systemctl daemon-reload
}

stop() {
    hold "$@"
    for unit; do
        if installed "$unit"; then systemctl stop "$unit"; fi
    done
}

start() {
    release "$@"
    for unit; do
        installed "$unit" || continue
        systemctl reset-failed "$unit" 2>/dev/null || :
        systemctl start "$unit"
    done
}

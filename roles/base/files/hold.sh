#!/bin/sh
# Functions for the programs power.sh of the roles, which get this text before their own.
set -eu

installed() { systemctl cat "$1" >/dev/null 2>&1; }
hold_file() { echo "/etc/systemd/system/$1.service.d/b2ct-hold.conf"; }
is_held() { [ -e "$(hold_file "$1")" ]; }

# Keep services from starting, also at boot. A mask would make systemd forget how a running one is stopped, and fail the
# scripts of packages. The condition names its own file, so that `systemctl status` shows what to remove.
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

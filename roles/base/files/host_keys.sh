#!/bin/sh
# Replaces the host keys of sshd with new ones of the same types.
# Usage: host_keys.sh look | prepare | switch | end
set -eu
umask 077
# Staging directory. For each host key it holds the new key and the old public key.
next=/etc/ssh/b2ct-next-keys

fail() {
    echo "$*" >&2
    exit 1
}

public() { ssh-keygen -y -P '' -f "$1" | cut -d' ' -f1,2 | grep .; }

if [ "$1" = end ]; then
    [ ! -e $next ] || mv -T $next $next.part
    exec rm -rf $next.part
fi
settings=$(sshd -T)
files=$(printf '%s\n' "$settings" | sed -n 's/^hostkey //p' | sort -u | while read -r file; do [ ! -e "$file" ] || echo "$file"; done)

case $1 in
look)
    ! printf '%s\n' "$settings" | grep -q '^hostcertificate ' || fail "sshd has a certificate, which b2ct cannot renew"
    [ ! -e $next ] || echo begun
    for file in $files; do public "$file"; done
    ;;
prepare)
    if [ ! -e $next ]; then
        rm -rf $next.part
        mkdir $next.part
        for file in $files; do
            new=$next.part/${file##*/}
            public "$file" >"$new.old"
            read -r type _ <"$new.old"
            case $type in
            ssh-ed25519 | ssh-rsa) set -- -t "${type#ssh-}" ;;
            ecdsa-sha2-nistp*) set -- -t ecdsa -b "${type#*nistp}" ;;
            *) fail "$file has the type $type; remove it from the settings of sshd" ;;
            esac
            ssh-keygen -q "$@" -N '' -C "root@$(uname -n)" -f "$new" </dev/null
        done
        sync $next.part/*
        mv -T $next.part $next
    fi
    for old in "$next"/*.old; do echo "$(cut -d' ' -f2 "$old") $(public "${old%.old}")"; done
    ;;
switch)
    for file in $files; do
        for part in "" .pub; do
            target=$(readlink -f "$file$part")
            # Owner, mode and SELinux label stay.
            if [ -e "$target" ]; then cp -a "$target" "$target.part"; fi
            cat "$next/${file##*/}$part" >"$target.part"
            sync "$target.part"
            mv -f "$target.part" "$target"
        done
    done
    for unit in ssh sshd; do
        ! systemctl is-active --quiet $unit || exec systemctl reload $unit
    done
    ;;
esac

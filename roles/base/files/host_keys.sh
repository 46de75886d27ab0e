#!/bin/sh
# Replaces the host keys of sshd with new ones of the same types.
# Usage: host_keys.sh look | prepare | switch | end
set -eu
umask 077
# Staging directory. For each host key it holds the new key and the old public key.
staging=/etc/ssh/b2ct-next-keys

fail() {
    echo "$*" >&2
    exit 1
}

public_key() { ssh-keygen -y -P '' -f "$1" | cut -d' ' -f1,2 | grep .; }

if [ "$1" = end ]; then
    [ ! -e $staging ] || mv -T $staging $staging.part
    exec rm -rf $staging.part
fi
settings=$(sshd -T)
files=$(printf '%s\n' "$settings" | sed -n 's/^hostkey //p' | sort -u | while read -r file; do [ ! -e "$file" ] || echo "$file"; done)

case $1 in
look)
    ! printf '%s\n' "$settings" | grep -q '^hostcertificate ' || fail "sshd has a certificate, which b2ct cannot renew"
    [ ! -e $staging ] || echo begun
    for file in $files; do public_key "$file"; done
    ;;
prepare)
    if [ ! -e $staging ]; then
        rm -rf $staging.part
        mkdir $staging.part
        for file in $files; do
            new=$staging.part/${file##*/}
            public_key "$file" >"$new.old"
            read -r type _ <"$new.old"
            case $type in
            ssh-ed25519 | ssh-rsa) set -- -t "${type#ssh-}" ;;
            ecdsa-sha2-nistp*) set -- -t ecdsa -b "${type#*nistp}" ;;
            *) fail "$file has the type $type; remove it from the settings of sshd" ;;
            esac
            ssh-keygen -q "$@" -N '' -C "root@$(uname -n)" -f "$new" </dev/null
        done
        sync $staging.part/*
        mv -T $staging.part $staging
    fi
    for old in "$staging"/*.old; do echo "$(cut -d' ' -f2 "$old") $(public_key "${old%.old}")"; done
    ;;
switch)
    for file in $files; do
        for suffix in "" .pub; do
            target=$(readlink -f "$file$suffix")
            # Owner, mode and SELinux label stay.
            if [ -e "$target" ]; then cp -a "$target" "$target.part"; fi
            cat "$staging/${file##*/}$suffix" >"$target.part"
            sync "$target.part"
            mv -f "$target.part" "$target"
        done
    done
    for unit in ssh sshd; do
        ! systemctl is-active --quiet $unit || exec systemctl reload $unit
    done
    ;;
esac

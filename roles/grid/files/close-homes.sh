#!/bin/sh
# Deny accounts the home directories, with ACL entries that outlast an owner's chmod 755. Prints each change.
# Usage: close-homes.sh check | write, and the accounts
set -eu
action=$1
shift
for home in /srv/batch/*/; do
    [ -d "$home" ] || continue
    for account; do
        if getfacl --absolute-names "$home" | grep -qxF "user:$account:---"; then continue; fi
        echo "$home $account"
        [ "$action" = check ] || setfacl --no-mask --modify "user:$account:---" "$home"
    done
done

#!/bin/sh
# dlm_stonith loads Pacemaker's library by a name that is outdated on Debian 13. dlm then never
# learns that a dead member is fenced, and GFS2 hangs. The two functions that it calls are the same.
# Prints the missing file and the library that exists, or nothing.
# Usage: fence-library.sh [ROOT]
set -eu
program=${1-}/usr/sbin/dlm_stonith
[ -e "$program" ] || exit 0
wanted=$(grep --text --only-matching 'libstonithd\.so\.[0-9][0-9]*' "$program" | head -n 1)
for library in "${1-}"/usr/lib/*/libstonithd.so.?? "${1-}"/usr/lib64/libstonithd.so.??; do
    if [ -e "$library" ] && [ ! -e "${library%/*}/$wanted" ]; then
        printf '%s\n' "${library%/*}/$wanted" "$library"
        exit
    fi
done

#!/bin/sh
# Save and restore the hours used in remote clouds. If both sides have a count for a month, the higher one is kept.
# Usage: hours.sh dump | load FILE
set -eu
umask 077

case $1 in
dump)
    file=/var/backups/b2ct/overflow/hours.json
    mkdir -p "${file%/*}"
    /usr/local/sbin/b2ct-overflow report >$file
    echo $file
    ;;
load)
    trap 'systemctl start b2ct-overflow' EXIT
    systemctl stop b2ct-overflow
    /usr/local/sbin/b2ct-overflow load <"$2"
    ;;
*) exit 64 ;;
esac

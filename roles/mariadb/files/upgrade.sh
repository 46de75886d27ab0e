#!/bin/sh
# Database steps of an OpenNebula upgrade. With Galera, they run on one server only.
# Usage: upgrade.sh tables DATABASE | dump | load FILE
set -eu

fail() { echo "$*" >&2; exit 1; }
query() { mariadb --batch --skip-column-names --execute "$@"; }

case $1 in
tables)
    grep -qs -e --discard-current /usr/local/sbin/b2ct-database-restore ||
        fail 'b2ct-database-restore is missing or old; first deploy with the installed version in site.yml'
    state=$(query "SHOW STATUS LIKE 'wsrep_local_state_comment'" | cut -f 2)
    [ "${state:-Synced}" = Synced ] || fail "this server of the Galera cluster is $state, and not Synced"
    query 'SHOW TABLES' "$2"
    ;;
dump)
    /usr/local/sbin/b2ct-database-backup before-upgrade
    ;;
load)
    /usr/local/sbin/b2ct-database-restore --replace-database --discard-current "$2"
    ;;
*) exit 64 ;;
esac

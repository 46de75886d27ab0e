#!/bin/sh
# Usage: member.sh state, on a server of Galera | votes, on its arbitrator | leave, on a node that leaves the site
set -eu

case $1 in
state)
    mariadb --batch --skip-column-names --execute "SHOW STATUS LIKE 'wsrep_local_state_comment'" | cut -f2
    ;;
votes)
    # An arbitrator that cannot join ends after 30 seconds and is started again, so only an older process counts.
    pid=$(pgrep --oldest --exact garbd)
    age=$(ps -o etimes= -p "$pid")
    [ "$age" -ge 40 ] || sleep $((40 - age))
    [ "$(pgrep --oldest --exact garbd)" = "$pid" ]
    ;;
leave)
    # After a clean stop, the other members no longer count this node's vote. gvwstate.dat exists while the server is a member.
    [ ! -e /var/lib/mysql/gvwstate.dat ] || systemctl stop mariadb
    for unit in garb garbd; do
        ! systemctl is-active --quiet $unit || systemctl stop $unit
    done
    ;;
esac

#!/bin/sh
# Stop and start a member of a Galera cluster. Galera marks the server that was the last member: it has every commit.
# Usage: power.sh stop|start server|arbitrator
#        power.sh state | bootstrap
[ "${2:-server}" = server ] && units=mariadb || units='garb garbd'

case $1 in
stop) for service in $units; do stop "$service"; done ;;
start) for service in $units; do start "$service"; done ;;
state)
    case $(systemctl is-active mariadb) in
    inactive | failed) if grep -qx 'safe_to_bootstrap: 1' /var/lib/mysql/grastate.dat; then echo last; else echo stopped; fi ;;
    *) echo runs ;;
    esac
    ;;
bootstrap)
    release mariadb
    galera_new_cluster
    ;;
*) exit 64 ;;
esac

#!/bin/sh
# Print as JSON which data this node's MariaDB has. It changes nothing, and the server need not run or be installed.
# Usage: data.sh SERVER_PROGRAM DATA_FOLDER DATABASE
#   kind     empty: no tables. standalone: tables of a server outside Galera. member: the data of a cluster.
#            unsynced: Galera has run here but left no state, as after an interrupted state transfer.
#   cluster  the UUID of the member's cluster
#   primary  whether it is in the cluster's primary component
#   current  whether it has all commits: it is synchronized, or was the last member to stop
#   cloud    whether DATABASE, that of OpenNebula, has tables
set -eu
program=$1
data=$2
database=$3

status=$(mariadb --batch --skip-column-names --execute \
    "SHOW GLOBAL VARIABLES LIKE 'wsrep_on'; SHOW GLOBAL STATUS LIKE 'wsrep%'" 2>/dev/null) || status=

status_value() { printf '%s\n' "$status" | sed -n "s/^$1\t//p"; }
grastate_value() { [ ! -e "$data/grastate.dat" ] || sed -n "s/^$1: *//p" "$data/grastate.dat"; }

# A former Galera member keeps its grastate.dat, so that file alone proves nothing.
uses_galera() {
    [ "$(status_value wsrep_on)" != OFF ] && "$program" --print-defaults 2>/dev/null | grep -q 'wsrep.cluster.address=.\?gcomm:'
}

table=
if [ -d "$data" ]; then
    table=$(find -L "$data" -mindepth 2 -maxdepth 2 -name '*.frm' ! -path "$data/mysql/*" ! -path "$data/sys/*" \
        ! -path "$data/performance_schema/*" ! -path "$data/test/*" -print -quit)
fi
cluster=$(grastate_value uuid | grep -vx 00000000-0000-0000-0000-000000000000) || cluster=
primary=false
current=false
cloud=false
! ls "$data/$database"/*.frm >/dev/null 2>&1 || cloud=true

if [ "$(status_value wsrep_cluster_status)" = Primary ]; then
    kind=member
    cluster=$(status_value wsrep_cluster_state_uuid)
    primary=true
    case $(status_value wsrep_local_state_comment) in Synced | Donor*) current=true ;; esac
elif uses_galera && [ -n "$cluster" ]; then
    kind=member
    [ "$(grastate_value safe_to_bootstrap)" != 1 ] || current=true
elif [ -z "$table" ]; then
    kind=empty
elif uses_galera && [ -e "$data/galera.cache" ]; then
    kind=unsynced
else
    kind=standalone
fi
printf '{"kind": "%s", "cluster": "%s", "primary": %s, "current": %s, "cloud": %s}\n' \
    "$kind" "$cluster" "$primary" "$current" "$cloud"

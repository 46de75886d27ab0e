#!/bin/sh
# Database steps of an OpenNebula upgrade, for SQLite. upgrade.sh of the mariadb role has the same steps.
# Usage: upgrade-sqlite.sh tables | dump | load FILE
set -eu
cd /
database=/var/lib/one/one.db
dump=/var/backups/b2ct/upgrade/one.db

query() {
    runuser -u oneadmin -- python3 -ISc 'import sqlite3, sys
for row in sqlite3.connect("file:%s?mode=rw" % sys.argv[1], timeout=600, uri=True).execute(sys.argv[2]): print(*row)' $database "$1"
}

case $1 in
tables)
    query "SELECT name FROM sqlite_master WHERE type = 'table'"
    ;;
dump)
    # The check also rolls back a transaction that a killed oned left open.
    [ "$(query 'PRAGMA quick_check')" = ok ] || { echo "$database is damaged" >&2; exit 1; }
    cp -a $database $dump
    sync -f $dump
    echo $dump
    ;;
load)
    cp -a "$2" $database.new
    sync -f $database.new
    # Move the old database aside together with its journal, which SQLite would otherwise apply to the restored copy.
    previous=$database.before-restore-$(date --utc +%Y%m%dT%H%M%S.%3NZ)
    for suffix in -journal -wal -shm ''; do
        [ ! -e $database$suffix ] || mv $database$suffix "$previous$suffix"
    done
    mv $database.new $database
    sync -f $database
    ;;
*) exit 64 ;;
esac

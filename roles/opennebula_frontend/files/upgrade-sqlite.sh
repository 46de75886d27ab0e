#!/bin/sh
# OpenNebula's database in an upgrade, if it is SQLite. The role mariadb has the same steps in upgrade.sh.
# Usage: upgrade-sqlite.sh tables | dump | load FILE
set -eu
cd /
database=/var/lib/one/one.db
dump=/var/backups/b2ct/upgrade/one.db

ask() {
    runuser -u oneadmin -- python3 -ISc 'import sqlite3, sys
for row in sqlite3.connect("file:%s?mode=rw" % sys.argv[1], timeout=600, uri=True).execute(sys.argv[2]): print(*row)' $database "$1"
}

case $1 in
tables)
    ask "SELECT name FROM sqlite_master WHERE type = 'table'"
    ;;
dump)
    # This also undoes the half transaction of a killed oned.
    [ "$(ask 'PRAGMA quick_check')" = ok ] || { echo "$database is damaged" >&2; exit 1; }
    cp -a $database $dump
    sync -f $dump
    echo $dump
    ;;
load)
    cp -a "$2" $database.new
    sync -f $database.new
    # With its journal, which SQLite would apply to the copy.
    kept=$database.before-restore-$(date --utc +%Y%m%dT%H%M%S.%3NZ)
    for end in -journal -wal -shm ''; do
        [ ! -e $database$end ] || mv $database$end "$kept$end"
    done
    mv $database.new $database
    sync -f $database
    ;;
*) exit 64 ;;
esac

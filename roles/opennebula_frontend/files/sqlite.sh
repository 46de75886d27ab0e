#!/bin/sh
# Save and restore OpenNebula's database in SQLite.
# Usage: sqlite.sh dump         prints the name of a new dump
#        sqlite.sh load FILE    oned must be stopped; prints where the replaced database stays
set -eu
umask 077
cd /
database=/var/lib/one/one.db

case $1 in
dump)
    file=/var/backups/b2ct/database/one.sql
    mkdir -p "${file%/*}"
    # Dump as SQL: a file copy could contain half a transaction, and Python 3.6 lacks SQLite's backup API.
    runuser -u oneadmin -- python3 -c 'import sqlite3, sys
database = sqlite3.connect("file:%s?mode=ro" % sys.argv[1], timeout=600, uri=True)
database.execute("BEGIN")
sys.stdout.buffer.writelines((line + "\n").encode() for line in database.iterdump())' $database >$file
    echo $file
    ;;
load)
    rm -f $database.new $database.new-journal
    runuser -u oneadmin -- python3 -c 'import sqlite3, sys
sqlite3.connect(sys.argv[1]).executescript(sys.stdin.buffer.read().decode())' $database.new <"$2"
    previous=$database.before-restore-$(date --utc +%Y%m%dT%H%M%S.%3NZ)
    for suffix in -journal -wal -shm ''; do
        [ ! -e $database$suffix ] || mv $database$suffix "$previous$suffix"
    done
    mv $database.new $database
    sync -f $database
    [ ! -e "$previous" ] || echo "the previous database stays as $previous"
    ;;
*) exit 64 ;;
esac

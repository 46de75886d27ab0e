#!/bin/sh
# The CA of corosync-qnetd. The request on standard input and the printed certificate are in base64.
# Usage: arbitrator.sh has-ca | create-ca | sign CLUSTER
set -eu
database=/etc/corosync/qnetd/nssdb

case $1 in
# The server's certificate is created last.
has-ca) runuser -u coroqnetd -- certutil -L -d $database -n 'QNetd Cert' ;;
create-ca)
    systemctl stop corosync-qnetd
    rm -rf $database
    corosync-qnetd-certutil -i -G
    chgrp -R coroqnetd $database
    ;;
sign)
    request=$(mktemp)
    trap 'rm -f "$request" "$database/cluster-$2.crt"' EXIT
    base64 -d >"$request"
    corosync-qnetd-certutil -s -c "$request" -n "$2" >&2
    base64 "$database/cluster-$2.crt"
    ;;
esac

#!/bin/sh
# A member's side of the quorum device. Certificates and requests are in base64; the key never leaves the member.
# Usage: member.sh request CLUSTER <CA | import <CERTIFICATE | has-vote
set -eu
umask 077
database=/etc/corosync/qdevice/net/nssdb

case $1 in
request)
    systemctl stop corosync-qdevice
    rm -rf $database
    mkdir -p $database
    base64 -d >$database/ca.crt
    corosync-qdevice-net-certutil -i -c $database/ca.crt >&2
    corosync-qdevice-net-certutil -r -n "$2" >&2
    base64 $database/qdevice-net-node.crq
    ;;
import)
    base64 -d >$database/member.crt
    corosync-qdevice-net-certutil -M -c $database/member.crt
    # The tool ignores errors, so this also fails if the import has failed.
    rm $database/qdevice-net-node.p12
    sync -f $database
    ;;
has-vote)
    if corosync-cmapctl -g quorum.device.votes | grep -q '= 0$'; then
        echo "the vote was set to 0: run corosync-cfgtool -R && systemctl restart corosync-qdevice" >&2
        exit 1
    fi
    corosync-qdevice-tool -sv | grep 'Poll timer running:.*(cast vote)' && exit
    echo "no vote: check systemctl status corosync-qdevice and the arbitrator's TCP port 5403, then deploy again" >&2
    exit 1
    ;;
esac

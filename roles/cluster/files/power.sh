#!/bin/sh
# Stop and start a member of a cluster. All members do a step before any does the next: while Corosync runs on all of them, none
# loses the quorum, and Pacemaker fences none for being late.
# Usage: power.sh stop-resources | stop-pacemaker | stop-corosync | start-corosync | start-alone | start-pacemaker | start-resources
property() { crm_attribute --type crm_config --name stop-all-resources "$@" >/dev/null; }

case $1 in
stop-resources)
    # Stop all resources at once; otherwise they would move to the members that stop later.
    if systemctl is-active --quiet pacemaker; then
        property --update true
        crm_resource --wait --timeout=900
    fi
    ;;
stop-pacemaker)
    hold corosync sbd corosync-qdevice
    stop pacemaker
    ;;
stop-corosync) stop corosync ;;
start-corosync)
    release sbd corosync-qdevice
    start corosync
    ;;
# In a two-node cluster, the first member waits for its peer (wait_for_all). Cancel that wait: Pacemaker then fences the peer before it
# starts anything.
start-alone)
    grep -qs 'model: net' /etc/corosync/corosync.conf || exec corosync-cmapctl -s quorum.cancel_wait_for_all u8 1
    # With an arbitrator, it waits for that vote instead.
    start corosync-qdevice || :
    corosync-quorumtool -s | grep -q '^Quorate: *Yes' && exit
    echo 'no quorum: start the arbitrator, or see "After a loss" in docs/optional/span-two-buildings.md'
    exit 1
    ;;
start-pacemaker) start pacemaker ;;
start-resources)
    # Until the members have elected a DC, that node's CIB may still replace this node's.
    crm_mon --output-as=xml | grep -q '<current_dc present="true"' || { echo 'the cluster is still forming'; exit 1; }
    property --delete
    ;;
*) exit 64 ;;
esac

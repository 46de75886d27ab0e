#!/bin/sh
# Removes a member from the cluster permanently.
# Usage: member.sh leave (on that member) | is-off NODE | expel NODE (on another one)
set -eu

# Free a node's slot on an SBD disk; sbd has no command for this. After the header, each slot has one sector for its name and one for
# messages (sbd.h).
free_slot() {
    header=$(sbd -d "$1" dump)
    size=$(printf '%s\n' "$header" | sed -n 's/^Sector size *: //p')
    slots=$(sbd -d "$1" list)
    for slot in $(printf '%s\n' "$slots" | awk -v node="$2" '$2 == node { print $1 }'); do
        sector=$((1 + 2 * slot))
        name=$(dd if="$1" bs="$size" skip=$sector count=1 iflag=direct status=none | tail -c +2 | tr '\0' '\n' | sed -n 1p)
        if [ "$name" != "$2" ]; then
            echo "slot $slot of $1 is not where it is expected" >&2
            exit 1
        fi
        dd if=/dev/zero of="$1" bs=$((2 * size)) seek=$((sector * size)) count=1 oflag=direct,seek_bytes conv=notrunc status=none
    done
}

case $1 in
leave)
    # Stop Pacemaker first: without Corosync it could not announce that it leaves, and the node would be fenced.
    systemctl stop pacemaker
    systemctl stop corosync
    systemctl disable pacemaker corosync
    if systemctl is-enabled --quiet sbd 2>/dev/null; then systemctl disable sbd; fi
    # These copies of the CIB contain the passwords of all BMCs.
    rm -f /var/lib/pacemaker/cib/* /var/lib/pacemaker/pengine/*
    ;;
is-off)
    stonith_admin --confirm "$2"
    ;;
expel)
    # While Corosync lists the node, Pacemaker would add it again, and fence it as an unseen member.
    members=$(corosync-cmapctl nodelist.node)
    if printf '%s\n' "$members" | sed -n 's/.*\.name (str) = //p' | grep -qxF "$2"; then
        echo "Corosync still has $2 among its members" >&2
        exit 1
    fi
    devices="//primitive[@class='stonith'][instance_attributes/nvpair[@name='pcmk_host_list'][@value='$2']]"
    cibadmin --delete-all --force --xpath "//fencing-level[@target='$2'] | //rsc_location[@node='$2' or @rsc=$devices/@id] | $devices"
    if cibadmin --query --xpath "//nodes/node[@uname='$2']" >/dev/null 2>&1; then crm_node --force --remove "$2"; fi
    for disk in $(cat /etc/default/sbd /etc/sysconfig/sbd 2>/dev/null | sed -n 's/^SBD_DEVICE="\(.*\)"$/\1/p' | tr ';' ' '); do
        free_slot "$disk" "$2"
    done
    ;;
esac

#!/bin/sh
# Stop and start OpenNebula on a control node. In an HA pair, the VIP, the volumes and the database stay where they are.
# Usage: services.sh stop active|standby UNIT...    UNITs are masked too, even if no package has brought them yet
#        services.sh start active|standby UNIT...   UNITs are started in this order, on the active node
set -eu
verb=$1 node_role=$2
shift 2
# Lists the units that b2ct has masked, so that an admin's own masks are left alone.
masked_list=/var/lib/b2ct/opennebula-stopped
resource="crm_resource --resource b2ct-unit-opennebula"
gateway=b2ct-vm-gateway

in_pacemaker() { crm_resource --resource "b2ct-unit-$1" --query-xml >/dev/null 2>&1; }
installed() { systemctl list-unit-files --plain --no-legend "$@" 'opennebula*' | cut -d ' ' -f 1; }

case $verb in
stop)
    mkdir -p "${masked_list%/*}"
    touch "$masked_list"
    # Pacemaker would restart a unit that was stopped with systemctl. Heartbeat does not monitor units, and skips masked ones.
    if in_pacemaker opennebula; then
        $resource --meta --set-parameter target-role --parameter-value Stopped >/dev/null
        crm_resource --wait --timeout=600
        # Pacemaker has stopped the rest of the group too, but the VMs need their gateway.
        if [ "$node_role" = active ] && in_pacemaker $gateway; then systemctl start $gateway; fi
    fi
    systemctl stop 'opennebula*'
    for unit in $(installed) "$@"; do
        [ "$(readlink "/etc/systemd/system/$unit")" = /dev/null ] || grep -qxF "$unit" "$masked_list" || echo "$unit" >>"$masked_list"
    done
    sync "$masked_list"
    xargs -r systemctl mask --quiet <"$masked_list"
    ! pgrep -x -u oneadmin oned >/dev/null || { echo 'an oned runs that systemd has not started' >&2; exit 1; }
    # A killed oned leaves these, and then onedb and oned refuse to run.
    rm -f /var/lock/one/one /run/one/oned.pid
    ;;
start)
    [ ! -e "$masked_list" ] || xargs -r systemctl unmask --quiet <"$masked_list"
    if [ "$node_role" = standby ]; then
        if in_pacemaker $gateway; then systemctl stop $gateway; fi
    elif in_pacemaker opennebula; then
        # A unit that the new release line lacks would fail, and move the group away.
        for unit in $(crm_resource --list-raw | sed -n 's/^b2ct-unit-\(opennebula-\)/\1/p'); do
            installed | grep -qxF "$unit.service" || crm_resource --resource "b2ct-unit-$unit" --delete --resource-type primitive
        done
        $resource --meta --delete-parameter target-role >/dev/null
        crm_resource --wait --timeout=600
    else
        # On a busy node, oned sometimes gives up on its drivers.
        for unit in "$@" $(installed --state=enabled); do
            systemctl start "$unit" || { systemctl reset-failed "$unit"; systemctl start "$unit"; }
        done
    fi
    rm -f "$masked_list"
    ;;
*) exit 64 ;;
esac

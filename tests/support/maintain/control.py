"""Test doubles of systemd and Pacemaker for the control nodes of the test bench.

A node's folder ``units`` has a file for each installed unit, and ``active`` for each running unit.
"""

from __future__ import annotations

from b2ct.model.opennebula.lines import LINES

#: Like systemctl(1): a pattern stops the loaded units, and a masked or missing unit cannot start.
SYSTEMCTL = """#!/bin/sh
[ "$1" != show ] || exec $NODES/bin/systemctl "$@"
verb=$1 code=0; shift
for unit; do
    case $unit in
        --state=*) exit ;; -*) continue ;;
        *.service | *.timer | *.socket | *\\*) ;; *) unit=$unit.service ;;
    esac
    mask=$NODE/etc/systemd/system/$unit
    case $verb in
        list-unit-files) cd $NODE/units && for one in $unit; do echo $one disabled; done ;;
        mask) ln -sf /dev/null $mask ;;
        unmask) rm -f $mask ;;
        stop) rm -f $NODE/active/$unit ;;
        try-restart | restart) if [ -L $mask ]; then code=1; else
            echo $(cat $NODE/name) restarts $unit >>$NODES/log; fi ;;
        is-active) [ -e $NODE/active/$unit ] || code=3 ;;
        start) if [ -L $mask ] || [ ! -e $NODE/units/$unit ] || ! sh $NODE/units/$unit; then
            echo "Failed to start $unit" >&2; code=1; else : >$NODE/active/$unit; fi ;;
    esac
done
exit $code
"""
#: Pacemaker stops a group from the stopped member onwards, and does not monitor stopped members.
#: The file ``group`` lists the units, and ``holder`` links to the node that runs them.
CRM_RESOURCE = """#!/bin/sh
case $* in
    *--query-xml) grep -qx "${2#b2ct-unit-}" $NODES/group 2>/dev/null ;;
    *--set-parameter\\ target-role*) : >$NODES/target-stopped ;;
    *--delete-parameter\\ target-role) rm -f $NODES/target-stopped ;;
    --list-raw) sed 's/^/b2ct-unit-/' $NODES/group ;;
    *--delete\\ --resource-type*) sed -i "/^${2#b2ct-unit-}$/d" $NODES/group ;;
    --wait*) verb=start; [ ! -e $NODES/target-stopped ] || verb=stop
        [ $verb != "$(cat $NODES/last 2>/dev/null)" ] || exit 0
        echo $verb >$NODES/last
        NODE=$NODES/holder systemctl $verb $(cat $NODES/group) || : ;;
    *) exit 64 ;;
esac
"""
FAKE_IP_COMMAND = '#!/bin/sh\n[ ! $NODE -ef $NODES/holder ] || echo "2: eno1 inet 10.20.0.5/24"\n'


def install_units(bench, node, line="7.4", active=True):
    """Install fake systemctl, crm_resource and pgrep, and OpenNebula's units, on a fake node.

    ``line`` is the OpenNebula release series. A file in the node's folder ``units`` means that a
    unit is installed, and one in ``active`` that it runs.
    """
    bench.program(bench.nodes / node / "bin/systemctl", SYSTEMCTL)
    bench.program(bench.nodes / node / "bin/crm_resource", CRM_RESOURCE)
    bench.program(bench.nodes / node / "bin/pgrep", "#!/bin/sh\ntest -e $NODE/stray-oned\n")
    for folder in ("active", "etc/systemd/system", "var/lock/one"):
        (bench.nodes / node / folder).mkdir(parents=True, exist_ok=True)
    for unit in (*LINES[line].units, "opennebula-hem"):
        bench.put(node, f"units/{unit}.service")
        if active:
            bench.put(node, f"active/{unit}.service")


def make_ha_pair(bench, engine, line="7.4"):
    """Turn the test site into an HA pair: control2 is active and control1 the standby.

    The symlink ``holder`` names the node that has the VIP. If ``engine`` is pacemaker, the file
    ``group`` lists the units of its resource group. ``line`` is the OpenNebula release series.
    """
    control1 = bench.data["nodes"]["control1"]
    macs = {nic: f"52:54:00:00:09:0{index}" for index, nic in enumerate(control1["macs"])}
    overrides = {"serial": "control2", "macs": macs, "addresses": {"service": "10.20.0.19"}}
    bench.data["nodes"]["control2"] = control1 | overrides
    bench.save()
    bench._add_node("control2", "10.20.0.19")
    auth_file = "var/lib/one/.one/one_auth"
    bench.put("control2", auth_file, (bench.nodes / "control1" / auth_file).read_text())
    vip_setting = "opennebula_frontend_failover_address: 10.20.0.5\n"
    for name in ("control1", "control2"):
        bench.write(bench.folder / f"host_vars/{name}.yml", vip_setting)
        bench.program(bench.nodes / name / "bin/ip", FAKE_IP_COMMAND)
        install_units(bench, name, line, active=name == "control2")
    (bench.nodes / "holder").symlink_to("control2")
    if engine == "pacemaker":
        bench.write(bench.nodes / "group", "\n".join([*LINES[line].units, "b2ct-vm-gateway\n"]))
    for file in ("control1/units", "control2/units", "control2/active"):
        bench.write(bench.nodes / file / "b2ct-vm-gateway.service", "")


def active_units(bench, node):
    """Return the names of the units that the fake systemctl has running on a node."""
    return {file.stem for file in (bench.nodes / node / "active").iterdir()}


def masked_units(bench, node):
    """Return the names of the units that the fake systemctl has masked on a node."""
    return {file.stem for file in (bench.nodes / node / "etc/systemd/system").iterdir()}

"""Stand-ins for systemd and Pacemaker on the control nodes of the bench.

A node's folder ``units`` has a file for each installed unit, and ``active`` for each that runs.
"""

from __future__ import annotations

from b2ct.model.opennebula.lines import LINES

#: As systemctl(1): a pattern stops what is loaded, and a masked or missing unit cannot start.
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
#: A group stops from the stopped member on, and what is stopped is not watched. ``group`` has the
#: units, ``holder`` their node.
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
IP = '#!/bin/sh\n[ ! $NODE -ef $NODES/holder ] || echo "2: eno1 inet 10.20.0.5/24"\n'


def give_units(bench, name, line="7.4", active=True):
    """Install the units of a release line on a node."""
    bench.program(bench.nodes / name / "bin/systemctl", SYSTEMCTL)
    bench.program(bench.nodes / name / "bin/crm_resource", CRM_RESOURCE)
    bench.program(bench.nodes / name / "bin/pgrep", "#!/bin/sh\ntest -e $NODE/stray-oned\n")
    for folder in ("active", "etc/systemd/system", "var/lock/one"):
        (bench.nodes / name / folder).mkdir(parents=True, exist_ok=True)
    for unit in (*LINES[line].units, "opennebula-hem"):
        bench.put(name, f"units/{unit}.service")
        if active:
            bench.put(name, f"active/{unit}.service")


def make_pair(bench, engine, line="7.4"):
    """Add control2, which has the address of the pair; control1 stands by."""
    like = bench.data["nodes"]["control1"]
    macs = {card: f"52:54:00:00:09:0{number}" for number, card in enumerate(like["macs"])}
    own = {"serial": "control2", "macs": macs, "addresses": {"service": "10.20.0.19"}}
    bench.data["nodes"]["control2"] = like | own
    bench.save()
    bench._add("control2", "10.20.0.19")
    login = "var/lib/one/.one/one_auth"
    bench.put("control2", login, (bench.nodes / "control1" / login).read_text())
    pair = "opennebula_frontend_failover_address: 10.20.0.5\n"
    for name in ("control1", "control2"):
        bench.write(bench.folder / f"host_vars/{name}.yml", pair)
        bench.program(bench.nodes / name / "bin/ip", IP)
        give_units(bench, name, line, active=name == "control2")
    (bench.nodes / "holder").symlink_to("control2")
    if engine == "pacemaker":
        bench.write(bench.nodes / "group", "\n".join([*LINES[line].units, "b2ct-vm-gateway\n"]))
    for file in ("control1/units", "control2/units", "control2/active"):
        bench.write(bench.nodes / file / "b2ct-vm-gateway.service", "")


def active(bench, name):
    return {file.stem for file in (bench.nodes / name / "active").iterdir()}


def masked(bench, name):
    return {file.stem for file in (bench.nodes / name / "etc/systemd/system").iterdir()}

"""Filter the ports of a hypervisor's VMs. A port passes nothing until its rules are loaded.

b2ct-port-filter check      print what is wrong, as JSON
b2ct-port-filter load       load the rules of all ports again
b2ct-port-filter run        as a service: keep the rules loaded
b2ct-port-filter adopt      record the running VMs in the pool on the standard input
b2ct-port-filter ACTION [migrate]
                            before a network driver's pre, post, update_sg or clean, with its input
"""

import base64
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from xml.etree.ElementTree import Element

from ... import rounds
from ...network_drivers import OPEN_VSWITCH, PCI_NICS, bypass_remedy
from ...user_text import read_unpruned, text_of
from ...vm_ports import network_part, ports_of
from . import state, watch

_DRIVER_ACTIONS = ("pre", "post", "update_sg", "clean")
_LOSS_REPORTED_S = 24 * 3600


def _refuse_bypass(message: Element) -> None:
    """Refuse a VM with a NIC that the filter would not see, unless the site has accepted that."""
    found = {}
    for nic in message.findall("TEMPLATE/NIC"):
        if text_of(nic, "BRIDGE_TYPE").lower().startswith("openvswitch"):
            found[OPEN_VSWITCH] = "an Open vSwitch port"
    # The drivers get only those PCI devices that are on a network.
    if message.findall("TEMPLATE/PCI"):
        found[PCI_NICS] = "a PCI NIC"
    for risk, kind in found.items():
        if risk not in rounds.settings_of("port-filter")["unfiltered"]:
            raise ValueError(f"{kind} would bypass the port filter ({bypass_remedy(risk)})")


def _follow_driver(action: str, message: Element, *, is_migration: bool) -> None:
    """Bring a VM's record up to date before its network drivers run an action."""
    vm = network_part(message)
    if action == "pre":
        _refuse_bypass(message)
    if action == "pre" and is_migration:
        vm.set("arriving", "")
    if action != "clean":
        state.store([vm])
        return
    # Only this NIC, alias or PCI device leaves.
    if any(message.findall(f"TEMPLATE/{tag}[ATTACH='YES']") for tag in ("NIC", "NIC_ALIAS", "PCI")):
        for nic in vm.findall("TEMPLATE/*[ATTACH='YES']"):
            vm.findall("TEMPLATE")[0].remove(nic)
        state.store([vm])
        return
    # A VM that migrates to another datastore stays on its host.
    is_staying = is_migration and any(port.name in state.taps() for port in ports_of(vm))
    if not is_staying:
        state.forget(text_of(vm, "ID"))


def _adopt(pool: Element) -> None:
    """Record the VMs that have no record; one from the drivers is newer than the pool."""
    records = state.read_records()
    state.store([network_part(vm) for vm in pool if text_of(vm, "ID") not in records])


def _check() -> "dict[str, list[str]]":
    """Return the filter's problems and notes, and the IDs of the VMs that lack a record."""
    records = state.read_records()
    inherited = state.inherited(records)
    unknown = sorted(set(state.taps()).difference(state.ports(records), inherited))
    remedy = "run onesecgroup commit with one of their security groups"
    problems = []
    if not state.is_loaded():
        problems.append("the rules of the VMs' ports are lost: systemctl restart b2ct-port-filter")
    if not watch.has_latch():
        problems.append("a flush would open the VMs' ports: systemctl restart b2ct-port-filter")
    if unknown:
        problems.append(f"the ports {', '.join(unknown)} have no rules, and pass nothing: {remedy}")
    if inherited:
        problems.append(f"the ports {', '.join(inherited)} are older than their filter: {remedy}")
    for name in ("iptables", "ip6tables"):
        setting = Path(f"/proc/sys/net/bridge/bridge-nf-call-{name}")
        if not setting.exists() or setting.read_text(encoding="ascii").strip() != "1":
            problems.append(f"VMs get no replies: load br_netfilter, and set {setting.name} to 1")
    notes = []
    if state.LOSS_FILE.exists():
        lost_at = int(state.LOSS_FILE.read_text(encoding="ascii"))
        if time.time() - lost_at < _LOSS_REPORTED_S:
            when = time.strftime("%Y-%m-%d %H:%M", time.localtime(lost_at))
            notes.append(f"the rules of the VMs' ports were lost at {when}, and have been restored")
    vm_ids = {name.split("-")[1] for name in (*unknown, *inherited)}
    return {"problems": problems, "notes": notes, "unrecorded": sorted(filter(str.isdigit, vm_ids))}


def _run_command(command: str, *, is_migration: bool) -> None:
    if command == "run":
        watch.run()
    given = sys.stdin.buffer.read() if command in (*_DRIVER_ACTIONS, "adopt") else b""
    with state.locked():
        if command == "check":
            print(json.dumps(_check()))
        elif command == "load":
            state.load(state.read_records())
        elif command == "adopt":
            _adopt(read_unpruned(given.decode()))
        else:
            # The drivers get each NIC in a TEMPLATE element of its own.
            message = read_unpruned(base64.b64decode(given).decode("utf-8", "replace"))
            _follow_driver(command, message, is_migration=is_migration)


def main() -> int:
    """Run one of the commands."""
    command, *options = sys.argv[1:] or [""]
    is_known = command in (*_DRIVER_ACTIONS, "check", "load", "run", "adopt")
    if not is_known or options not in ([], ["migrate"]):
        print(__doc__, file=sys.stderr)
        return 2
    os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin"
    try:
        _run_command(command, is_migration=bool(options))
    except (OSError, ValueError, subprocess.CalledProcessError, state.NftError) as error:
        sys.exit(f"b2ct-port-filter: {error}")
    return 0

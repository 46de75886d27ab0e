"""Start, inspect and remove a test VM in OpenNebula. This program runs on the front-end.

A request is a line of JSON: the name of a method of :class:`TrialVm`, and its arguments. The reply
is a line of JSON too: ``{"value": …}`` or ``{"error": "…"}``. When the requests end, for whatever
reason, the VM and its security group are removed. If this program is killed, its next run finds
both by a marker attribute.

Arguments: endpoint, auth file, CA file. Requires only Python 3.6.
"""

import json
import os
import select
import signal
import socket
import sys
import time
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from ..client import Client, OneError, RefusedError
from ..commands import capture
from ..ownership import Ownership, find_owned
from ..pools import read_pool
from ..user_text import number_of, numbers_in, printable, text_of, write_xml
from ..vms import DONE, ENDING, MINE, Vm, read_vms

#: The attribute that marks a test VM. Its value is the host, PID and start time of its creator.
MARK = "B2CT_TEST_MACHINE"
#: The mark's value on a VM that is left running for the admin.
KEPT = "kept"
#: The client counts as dead after this long without a request: a lost network does not close stdin.
IDLE_TIMEOUT_S = 60.0
CALL_TIMEOUT_S = 30.0
REMOVAL_TIMEOUT_S = 240.0
_PAUSE_S = 0.5
_LOG_LINES = 12
#: A VM's log file. The second applies with USE_VMS_LOCATION in oned.conf (src/nebula/Nebula.cc).
_LOG_PATHS = ("/var/log/one/{}.log", "/var/lib/one/vms/{}/vm.log")
_VM_NAME = "b2ct-test-machine"
#: The ports that test the security groups are the first unused ones from here downwards.
_HIGHEST_PROBE_PORT = 65000


class TrialVm:
    """A test VM, managed through oned's API with an administrator's credentials."""

    def __init__(self, endpoint: str, auth_file: str, ca_file: str) -> None:
        self._oned = Client(endpoint, auth_file, ca_file, CALL_TIMEOUT_S)
        self._mark = f"{socket.gethostname()} {os.getpid()} {_start_time(os.getpid())}"
        self._vm_id = -1
        self._needs_removal = False

    def start(
        self,
        template_name: str,
        owner: str,
        public_key: str,
        lifetime_s: int,
        probe: "dict[str, Any]",
    ) -> "dict[str, Any]":
        """Instantiate the VM from a template, and authorize an SSH public key in it.

        OpenNebula itself removes the VM after its lifetime. With a lifetime of 0 the VM stays, and
        has only the security groups of its template and network.

        The result has the VM's ID (``number``), its SSH ``user``, the network ``driver``, and
        whether SSH must come from the VM's bridge (``bridged``). The security groups should block
        the port ``closed`` and admit the port ``control``. A port of 0 is not tested.

        :param probe: ``port`` is the SSH port, ``drivers`` are the network drivers that enforce
        security groups, and ``here`` says whether the VM may run on this host.
        """
        template = self._site_template(template_name, owner)
        nic = template.find("TEMPLATE/NIC")
        if nic is None:
            raise OneError(f"the template {template_name!r} has no NIC")
        # An override replaces all attributes of the same name, so copy the template's first.
        overrides = ElementTree.Element("TEMPLATE")
        _add_child(overrides, MARK, self._mark)
        context = template.find("TEMPLATE/CONTEXT")
        if context is None:
            context = ElementTree.Element("CONTEXT")
            _add_child(context, "NETWORK", "YES")
        authorized_keys = context.find("SSH_PUBLIC_KEY")
        if authorized_keys is None:
            authorized_keys = _add_child(context, "SSH_PUBLIC_KEY", "")
        authorized_keys.text = f"{public_key}\n{authorized_keys.text or ''}".strip()
        overrides.append(context)
        network = self._network_of(nic)
        driver = network.findtext("VN_MAD", "") if network is not None else ""
        enforces_groups = driver in probe["drivers"]
        # Security groups filter only traffic that crosses the bridge, not traffic from the VM's
        # host.
        bridged = network is not None and _needs_ssh_via_bridge(
            network, always=enforces_groups and probe["here"]
        )
        if bridged:
            overrides.extend(template.findall("TEMPLATE/NIC_ALIAS"))
            overrides.append(_client_alias(nic))
        if lifetime_s:
            auto_terminate = _add_child(overrides, "SCHED_ACTION", "")
            _add_child(auto_terminate, "ACTION", "terminate-hard")
            _add_child(auto_terminate, "TIME", f"+{lifetime_s}")
        self._needs_removal = True
        start_on_hold = enforces_groups and lifetime_s > 0
        overrides_xml = write_xml(overrides)
        self._vm_id = self._oned.call(
            "one.template.instantiate",
            *(int(template.findtext("ID", "")), _VM_NAME, start_on_hold, overrides_xml, False),
        )
        closed_port = control_port = 0
        if start_on_hold:
            closed_port, control_port = self._attach_probe_group(probe["port"], bridged=bridged)
            self._oned.call("one.vm.action", "release", self._vm_id)
        elif enforces_groups:
            closed_port = _closed_port(
                self._oned.info("one.vm.info", self._vm_id), (probe["port"],)
            )
        return {
            "number": self._vm_id,
            "user": context.findtext("USERNAME") or "root",
            "bridged": bridged,
            "driver": driver,
            "closed": closed_port,
            "control": control_port,
        }

    def _read_pool(self, kind: str) -> "list[ElementTree.Element]":
        """Return the objects of an OpenNebula pool, such as ``template`` or ``vn``."""
        # Unreadable objects are skipped; the caller then reports them as missing.
        return list(read_pool(self._oned.info, f"one.{kind}pool.info", lambda *_: None))

    def _site_template(self, name: str, owner: str) -> ElementTree.Element:
        """Return the site's own template of this name, or raise OneError.

        A user's template is refused, because it would be instantiated with oneadmin's rights.
        """
        templates = self._read_pool("template")
        ownership = Ownership.read(self._oned.info, self._oned.user)
        site_template = ownership.find("template", templates, name, owner)
        if site_template is not None:
            return site_template
        for template in templates:
            if text_of(template, "NAME") == name:
                owner_name = printable(text_of(template, "UNAME"))
                raise OneError(
                    f"the template {name!r} is not the site's: it belongs to {owner_name}"
                )
        names = ", ".join(sorted({text_of(template, "NAME") for template in templates}))
        raise OneError(f"no template {name!r}; there are: {printable(names) or 'none'}")

    def _network_of(self, nic: ElementTree.Element) -> "ElementTree.Element | None":
        """Return the virtual network that a template's NIC refers to by ID or name, or None."""
        if nic.findtext("NETWORK_ID"):
            return self._oned.info("one.vn.info", min(number_of(nic, "NETWORK_ID"), 1 << 30))
        networks = self._read_pool("vn")
        name = text_of(nic, "NETWORK")
        if nic.findtext("NETWORK_UID"):
            networks = [
                network
                for network in networks
                if number_of(network, "UID") == number_of(nic, "NETWORK_UID")
            ]
            return next((network for network in networks if text_of(network, "NAME") == name), None)
        return find_owned(networks, name, text_of(nic, "NETWORK_UNAME") or self._oned.user)

    def _attach_probe_group(self, ssh_port: int, *, bridged: bool) -> "tuple[int, int]":
        """Attach a security group that admits only the SSH client to the VM, which is on hold.

        Return (closed port, control port): the first stays blocked, and the second is open although
        nothing listens on it. Both differ from the SSH port, and are 0 if the client's address is
        unknown. If the VM's other groups leave no port closed, detach them.
        """
        vm = self._oned.info("one.vm.info", self._vm_id)
        address = address_of(vm, "NIC")
        client_address = (
            address_of(vm, "NIC_ALIAS[last()]") if bridged else _source_address(address)
        )
        if not client_address:
            return 0, 0
        closed_port = _closed_port(vm, (ssh_port,))
        rules = []
        groups_to_detach = [] if closed_port else _security_group_ids(vm)
        if not closed_port:
            closed_port = _HIGHEST_PROBE_PORT
            if closed_port == ssh_port:
                closed_port -= 1
            rules.append('PROTOCOL="ALL",RULE_TYPE="OUTBOUND"')
        control_port = closed_port + 1
        if control_port == ssh_port:
            control_port += 1
        ports = f'RANGE="{ssh_port},{control_port}"'
        rules.append(f'PROTOCOL="TCP",RULE_TYPE="INBOUND",{ports},IP="{client_address}",SIZE="1"')
        lines = [f'NAME="{_VM_NAME}-{self._vm_id}"', f'{MARK}="{self._mark}"']
        lines += [f"RULE=[{rule}]" for rule in rules]
        group_id = self._oned.call("one.secgroup.allocate", "\n".join(lines))
        nic_id = int(vm.findtext("TEMPLATE/NIC/NIC_ID", ""))
        self._oned.call("one.vm.attachsg", self._vm_id, nic_id, group_id)
        for old_group_id in groups_to_detach:
            self._oned.call("one.vm.detachsg", self._vm_id, nic_id, int(old_group_id))
        return closed_port, control_port

    def info(self) -> str:
        """Return the VM's XML from ``one.vm.info``."""
        return str(self._oned.call("one.vm.info", self._vm_id))

    def log(self) -> str:
        """Return the last lines of the VM's log."""
        for path_pattern in _LOG_PATHS:
            try:
                text = Path(path_pattern.format(self._vm_id)).read_text("utf-8", "replace")
            except OSError:
                continue
            return "\n".join(map(printable, text.strip().splitlines()[-_LOG_LINES:]))
        return ""

    def keep(self) -> None:
        """Leave the VM running for the admin, and exempt it from the cleanup.

        The cleanup finds its VM by the attribute ``MARK``. Once that is overwritten, ``remove`` no
        longer matches the VM.
        """
        self._oned.call("one.vm.update", self._vm_id, f'{MARK}="{KEPT}"', 1)
        self.remove()

    def remove(self) -> None:
        """Remove the VM that this program has started, and wait until it is gone."""
        if self._needs_removal:
            # Find the VM by its mark: if the reply to the instantiation was lost, its ID is
            # unknown.
            self._remove_marked(lambda mark: mark == self._mark)
            self._needs_removal = False

    def remove_leftovers(self) -> "list[int]":
        """Remove test VMs whose creating process was killed, and return their IDs."""
        return self._remove_marked(_is_leftover)

    def _remove_marked(self, mark_matches: Any) -> "list[int]":  # noqa: ANN401 - a function
        """Remove selected test VMs and their security groups, and return the VM IDs.

        Each has the attribute ``MARK``, which names the process that created it. ``mark_matches``
        gets that value, and returns whether to remove the object.
        """
        # Check the name too: the admin's other VMs can inherit the mark from a user's template.
        vms = read_vms(self._oned, lambda *_: None, owner=MINE)
        vm_ids = [
            vm.vm_id for vm in vms if vm.name == _VM_NAME and mark_matches(vm.attribute(MARK))
        ]
        for vm_id in vm_ids:
            self._terminate_and_wait(vm_id)
        for group in self._oned.info("one.secgrouppool.info", -3, -1, -1).findall("SECURITY_GROUP"):
            if mark_matches(group.findtext(f"TEMPLATE/{MARK}") or ""):
                self._oned.call("one.secgroup.delete", int(group.findtext("ID", "")))
        return vm_ids

    def _terminate_and_wait(self, vm_id: int) -> None:
        """Terminate a VM, and wait until it is DONE. Raise OneError after the timeout."""
        deadline = time.monotonic() + REMOVAL_TIMEOUT_S
        while True:
            vm = Vm(self._oned.info("one.vm.info", vm_id))
            if vm.state == DONE:
                return
            if time.monotonic() > deadline:
                raise OneError(
                    f"VM {vm_id} is not gone after {REMOVAL_TIMEOUT_S:.0f} s; see: onevm"
                    f" show {vm_id}"
                )
            if vm.lcm not in ENDING:
                try:
                    self._oned.call("one.vm.action", "terminate-hard", vm_id)
                except RefusedError:
                    # Refused while the image is copied or the VM boots, so use recover --delete
                    # (3).
                    self._oned.call("one.vm.recover", vm_id, 3)
            time.sleep(_PAUSE_S)


def _add_child(parent: ElementTree.Element, tag: str, text: str) -> ElementTree.Element:
    child = ElementTree.SubElement(parent, tag)
    child.text = text
    return child


def _needs_ssh_via_bridge(network: ElementTree.Element, *, always: bool) -> bool:
    """Return whether SSH must come from the VM's Linux bridge instead of from this host.

    That is so if ``always`` is set, or if this host has no direct route to the VM's network.
    """
    address = network.findtext("AR_POOL/AR/IP") or network.findtext("AR_POOL/AR/IP6")
    if not address or network.findtext("BRIDGE_TYPE") != "linux":
        return False
    route = capture(["ip", "route", "get", address])
    return always or route.returncode != 0 or " via " in route.stdout


def address_of(vm: ElementTree.Element, nic_path: str) -> str:
    """Return the first IP address of the VM's NIC at ``TEMPLATE/<nic_path>``, or ""."""
    addresses = (vm.findtext(f"TEMPLATE/{nic_path}/{key}") for key in ("IP", "IP6_GLOBAL", "IP6"))
    return next(filter(None, addresses), "")


def _source_address(destination: str) -> str:
    """Return this host's source address for a destination; empty if there is no route."""
    with socket.socket(
        socket.AF_INET6 if ":" in destination else socket.AF_INET, socket.SOCK_DGRAM
    ) as udp_socket:
        return (
            ""
            if not destination or udp_socket.connect_ex((destination, 9))
            else str(udp_socket.getsockname()[0])
        )


def _security_group_ids(vm: ElementTree.Element) -> "list[str]":
    return list(filter(None, (vm.findtext("TEMPLATE/NIC/SECURITY_GROUPS") or "").split(",")))


def _closed_port(vm: ElementTree.Element, excluded_ports: "tuple[int, ...]") -> int:
    """Return a TCP port that the first NIC's security groups block; 0 if there is none.

    Search downwards from ``_HIGHEST_PROBE_PORT``, skipping ``excluded_ports`` and the range of each
    inbound rule.
    """
    group_ids = set(_security_group_ids(vm))
    if not group_ids:
        return 0  # without security groups, the driver allows everything
    skipped_ranges = {(port, port) for port in excluded_ports}
    for rule in vm.findall("TEMPLATE/SECURITY_GROUP_RULE"):
        if (
            rule.findtext("SECURITY_GROUP_ID") in group_ids
            and rule.findtext("RULE_TYPE", "").upper() == "INBOUND"
            and rule.findtext("PROTOCOL", "").upper() in ("TCP", "ALL")
        ):
            for part in (rule.findtext("RANGE") or "0:65535").split(","):
                bounds = numbers_in(part) or [0]
                skipped_ranges.add((bounds[0], bounds[-1]))
    port = _HIGHEST_PROBE_PORT
    for first, last in sorted(skipped_ranges, key=lambda port_range: -port_range[1]):
        port = first - 1 if first <= port <= last else port
    return max(port, 0)


def _client_alias(nic: ElementTree.Element) -> ElementTree.Element:
    """Return an external NIC alias, which reserves an address for the SSH client."""
    alias = ElementTree.Element("NIC_ALIAS")
    for key in ("NETWORK", "NETWORK_ID", "NETWORK_UNAME", "NETWORK_UID"):
        if nic.findtext(key):
            _add_child(alias, key, nic.findtext(key, ""))
    _add_child(alias, "PARENT", nic.findtext("NAME") or "NIC0")
    _add_child(alias, "EXTERNAL", "YES")
    return alias


def _is_leftover(mark: str) -> bool:
    """Return whether a test VM's creator ran on this host and has ended.

    ``mark`` is the creator's ``HOST PID START_TIME``. The start time detects a reused PID.
    """
    host, _, process = mark.partition(" ")
    pid, _, start_time = process.partition(" ")
    return host == socket.gethostname() and pid.isdecimal() and _start_time(pid[:10]) != start_time


def _start_time(pid: "int | str") -> str:
    """Return a process's start time from /proc/PID/stat, or "" if it does not exist."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]
    except OSError:
        return ""


def read_requests() -> Any:  # noqa: ANN401 - an iterator, which Python 3.6 cannot say here
    """Yield the JSON requests from stdin, until it closes or the idle timeout expires."""
    partial_line = b""
    while select.select([0], [], [], IDLE_TIMEOUT_S)[0]:
        chunk = os.read(0, 1 << 16)
        if not chunk:
            return
        *lines, partial_line = (partial_line + chunk).split(b"\n")
        for line in lines:
            yield json.loads(line.decode())


def serve(vm: TrialVm) -> None:
    """Call the VM's method for each request, and remove the VM when the requests end.

    The removal ignores signals, and is retried until it succeeds or times out.
    """
    try:
        for method_name, *arguments in read_requests():
            try:
                reply = {"value": getattr(vm, method_name)(*arguments)}
            except (OneError, OSError) as error:
                reply = {"error": getattr(error, "reason", str(error))}
            print(json.dumps(reply), flush=True)
    finally:
        for signal_number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
            signal.signal(signal_number, signal.SIG_IGN)
        deadline = time.monotonic() + REMOVAL_TIMEOUT_S
        while time.monotonic() < deadline:
            # OpenNebula may be restarting just now.
            try:
                vm.remove()
                break
            except OneError:
                time.sleep(_PAUSE_S)


def main() -> None:
    """Serve requests, turning signals into a normal exit so that the VM is still removed."""
    for signal_number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(signal_number, lambda *_: sys.exit(1))
    serve(TrialVm(*sys.argv[1:4]))

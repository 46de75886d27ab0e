"""Start a test machine in OpenNebula, show it, and remove it. This program runs on the front-end.

A request is a line of JSON: the name of a method of :class:`Machine`, and its arguments. So is
the answer: ``{"value": …}`` or ``{"error": "…"}``. When the requests end, for whatever reason, the
machine is removed, and so is its security group. If this program is killed, too, the next one finds
both by an attribute.

Arguments: endpoint, login file, CA file. Requires only Python 3.6.
"""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from ..client import Client, OneError, RefusedError
from ..ownership import Ownership, find_owned
from ..pools import read_pool
from ..user_text import number_of, numbers_in, printable, text_of, write_xml
from ..vms import MINE, read_vms

#: The attribute of a test machine: host, process and start time of the program that started it.
MARK = "B2CT_TEST_MACHINE"
#: The mark of a machine that is left to the admin.
KEPT = "kept"
#: Without a request for so long, the other side counts as dead: a lost network ends no input.
SILENCE_S = 60.0
CALL_S = 30.0
REMOVAL_S = 240.0
_PAUSE_S = 0.5
_LOG_LINES = 12
#: A machine's log; the second with USE_VMS_LOCATION in oned.conf (src/nebula/Nebula.cc).
_LOGS = ("/var/log/one/{}.log", "/var/lib/one/vms/{}/vm.log")
_DONE = "6"
_NAME = "b2ct-test-machine"
#: The ports that show whether security groups filter are the first free ones from here downwards.
_FIRST_PORT = 65000
#: LCM states of a machine that is being removed: EPILOG, SHUTDOWN and CLEANUP_DELETE.
_ENDING = ("11", "12", "23")


class Machine:
    """A virtual machine, and OpenNebula as its administrator uses it."""

    def __init__(self, endpoint: str, auth_file: str, ca_file: str) -> None:
        self._oned = Client(endpoint, auth_file, ca_file, CALL_S)
        self._mark = f"{socket.gethostname()} {os.getpid()} {_start_time(os.getpid())}"
        self._number = -1
        self._mine = False

    def start(
        self, name: str, owner: str, key: str, lifetime_s: int, probe: "dict[str, Any]"
    ) -> "dict[str, Any]":
        """Start the machine from a template, and let an ssh key in.

        OpenNebula itself removes it after its lifetime. With a lifetime of 0 it stays, and has the
        security groups of its template and network only.

        :param probe: the ``port`` of ssh, the network ``drivers`` that filter, and whether the
            machine may run ``here``.
        """
        source = self._template(name, owner)
        card = source.find("TEMPLATE/NIC")
        if card is None:
            raise OneError(f"the template {name!r} has no NIC")
        # What is sent replaces all attributes of the same name, so the template's are copied.
        more = ElementTree.Element("TEMPLATE")
        _add(more, MARK, self._mark)
        context = source.find("TEMPLATE/CONTEXT")
        if context is None:
            context = ElementTree.Element("CONTEXT")
            _add(context, "NETWORK", "YES")
        keys = context.find("SSH_PUBLIC_KEY")
        if keys is None:
            keys = _add(context, "SSH_PUBLIC_KEY", "")
        keys.text = f"{key}\n{keys.text or ''}".strip()
        more.append(context)
        net = self._network(card)
        driver = net.findtext("VN_MAD", "") if net is not None else ""
        filters = driver in probe["drivers"]
        # Security groups filter only what crosses a bridge, and not what its host sends.
        bridged = net is not None and _is_bridged(net, always=filters and probe["here"])
        if bridged:
            more.extend(source.findall("TEMPLATE/NIC_ALIAS"))
            more.append(_second_address(card))
        if lifetime_s:
            end = _add(more, "SCHED_ACTION", "")
            _add(end, "ACTION", "terminate-hard")
            _add(end, "TIME", f"+{lifetime_s}")
        self._mine = True
        hold = filters and lifetime_s > 0
        text = write_xml(more)
        self._number = self._oned.call(
            "one.template.instantiate",
            *(int(source.findtext("ID", "")), _NAME, hold, text, False),
        )
        closed = control = 0
        if hold:
            closed, control = self._admit(probe["port"], bridged=bridged)
            self._oned.call("one.vm.action", "release", self._number)
        elif filters:
            closed = _closed_port(self._oned.info("one.vm.info", self._number), (probe["port"],))
        return {
            "number": self._number,
            "user": context.findtext("USERNAME") or "root",
            "bridged": bridged,
            "driver": driver,
            "closed": closed,
            "control": control,
        }

    def _pool(self, word: str) -> "list[ElementTree.Element]":
        # What is left out is then reported as missing.
        return list(read_pool(self._oned.info, f"one.{word}pool.info", lambda *_: None))

    def _template(self, name: str, owner: str) -> ElementTree.Element:
        """Return the site's template. That of a user would be started with oneadmin's rights."""
        pool = self._pool("template")
        ours = Ownership.read(self._oned.info, self._oned.user)
        found = ours.find("template", pool, name, owner)
        if found is not None:
            return found
        for one in pool:
            if text_of(one, "NAME") == name:
                who = printable(text_of(one, "UNAME"))
                raise OneError(f"the template {name!r} is not the site's: it belongs to {who}")
        names = ", ".join(sorted({text_of(one, "NAME") for one in pool}))
        raise OneError(f"no template {name!r}; there are: {printable(names) or 'none'}")

    def _network(self, card: ElementTree.Element) -> "ElementTree.Element | None":
        if card.findtext("NETWORK_ID"):
            return self._oned.info("one.vn.info", min(number_of(card, "NETWORK_ID"), 1 << 30))
        pool = self._pool("vn")
        name = text_of(card, "NETWORK")
        if card.findtext("NETWORK_UID"):
            pool = [one for one in pool if number_of(one, "UID") == number_of(card, "NETWORK_UID")]
            return next((one for one in pool if text_of(one, "NAME") == name), None)
        return find_owned(pool, name, text_of(card, "NETWORK_UNAME") or self._oned.user)

    def _admit(self, ssh_port: int, *, bridged: bool) -> "tuple[int, int]":
        """Give the held machine a security group that lets the ssh client in, and nobody else.

        Return a port that stays closed, and one that is open although nothing listens there. Groups
        that leave no port closed are taken from the machine.
        """
        machine = self._oned.info("one.vm.info", self._number)
        address = address_of(machine, "NIC")
        client = address_of(machine, "NIC_ALIAS[last()]") if bridged else _sender(address)
        if not client:
            return 0, 0
        closed = _closed_port(machine, (ssh_port,))
        rules = []
        replaced = [] if closed else _groups(machine)
        if not closed:
            closed = _FIRST_PORT - (ssh_port == _FIRST_PORT)
            rules.append('PROTOCOL="ALL",RULE_TYPE="OUTBOUND"')
        control = closed + 1 + (ssh_port == closed + 1)
        ports = f'RANGE="{ssh_port},{control}"'
        rules.append(f'PROTOCOL="TCP",RULE_TYPE="INBOUND",{ports},IP="{client}",SIZE="1"')
        lines = [f'NAME="{_NAME}-{self._number}"', f'{MARK}="{self._mark}"']
        lines += [f"RULE=[{rule}]" for rule in rules]
        group = self._oned.call("one.secgroup.allocate", "\n".join(lines))
        card = int(machine.findtext("TEMPLATE/NIC/NIC_ID", ""))
        self._oned.call("one.vm.attachsg", self._number, card, group)
        for other in replaced:
            self._oned.call("one.vm.detachsg", self._number, card, int(other))
        return closed, control

    def info(self) -> str:
        """Return OpenNebula's description of the machine, as XML."""
        return str(self._oned.call("one.vm.info", self._number))

    def log(self) -> str:
        """Return the last lines of the machine's log."""
        for place in _LOGS:
            try:
                text = Path(place.format(self._number)).read_text("utf-8", "replace")
            except OSError:
                continue
            return "\n".join(map(printable, text.strip().splitlines()[-_LOG_LINES:]))
        return ""

    def keep(self) -> None:
        """Leave the machine to the admin."""
        self._oned.call("one.vm.update", self._number, f'{MARK}="{KEPT}"', 1)
        self.remove()

    def remove(self) -> None:
        """Remove the machine, and wait until it is gone."""
        if self._mine:
            # By its mark: if the answer to the start was lost, its number is unknown.
            self._remove_all(lambda mark: mark == self._mark)
            self._mine = False

    def remove_leftovers(self) -> "list[int]":
        """Remove test machines whose program was killed; return their numbers."""
        return self._remove_all(_is_leftover)

    def _remove_all(self, wanted: Any) -> "list[int]":  # noqa: ANN401 - a function
        # An admin's other machines can have the mark from a user's template.
        pool = read_vms(self._oned, lambda *_: None, owner=MINE)
        numbers = [one.vm_id for one in pool if one.name == _NAME and wanted(one.attribute(MARK))]
        for number in numbers:
            self._remove_one(number)
        for group in self._oned.info("one.secgrouppool.info", -3, -1, -1).findall("SECURITY_GROUP"):
            if wanted(group.findtext(f"TEMPLATE/{MARK}") or ""):
                self._oned.call("one.secgroup.delete", int(group.findtext("ID", "")))
        return numbers

    def _remove_one(self, number: int) -> None:
        end = time.monotonic() + REMOVAL_S
        while True:
            one = self._oned.info("one.vm.info", number)
            if one.findtext("STATE") == _DONE:
                return
            if time.monotonic() > end:
                raise OneError(
                    f"VM {number} is not gone after {REMOVAL_S:.0f} s; see: onevm show {number}"
                )
            if one.findtext("LCM_STATE") not in _ENDING:
                try:
                    self._oned.call("one.vm.action", "terminate-hard", number)
                except RefusedError:
                    # It is refused while the image is copied or the machine starts.
                    self._oned.call("one.vm.recover", number, 3)
            time.sleep(_PAUSE_S)


def _add(parent: ElementTree.Element, tag: str, text: str) -> ElementTree.Element:
    child = ElementTree.SubElement(parent, tag)
    child.text = text
    return child


def _is_bridged(net: ElementTree.Element, *, always: bool) -> bool:
    """Whether ssh must come from the machine's bridge, as when this host is not in its network."""
    address = net.findtext("AR_POOL/AR/IP") or net.findtext("AR_POOL/AR/IP6")
    if not address or net.findtext("BRIDGE_TYPE") != "linux":
        return False
    route = subprocess.run(
        ["ip", "route", "get", address],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        check=False,
    )
    return always or route.returncode != 0 or b" via " in route.stdout


def address_of(machine: ElementTree.Element, card: str) -> str:
    """Return the address of a machine's card; an empty text if it has none."""
    found = (machine.findtext(f"TEMPLATE/{card}/{key}") for key in ("IP", "IP6_GLOBAL", "IP6"))
    return next(filter(None, found), "")


def _sender(address: str) -> str:
    """Return the address from which this host connects to another; empty if it has no route."""
    with socket.socket(
        socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM
    ) as one:
        return "" if not address or one.connect_ex((address, 9)) else str(one.getsockname()[0])


def _groups(machine: ElementTree.Element) -> "list[str]":
    return list(filter(None, (machine.findtext("TEMPLATE/NIC/SECURITY_GROUPS") or "").split(",")))


def _closed_port(machine: ElementTree.Element, others: "tuple[int, ...]") -> int:
    """Return a TCP port that the groups of the first card open to nobody; 0 if there is none."""
    groups = set(_groups(machine))
    if not groups:
        return 0  # the driver then allows everything
    spans = {(port, port) for port in others}
    for rule in machine.findall("TEMPLATE/SECURITY_GROUP_RULE"):
        if (
            rule.findtext("SECURITY_GROUP_ID") in groups
            and rule.findtext("RULE_TYPE", "").upper() == "INBOUND"
            and rule.findtext("PROTOCOL", "").upper() in ("TCP", "ALL")
        ):
            for part in (rule.findtext("RANGE") or "0:65535").split(","):
                ends = numbers_in(part) or [0]
                spans.add((ends[0], ends[-1]))
    port = _FIRST_PORT
    for first, last in sorted(spans, key=lambda span: -span[1]):
        port = first - 1 if first <= port <= last else port
    return max(port, 0)


def _second_address(card: ElementTree.Element) -> ElementTree.Element:
    """Reserve an address for the ssh client, as an alias that the machine itself does not use."""
    alias = ElementTree.Element("NIC_ALIAS")
    for key in ("NETWORK", "NETWORK_ID", "NETWORK_UNAME", "NETWORK_UID"):
        if card.findtext(key):
            _add(alias, key, card.findtext(key, ""))
    _add(alias, "PARENT", card.findtext("NAME") or "NIC0")
    _add(alias, "EXTERNAL", "YES")
    return alias


def _is_leftover(mark: str) -> bool:
    """Whether the program of a mark ran on this host, and has ended."""
    host, _, process = mark.partition(" ")
    pid, _, start = process.partition(" ")
    return host == socket.gethostname() and pid.isdecimal() and _start_time(pid[:10]) != start


def _start_time(pid: "int | str") -> str:
    """Return the start time of a process; an empty text if there is none."""
    try:
        with Path(f"/proc/{pid}/stat").open() as file:
            return file.read().rpartition(")")[2].split()[19]
    except OSError:
        return ""


def requests() -> Any:  # noqa: ANN401 - an iterator, which Python 3.6 cannot say here
    """Iterate over the requests until the input ends, or nothing comes for too long."""
    rest = b""
    while select.select([0], [], [], SILENCE_S)[0]:
        part = os.read(0, 1 << 16)
        if not part:
            return
        *lines, rest = (rest + part).split(b"\n")
        for line in lines:
            yield json.loads(line.decode())


def serve(machine: Machine) -> None:
    """Answer requests, and remove the machine at their end."""
    try:
        for name, *arguments in requests():
            try:
                answer = {"value": getattr(machine, name)(*arguments)}
            except (OneError, OSError) as error:
                answer = {"error": getattr(error, "reason", str(error))}
            print(json.dumps(answer), flush=True)
    finally:
        for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
            signal.signal(number, signal.SIG_IGN)
        end = time.monotonic() + REMOVAL_S
        while time.monotonic() < end:
            # OpenNebula may be restarting just now.
            try:
                machine.remove()
                break
            except OneError:
                time.sleep(_PAUSE_S)


def _stop(*_: Any) -> None:  # noqa: ANN401 - the handler of a signal
    raise SystemExit(1)


def main() -> None:
    """Serve requests; a signal ends them, so that the VM is still removed."""
    for signal_number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(signal_number, _stop)
    serve(Machine(*sys.argv[1:4]))

"""The jail on the front-end: decides which machines are free, and tells hypervisors and owners."""

import contextlib
import json
import re
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from ...causes import Cause, Problem
from ...client import BadAnswerError, Client, OneError, RefusedError
from ...hypervisors import AT_ONCE, HostError, run_on
from ...mail import Mailer
from ...pools import read_pool
from ...user_text import number_of, text_of, write_template
from ...vms import RUNNING, Machine, read_machine, read_machines
from .checks import Checks
from .gate import LONGEST_NAME, card_name
from .record import Record
from .script import CANNOT_RUN

#: The attribute that tells the owner. Nothing depends on what it says.
NOTE = "B2CT_JAIL"
_GATE = "sudo -n /usr/local/sbin/b2ct-jail update"
#: The device of b2ct-vm-gateway.service. Each start creates it anew, with another index.
GATEWAY = "/sys/class/net/b2ct-gateway"
_DOWN = 0
#: Seconds after which hypervisors are told again, names are looked up, and running is noted.
REFRESH_S = 120
_LOOKUP_S = 60
_SEEN_S = 3600
#: The owner gets a mail when the check has failed so often.
_MAIL_AT = 4
#: It is a problem if no machine on a bridge has passed for so long, although some have tried.
_STUCK_S = 3600
_OFFLINE = 8
_MERGE = 1
#: A note quotes a guest, and oneadmin's calls are not filtered: see guard/values.py.
_WITHIN_MARK = re.compile(r"(?<=\])(?=\])|(?<=\^)(?=_)")
_FREE = "free: it has passed the check"
_UNFIT = "shut: a card without an IPv4 address cannot be checked"


class Card(NamedTuple):
    """A network card of a machine."""

    machine: Machine
    name: str
    address: str
    network: int
    bridge: str

    @property
    def key(self) -> str:
        """Its name in the record."""
        return f"{self.name} {self.address}"


class Run(NamedTuple):
    """Where a machine runs since its last start or move, and the keys of its shut cards."""

    host: str
    sequence: int
    shut: "list[str]"
    #: The index of the gateway's device, or ``_DOWN``; None if the scan does not need it.
    gateway: "int | None"


class Warden:
    """Does the rounds."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._settings = settings
        self._checks = Checks(settings)
        #: By host: what it has last accepted, when it is told again, and its problems.
        self._told: dict[str, tuple[object, float, str]] = {}  # novermin
        self._notes: dict[int, str] = {}  # novermin
        self._mailed: set[int] = set()  # novermin
        #: By bridge: since when machines have failed there, and none has passed.
        self._failing_since: dict[str, int] = {}  # novermin
        self._addresses: dict[str, tuple[list[str], float]] = {}  # novermin

    def round(self, oned: Client, now: int) -> "Iterator[str]":
        """Do one round, and yield the problems."""
        networks = list(read_pool(oned.info, "one.vnpool.info", lambda *_: None))
        bridges = {number_of(one, "ID"): text_of(one, "BRIDGE") for one in networks}
        machines = list(read_machines(oned, lambda *_: None, extended=False))
        cards = [card for one in machines for card in _cards(one, bridges)]
        record = Record(oned)
        jailed = self._jailed(networks)
        self._bring_up_to_date(oned, record, jailed, cards, now)
        record.networks = sorted({*record.networks, *(n for n in bridges if bridges[n] in jailed)})
        runs: dict[int, Run] = {}  # novermin
        unfit = set()
        gateways = self._gateways(cards, record)
        for card in cards:
            if card.bridge in jailed and card.machine.lcm == RUNNING:
                last = card.machine.last
                gateway = gateways.get(card.machine.number)
                first = Run(text_of(last, "HOSTNAME"), number_of(last, "SEQ"), [], gateway)
                run = runs.setdefault(card.machine.number, first)
                if card.key not in record.passed and card.address:
                    run.shut.append(card.key)
                elif card.key not in record.passed:
                    unfit.add(card.machine.number)
        for number in self._checks.passed({it: run for it, run in runs.items() if run.shut}):
            record.passed.update(dict.fromkeys(runs[number].shut, now))
            runs[number] = runs[number]._replace(shut=[])
            print(f"VM {number} has passed the check")
            for card in (card for card in cards if card.machine.number == number):
                self._failing_since.pop(card.bridge, None)
        record.save()
        yield from self._look_up()
        yield from self._tell_hosts(oned, self._wish(cards, record), runs)
        running = [one for one in machines if one.number in runs]
        self._begin_checks(oned, running, runs, [it for it in bridges if bridges[it] in jailed])
        yield from self._tell_owners(oned, running, runs, unfit)
        yield from self._stuck_bridges(cards, record, now)
        if any(run.gateway == _DOWN for run in runs.values()):
            yield "VMs behind NAT cannot be checked, because b2ct-vm-gateway does not run"

    def _gateways(self, cards: "list[Card]", record: Record) -> "dict[int, int]":
        """Return ``Run.gateway`` by machine. An HA pair starts the gateway after this program."""
        bridge = self._settings.get("nat_bridge")
        if bridge not in record.bridges:
            return {}
        shut = (card for card in cards if card.bridge == bridge and card.key not in record.passed)
        return dict.fromkeys((card.machine.number for card in shut), _gateway_index())

    def _jailed(self, networks: "list[Element]") -> "list[str]":
        """Return the jail's bridges. A network may not have the one of the settings yet."""
        names = self._settings.get("networks", ())
        whole = (one for one in networks if not text_of(one, "PARENT_NETWORK_ID"))
        named = {text_of(one, "ID") for one in whole if text_of(one, "NAME") in names}
        own = (
            it for it in networks if named & {text_of(it, "ID"), text_of(it, "PARENT_NETWORK_ID")}
        )
        return sorted({*self._settings["bridges"], *(text_of(one, "BRIDGE") for one in own)} - {""})

    def _bring_up_to_date(
        self, oned: Client, record: Record, jailed: "list[str]", cards: "list[Card]", now: int
    ) -> None:
        """Take in the machines from before the jail, and drop those that were off for long.

        A network that has left the jail keeps its passes: a standby may only lack the setting.
        """
        passed = {}
        longest_off_s = self._settings["off_days"] * 86400 + _SEEN_S
        for card in cards:
            is_known = card.bridge in record.bridges or card.network in record.networks
            seen = now if card.bridge in jailed and not is_known else record.passed.get(card.key)
            if seen is None:
                continue
            if now - seen >= longest_off_s:  # or the record is old, as after a restore
                seen = _last_running(oned, card.machine.number, seen, now, longest_off_s)
            if now - seen < longest_off_s:
                passed[card.key] = now - now % _SEEN_S if card.machine.lcm == RUNNING else seen
        record.former = sorted({*record.former, *record.bridges} - {*jailed})
        record.bridges = jailed
        record.passed = passed

    def _stuck_bridges(self, cards: "list[Card]", record: Record, now: int) -> "Iterator[str]":
        """Yield the bridges on which the check seems to fail whatever a guest does."""
        before = self._failing_since
        self._failing_since = {}
        for bridge in record.bridges:
            there = [card for card in cards if card.bridge == bridge]
            shut = [card.machine for card in there if card.key not in record.passed]
            failing = [machine for machine in shut if machine.number in self._checks.failed]
            if not failing:
                continue
            self._failing_since[bridge] = before.get(bridge, now)
            # Where others have passed, one owner's failures are no fault of the site.
            is_general = len(shut) == len(there) or len({vm.owner for vm in failing}) > 1
            if is_general and now - self._failing_since[bridge] >= _STUCK_S:
                yield (
                    f"no VM on {bridge} has passed the check for an hour; see {NOTE} of"
                    f" VM {failing[0].number}, and whether the scanner reaches that network"
                )

    def _begin_checks(
        self, oned: Client, running: "list[Machine]", runs: "dict[int, Run]", networks: "list[int]"
    ) -> None:
        leases = None
        for machine in sorted(running, key=lambda one: one.number):
            run = runs[machine.number]
            # A scanner finds nothing wrong with a machine that it cannot reach.
            is_reachable = run.host in self._told and run.gateway != _DOWN
            if run.shut and is_reachable and self._checks.is_due(machine):
                leases = _leases(oned, networks) if leases is None else leases
                addresses = [key.split()[1] for key in run.shut]
                # With NETWORK_MODE dummy, a card has any address that its owner has written.
                if all((machine.number, one) in leases for one in addresses):
                    self._checks.begin(machine, addresses, run)
                else:
                    self._checks.fail(machine.number, "a card has an address without a lease")

    def _look_up(self) -> "Iterator[str]":
        """Find the addresses of the mirrors; the last known ones stay if that fails."""
        for host in sorted({host for host, _ in self._settings["mirrors"]}):
            known, due = self._addresses.get(host, ([], 0.0))
            if time.monotonic() >= due:
                with contextlib.suppress(OSError, UnicodeError):
                    known = sorted(socket.gethostbyname_ex(host)[2])
                self._addresses[host] = known, time.monotonic() + _LOOKUP_S * bool(known)
            if not known:
                why = f"the mirror {host} has no IPv4 address, so quarantined VMs cannot reach it"
                yield Problem(why, Cause.OUTSIDE)

    def _wish(self, cards: "list[Card]", record: Record) -> str:
        settings = self._settings
        tcp = socket.IPPROTO_TCP
        udp = socket.IPPROTO_UDP
        mirrors = {
            (address, tcp, port)
            for host, port in settings["mirrors"]
            for address in self._addresses[host][0]
        } | {(one, protocol, 53) for one in settings["name_servers"] for protocol in (tcp, udp)}
        free = {
            one.name for one in cards if one.key in record.passed or one.bridge in record.former
        }
        shut = [one for one in cards if one.bridge in record.bridges and one.name not in free]
        held = {(one.name, one.address) for one in shut if one.address}
        unfit = {one.name for one in shut if not one.address}
        near = {*settings["routers"], *settings["scanners"], *(one[0] for one in mirrors)}
        wish = {"free": free, "held": held, "unfit": unfit, "near": near, "mirrors": mirrors}
        lists = {"scanners": settings["scanners"], "bridges": record.bridges}
        return json.dumps({**lists, **wish}, default=sorted)

    def _tell_hosts(self, oned: Client, wish: str, runs: "dict[int, Run]") -> "Iterator[str]":
        """Tell all hosts, so that a machine is as free on the one to which it moves."""

        def tell(host: str) -> str:
            # A host that has got a machine may have restarted, and forgotten everything.
            news = wish, {number: run for number, run in runs.items() if run.host == host}
            told, due, said = self._told.pop(host, (None, 0.0, ""))
            if told != news or time.monotonic() >= due:
                try:
                    said = "; ".join(run_on(host, _GATE, wish).splitlines()[:3])
                except HostError as error:
                    return str(error)
                due = time.monotonic() + REFRESH_S
            self._told[host] = news, due, said
            return said and f"{host}: {said}"

        hosts = oned.info("one.hostpool.info").findall("HOST")
        states = {
            text_of(one, "NAME"): number_of(one, "STATE")
            for one in hosts
            if number_of(one, "STATE") != _OFFLINE and text_of(one, "VM_MAD") != "dummy"
        }
        self._told = {host: told for host, told in self._told.items() if host in states}
        with ThreadPoolExecutor(AT_ONCE) as pool:
            yield from filter(None, pool.map(tell, states))

    def _tell_owners(
        self, oned: Client, running: "list[Machine]", runs: "dict[int, Run]", unfit: "set[int]"
    ) -> "Iterator[str]":
        before = self._notes
        self._notes = {}
        self._mailed &= set(self._checks.failed)
        for machine in running:
            number = machine.number
            count, _, why = self._checks.failed.get(number, (0, 0, "it waits for the check"))
            note = _UNFIT if number in unfit else _FREE
            note = _WITHIN_MARK.sub(" ", f"shut: {why}") if runs[number].shut else note
            if why.startswith(CANNOT_RUN):
                yield why
            try:
                # An owner's lock holds back oneadmin, too.
                if before.get(number) != note and not machine.locked:
                    if read_machine(oned, number).attribute(NOTE) != note:
                        oned.call("one.vm.update", number, write_template({NOTE: note}), _MERGE)
                    self._notes[number] = note
                elif number in before:
                    self._notes[number] = before[number]
            except (BadAnswerError, RefusedError):
                self._notes[number] = note  # its owner's doing
            if count >= _MAIL_AT and number not in self._mailed and self._settings["mail"]:
                self._mailed.add(number)
                try:
                    self._mail(oned, machine, why)
                except (OSError, OneError) as error:
                    print(f"the owner of {machine} has got no mail: {error}")

    def _mail(self, oned: Client, machine: Machine, why: str) -> None:
        mail = self._settings["mail"]
        owner = oned.info("one.user.info", machine.owner)
        usual = f"{machine.owner_name}@{mail['domain']}" if mail.get("domain") else ""
        Mailer(mail, self._settings["mail_password"]).send(
            text_of(owner, "TEMPLATE/EMAIL").strip() or usual,
            f"Your virtual machine {machine.number} has almost no network",
            f"Your {machine} reaches only the site's mirrors, because {why}\n\n"
            f"The check is repeated. The VM's attribute {NOTE} has the last result.",
        )


def _gateway_index() -> int:
    with contextlib.suppress(OSError):
        index = int(Path(GATEWAY, "ifindex").read_bytes())
        if Path(GATEWAY, "operstate").read_bytes().strip() == b"up":
            return index
    return _DOWN


def _cards(machine: Machine, bridges: "dict[int, str]") -> "Iterator[Card]":
    """Yield the cards of a machine. The address is empty where one has none."""
    for nic in machine.element.findall("TEMPLATE/NIC"):
        address = ""
        number = number_of(nic, "NIC_ID")
        with contextlib.suppress(ValueError):
            address = str(IPv4Address(text_of(nic, "IP")))
        name = card_name(machine.number, number)
        if number >= 0 and len(name) <= LONGEST_NAME:
            network = number_of(nic, "NETWORK_ID")
            yield Card(machine, name, address, network, bridges.get(network, ""))


def _last_running(oned: Client, number: int, seen: int, now: int, longest_off_s: int) -> int:
    """Return until when a machine has run since it was seen, without too long a pause."""
    try:
        machine = read_machine(oned, number)
    except (BadAnswerError, RefusedError):  # its owner's doing
        return seen
    for period in sorted(machine.records, key=lambda record: number_of(record, "SEQ")):
        start = number_of(period, "RSTIME")
        if start - seen >= longest_off_s:
            return seen
        if start > 0:
            end = number_of(period, "RETIME", 0) or number_of(period, "ETIME", 0) or now
            seen = max(seen, end)
    return now if machine.lcm == RUNNING else seen


def _leases(oned: Client, networks: "list[int]") -> "set[tuple[int, str]]":
    """Return the machines of some networks with their addresses."""
    found = set()
    for number in networks:
        with contextlib.suppress(BadAnswerError, RefusedError):  # a user's own reservation
            for lease in oned.info("one.vn.info", number).findall("AR_POOL/AR/LEASES/LEASE"):
                found.add((number_of(lease, "VM"), text_of(lease, "IP")))
    return found

"""The jail on the front-end: decides which machines are free, and tells hypervisors and owners."""

import contextlib
import json
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address
from typing import Any

from ...client import BadAnswerError, Client, OneError, RefusedError
from ...hypervisors import AT_ONCE, HostError, run_on
from ...machines import RUNNING, Machine, read_machine, read_machines
from ...mail import Mailer
from ...pools import read_pool
from ...user_text import number_of, text_of, write_template
from .checks import Checks
from .gate import card_name
from .record import Record

#: The attribute that tells the owner. Nothing depends on what it says.
NOTE = "B2CT_JAIL"
_GATE = "sudo -n /usr/local/sbin/b2ct-jail update"
#: Seconds after which hypervisors are told again, names are looked up, and running is noted.
REFRESH_S, _LOOKUP_S, _SEEN_S = 120, 60, 3600
#: The owner gets a mail when the check has failed so often.
_MAIL_AT = 4
_OFFLINE, _MERGE = 8, 1
_FREE = "free: it has passed the check"


class Warden:
    """Does the rounds."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._settings, self._checks = settings, Checks(settings)
        #: By host: what it has last accepted, and when.
        self._told: dict[str, tuple[object, float]] = {}  # novermin
        self._notes: dict[int, str] = {}  # novermin
        self._mailed: set[int] = set()  # novermin
        self._addresses: dict[str, tuple[list[str], float]] = {}  # novermin

    def round(self, oned: Client, now: int) -> "Iterator[str]":
        """Do one round, and yield the problems."""
        networks = read_pool(oned.info, "one.vnpool.info", lambda *_: None)
        bridges = {number_of(one, "ID"): text_of(one, "BRIDGE") for one in networks}
        every = read_machines(oned, lambda *_: None, extended=False)
        machines = {one.number: one for one in every}
        cards = {
            number: found
            for number, one in machines.items()
            for found in [_cards(one, bridges, self._settings["bridges"])]
            if found
        }
        record = Record(oned)
        # Machines from before the jail are not new.
        added = [one for one in self._settings["bridges"] if one not in record.bridges]
        for number in cards if added else ():
            if not _cards(machines[number], bridges, record.bridges):
                record.passed[number] = now
        record.bridges = self._settings["bridges"]
        longest_s = self._settings["off_days"] * 86400 + _SEEN_S
        record.passed = {
            number: now - now % _SEEN_S if machines[number].lcm == RUNNING else seen
            for number, seen in record.passed.items()
            if number in machines and now - seen < longest_s
        }
        runs = {
            number: (text_of(one.last, "HOSTNAME"), number_of(one.last, "SEQ"), cards[number])
            for number, one in machines.items()
            if number in cards and one.lcm == RUNNING
        }
        waiting = {number: run for number, run in runs.items() if number not in record.passed}
        for number in self._checks.passed(dict(waiting)):
            record.passed[number] = now
            del waiting[number]
            print(f"{machines[number]} has passed the check")
        record.save()
        yield from self._look_up()
        yield from self._tell_hosts(oned, self._wish(cards, record), runs)
        for number, run in waiting.items():
            # A scanner finds nothing wrong with a machine that it cannot reach.
            if run[0] in self._told:
                self._checks.begin(machines[number], sorted(cards[number].values()), run)
        yield from self._tell_owners(oned, [machines[one] for one in runs], record)

    def _look_up(self) -> "Iterator[str]":
        """Find the addresses of the mirrors; the last known ones stay if that fails."""
        for host in sorted({host for host, _ in self._settings["mirrors"]}):
            known, due = self._addresses.get(host, ([], 0.0))
            if time.monotonic() >= due:
                with contextlib.suppress(OSError, UnicodeError):
                    known = sorted(socket.gethostbyname_ex(host)[2])
                self._addresses[host] = known, time.monotonic() + _LOOKUP_S
            if not known:
                yield f"the mirror {host} has no IPv4 address, so jailed machines cannot reach it"

    def _wish(self, cards: "dict[int, dict[str, str]]", record: Record) -> str:
        settings, tcp, udp = self._settings, socket.IPPROTO_TCP, socket.IPPROTO_UDP
        mirrors = {
            (address, tcp, port)
            for host, port in settings["mirrors"]
            for address in self._addresses[host][0]
        } | {(one, protocol, 53) for one in settings["name_servers"] for protocol in (tcp, udp)}
        free = [name for number in cards if number in record.passed for name in cards[number]]
        held = [
            it for number in cards if number not in record.passed for it in cards[number].items()
        ]
        near = {*settings["routers"], *settings["scanners"], *(one[0] for one in mirrors)}
        wish = {"free": free, "held": held, "near": near, "mirrors": mirrors}
        return json.dumps(
            {"scanners": settings["scanners"], **{key: sorted(it) for key, it in wish.items()}}
        )

    def _tell_hosts(self, oned: Client, wish: str, runs: "dict[int, Any]") -> "Iterator[str]":
        """Tell all hosts, so that a machine is as free on the one to which it moves."""

        def tell(host: str) -> str:
            # A host that has got a machine may have restarted, and forgotten everything.
            news = wish, {number: run for number, run in runs.items() if run[0] == host}
            told, due = self._told.pop(host, (None, 0.0))
            if told != news or time.monotonic() >= due:
                try:
                    run_on(host, _GATE, wish)
                except HostError as error:
                    return str(error)
                due = time.monotonic() + REFRESH_S
            self._told[host] = news, due
            return ""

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
        self, oned: Client, running: "list[Machine]", record: Record
    ) -> "Iterator[str]":
        before, self._notes = self._notes, {}
        self._mailed &= set(self._checks.failed)
        for machine in running:
            number = machine.number
            count, _, why = self._checks.failed.get(number, (0, 0, "it waits for the check"))
            note = _FREE if number in record.passed else f"shut: {why}".replace("]]>", "]] >")
            if why.startswith("the check cannot run"):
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
        mail, owner = self._settings["mail"], oned.info("one.user.info", machine.owner)
        usual = f"{machine.owner_name}@{mail['domain']}" if mail.get("domain") else ""
        Mailer(mail, self._settings["mail_password"]).send(
            text_of(owner, "TEMPLATE/EMAIL").strip() or usual,
            f"Your virtual machine {machine.number} has almost no network",
            f"Your {machine} reaches only the site's mirrors, because {why}\n\n"
            f"The check is repeated. The machine's attribute {NOTE} has the last result.",
        )


def _cards(machine: Machine, bridges: "dict[int, str]", jailed: "list[str]") -> "dict[str, str]":
    """Return the address of each card on a jailed bridge. One without an address stays shut."""
    cards = {}
    for nic in machine.element.findall("TEMPLATE/NIC"):
        try:
            address, card = str(IPv4Address(text_of(nic, "IP"))), number_of(nic, "NIC_ID")
        except ValueError:
            continue
        if bridges.get(number_of(nic, "NETWORK_ID")) in jailed and card >= 0:
            cards[card_name(machine.number, card)] = address
    return cards

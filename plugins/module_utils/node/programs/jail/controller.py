"""The quarantine controller: decides which VMs are released, and informs hosts and owners."""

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
from ...client import MERGE, BadAnswerError, Client, OneError, RefusedError
from ...hypervisors import MAX_PARALLEL_HOSTS, HostError, run_on
from ...mail import Mailer
from ...pools import read_pool
from ...user_text import number_of, text_of, write_template
from ...vms import RUNNING, Vm, read_vm, read_vms
from .checks import Checks
from .gate import MAX_IFNAME_LENGTH, nic_name
from .record import QuarantineRecord
from .script import CannotRun

#: The VM attribute that informs the owner. No decision depends on its value.
NOTE = "B2CT_JAIL"
_UPDATE_COMMAND = "sudo -n /usr/local/sbin/b2ct-jail update"
#: The device of b2ct-vm-gateway.service. Each start creates it anew, with another index.
GATEWAY = "/sys/class/net/b2ct-gateway"
_GATEWAY_DOWN = 0
#: Intervals in seconds: for resending the state to hypervisors, for DNS lookups of mirrors, and for
#: recording that a VM runs.
REFRESH_S = 120
_LOOKUP_S = 60
_SEEN_INTERVAL_S = 3600
#: The owner gets a mail after this many failed checks.
_MAIL_AFTER_FAILURES = 4
#: Report a bridge on which VMs have been failing for this long, and none has passed.
_STUCK_S = 3600
_OFFLINE = 8
#: Where a space is inserted to break up ]] and ^_ in a note: it quotes a guest, and oneadmin's
#: calls are not filtered. See guard/values.py.
_UNSAFE_JOINTS = re.compile(r"(?<=\])(?=\])|(?<=\^)(?=_)")
_RELEASED_NOTE = "free: it has passed the check"
_NO_ADDRESS_NOTE = "shut: a card without an IPv4 address cannot be checked"


class Nic(NamedTuple):
    """A NIC of a VM."""

    vm: Vm
    name: str
    address: str
    network: int
    bridge: str

    @property
    def key(self) -> str:
        """The NIC's key in the quarantine record: its device name and address."""
        return f"{self.name} {self.address}"


class VmRun(NamedTuple):
    """A VM's current run, which lasts until its next start or migration.

    ``sequence`` is the number of its history record, and ``blocked`` has the keys of its NICs that
    are still in quarantine.
    """

    host: str
    sequence: int
    blocked: "list[str]"
    #: The gateway device's index, or ``_GATEWAY_DOWN``; None if the check does not need it.
    gateway: "int | None"


class QuarantineController:
    """Checks quarantined VMs, and releases those that pass."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._settings = settings
        self._checks = Checks(settings)
        #: By host: the state that it last accepted, when to resend it, and its problems.
        self._host_updates: dict[str, tuple[object, float, str]] = {}  # novermin
        self._notes: dict[int, str] = {}  # novermin
        self._mailed_ids: set[int] = set()  # novermin
        #: By bridge: since when VMs have been failing there, with none passing.
        self._failing_since: dict[str, int] = {}  # novermin
        self._mirror_addresses: dict[str, tuple[list[str], float]] = {}  # novermin

    def round(self, oned: Client, now: int) -> "Iterator[str]":
        """Do one round of the quarantine, and yield the problems.

        Find the running VMs on quarantined bridges, and release those whose check has passed. Then
        send the new state to all hosts, start the checks that are due, and inform the owners.
        """
        networks = list(read_pool(oned.info, "one.vnpool.info", lambda *_: None))
        bridges = {number_of(network, "ID"): text_of(network, "BRIDGE") for network in networks}
        vms = list(read_vms(oned, lambda *_: None, extended=False))
        nics = [nic for vm in vms for nic in _nics_of(vm, bridges)]
        record = QuarantineRecord(oned)
        quarantined = self._quarantined_bridges(networks)
        self._update_record(oned, record, quarantined, nics, now)
        record.networks = sorted(
            {
                *record.networks,
                *(network_id for network_id in bridges if bridges[network_id] in quarantined),
            }
        )
        runs: dict[int, VmRun] = {}  # novermin
        addressless = set()
        gateways = self._gateway_by_vm(nics, record)
        for nic in nics:
            if nic.bridge in quarantined and nic.vm.lcm == RUNNING:
                history = nic.vm.last
                gateway = gateways.get(nic.vm.vm_id)
                new_run = VmRun(
                    text_of(history, "HOSTNAME"), number_of(history, "SEQ"), [], gateway
                )
                run = runs.setdefault(nic.vm.vm_id, new_run)
                if nic.key not in record.passed and nic.address:
                    run.blocked.append(nic.key)
                elif nic.key not in record.passed:
                    addressless.add(nic.vm.vm_id)
        for vm_id in self._checks.collect_passed(
            {vm_id: run for vm_id, run in runs.items() if run.blocked}
        ):
            record.passed.update(dict.fromkeys(runs[vm_id].blocked, now))
            runs[vm_id] = runs[vm_id]._replace(blocked=[])
            print(f"VM {vm_id} has passed the check")
            for nic in (nic for nic in nics if nic.vm.vm_id == vm_id):
                self._failing_since.pop(nic.bridge, None)
        record.save()
        yield from self._resolve_mirrors()
        yield from self._update_hosts(oned, self._desired_state(nics, record), runs)
        running = [vm for vm in vms if vm.vm_id in runs]
        self._start_checks(
            oned,
            running,
            runs,
            [network_id for network_id in bridges if bridges[network_id] in quarantined],
        )
        yield from self._notify_owners(oned, running, runs, addressless)
        yield from self._stuck_bridges(nics, record, now)
        if any(run.gateway == _GATEWAY_DOWN for run in runs.values()):
            yield "VMs behind NAT cannot be checked, because b2ct-vm-gateway does not run"

    def _gateway_by_vm(self, nics: "list[Nic]", record: QuarantineRecord) -> "dict[int, int]":
        """Return the NAT gateway's device index for each blocked VM behind NAT, by VM ID.

        The gateway may be down: an HA pair starts it after this program.
        """
        bridge = self._settings.get("nat_bridge")
        if bridge not in record.bridges:
            return {}
        blocked = (nic for nic in nics if nic.bridge == bridge and nic.key not in record.passed)
        return dict.fromkeys((nic.vm.vm_id for nic in blocked), _gateway_index())

    def _quarantined_bridges(self, networks: "list[Element]") -> "list[str]":
        """Return the bridges in the settings, and the current bridges of the named networks.

        A network may not have been moved to the bridge in the settings yet.
        """
        names = self._settings.get("networks", ())
        top_level = (network for network in networks if not text_of(network, "PARENT_NETWORK_ID"))
        named_ids = {
            text_of(network, "ID") for network in top_level if text_of(network, "NAME") in names
        }
        with_reservations = (
            network
            for network in networks
            if named_ids & {text_of(network, "ID"), text_of(network, "PARENT_NETWORK_ID")}
        )
        return sorted(
            {
                *self._settings["bridges"],
                *(text_of(network, "BRIDGE") for network in with_reservations),
            }
            - {""}
        )

    def _update_record(
        self,
        oned: Client,
        record: QuarantineRecord,
        quarantined: "list[str]",
        nics: "list[Nic]",
        now: int,
    ) -> None:
        """Update the record of which NICs have passed the quarantine check.

        When a network is first quarantined, its existing VMs count as passed. A pass expires once
        its VM has been off for ``off_days``. A network that is no longer quarantined keeps its
        passes: a standby may just lack the setting.
        """
        passed = {}
        max_off_s = self._settings["off_days"] * 86400 + _SEEN_INTERVAL_S
        for nic in nics:
            is_known = nic.bridge in record.bridges or nic.network in record.networks
            seen_at = (
                now if nic.bridge in quarantined and not is_known else record.passed.get(nic.key)
            )
            if seen_at is None:
                continue
            if now - seen_at >= max_off_s:  # or the record is old, as after a restore
                seen_at = _last_running(oned, nic.vm.vm_id, seen_at, now, max_off_s)
            if now - seen_at < max_off_s:
                passed[nic.key] = now - now % _SEEN_INTERVAL_S if nic.vm.lcm == RUNNING else seen_at
        record.former = sorted({*record.former, *record.bridges} - {*quarantined})
        record.bridges = quarantined
        record.passed = passed

    def _stuck_bridges(
        self, nics: "list[Nic]", record: QuarantineRecord, now: int
    ) -> "Iterator[str]":
        """Yield a problem for each bridge on which the check seems to fail for every guest."""
        previous = self._failing_since
        self._failing_since = {}
        for bridge in record.bridges:
            bridge_nics = [nic for nic in nics if nic.bridge == bridge]
            blocked = [nic.vm for nic in bridge_nics if nic.key not in record.passed]
            failing = [vm for vm in blocked if vm.vm_id in self._checks.failed]
            if not failing:
                continue
            self._failing_since[bridge] = previous.get(bridge, now)
            # If other VMs have passed, one owner's failures are not the site's fault.
            is_general = len(blocked) == len(bridge_nics) or len({vm.owner for vm in failing}) > 1
            if is_general and now - self._failing_since[bridge] >= _STUCK_S:
                yield (
                    f"no VM on {bridge} has passed the check for an hour; see {NOTE} of"
                    f" VM {failing[0].vm_id}, and whether the scanner reaches that network"
                )

    def _start_checks(
        self, oned: Client, running: "list[Vm]", runs: "dict[int, VmRun]", network_ids: "list[int]"
    ) -> None:
        """Start the check of each blocked VM that is reachable and due."""
        leases = None
        for vm in sorted(running, key=lambda vm: vm.vm_id):
            run = runs[vm.vm_id]
            # A scanner would find nothing wrong with a VM that it cannot reach.
            is_reachable = run.host in self._host_updates and run.gateway != _GATEWAY_DOWN
            if run.blocked and is_reachable and self._checks.is_due(vm):
                leases = _leases(oned, network_ids) if leases is None else leases
                addresses = [key.split()[1] for key in run.blocked]
                # With NETWORK_MODE dummy, a NIC can have any address that its owner has written.
                if all((vm.vm_id, address) in leases for address in addresses):
                    self._checks.start(vm, addresses, run)
                else:
                    self._checks.record_failure(vm.vm_id, "a card has an address without a lease")

    def _resolve_mirrors(self) -> "Iterator[str]":
        """Resolve the mirrors' names, keeping old addresses on failure; yield problems."""
        for host in sorted({host for host, _ in self._settings["mirrors"]}):
            addresses, due_at = self._mirror_addresses.get(host, ([], 0.0))
            if time.monotonic() >= due_at:
                with contextlib.suppress(OSError, UnicodeError):
                    addresses = sorted(socket.gethostbyname_ex(host)[2])
                cache_s = _LOOKUP_S if addresses else 0
                self._mirror_addresses[host] = (addresses, time.monotonic() + cache_s)
            if not addresses:
                reason = (
                    f"the mirror {host} has no IPv4 address, so quarantined VMs cannot reach it"
                )
                yield Problem(reason, Cause.OUTSIDE)

    def _desired_state(self, nics: "list[Nic]", record: QuarantineRecord) -> str:
        """Return the JSON that tells hypervisors which NICs are released or blocked.

        ``free`` are the released NICs, ``held`` the blocked ones with their addresses, and
        ``unfit`` blocked ones without an address. A blocked NIC may reach ``mirrors`` (address,
        protocol, port), which include the name servers, and may use ARP with ``near``.
        """
        settings = self._settings
        tcp = socket.IPPROTO_TCP
        udp = socket.IPPROTO_UDP
        mirrors = {
            (address, tcp, port)
            for host, port in settings["mirrors"]
            for address in self._mirror_addresses[host][0]
        } | {
            (server, protocol, 53) for server in settings["name_servers"] for protocol in (tcp, udp)
        }
        released = {
            nic.name for nic in nics if nic.key in record.passed or nic.bridge in record.former
        }
        blocked = [nic for nic in nics if nic.bridge in record.bridges and nic.name not in released]
        with_address = {(nic.name, nic.address) for nic in blocked if nic.address}
        addressless = {nic.name for nic in blocked if not nic.address}
        arp_peers = {
            *settings["routers"],
            *settings["scanners"],
            *(mirror[0] for mirror in mirrors),
        }
        desired = {
            "free": released,
            "held": with_address,
            "unfit": addressless,
            "near": arp_peers,
            "mirrors": mirrors,
        }
        lists = {"scanners": settings["scanners"], "bridges": record.bridges}
        return json.dumps({**lists, **desired}, default=sorted)

    def _update_hosts(
        self, oned: Client, desired: str, runs: "dict[int, VmRun]"
    ) -> "Iterator[str]":
        """Send the desired quarantine state (JSON) to all hosts, and yield their problems.

        Every host gets the whole state, so a released VM stays released after a migration.
        """

        def update_host(host: str) -> str:
            """Send the state to a host if it has changed or is due; return its problems."""
            # Resend when a host gets a VM, too: it may have rebooted and lost its sets.
            current = desired, {vm_id: run for vm_id, run in runs.items() if run.host == host}
            sent, due_at, output = self._host_updates.pop(host, (None, 0.0, ""))
            if sent != current or time.monotonic() >= due_at:
                try:
                    output = "; ".join(run_on(host, _UPDATE_COMMAND, desired).splitlines()[:3])
                except HostError as error:
                    return str(error)
                due_at = time.monotonic() + REFRESH_S
            self._host_updates[host] = current, due_at, output
            return output and f"{host}: {output}"

        hosts = oned.info("one.hostpool.info").findall("HOST")
        states = {
            text_of(element, "NAME"): number_of(element, "STATE")
            for element in hosts
            if number_of(element, "STATE") != _OFFLINE and text_of(element, "VM_MAD") != "dummy"
        }
        self._host_updates = {
            host: sent for host, sent in self._host_updates.items() if host in states
        }
        with ThreadPoolExecutor(MAX_PARALLEL_HOSTS) as pool:
            yield from filter(None, pool.map(update_host, states))

    def _notify_owners(
        self, oned: Client, running: "list[Vm]", runs: "dict[int, VmRun]", addressless: "set[int]"
    ) -> "Iterator[str]":
        """Show each VM's quarantine status in its attribute B2CT_JAIL, for its owner to read.

        After repeated failures, also mail the owner. Yield the failures that are the site's fault.
        """
        previous_notes = self._notes
        self._notes = {}
        self._mailed_ids &= set(self._checks.failed)
        for vm in running:
            vm_id = vm.vm_id
            failure_count, _, reason = self._checks.failed.get(
                vm_id, (0, 0, "it waits for the check")
            )
            note = _NO_ADDRESS_NOTE if vm_id in addressless else _RELEASED_NOTE
            note = _UNSAFE_JOINTS.sub(" ", f"shut: {reason}") if runs[vm_id].blocked else note
            if isinstance(reason, CannotRun):
                yield reason
            try:
                # An owner's lock blocks oneadmin's updates, too.
                if previous_notes.get(vm_id) != note and not vm.locked:
                    if read_vm(oned, vm_id).attribute(NOTE) != note:
                        oned.call("one.vm.update", vm_id, write_template({NOTE: note}), MERGE)
                    self._notes[vm_id] = note
                elif vm_id in previous_notes:
                    self._notes[vm_id] = previous_notes[vm_id]
            except (BadAnswerError, RefusedError):
                self._notes[vm_id] = note  # caused by the VM's owner; do not retry
            if (
                failure_count >= _MAIL_AFTER_FAILURES
                and vm_id not in self._mailed_ids
                and self._settings["mail"]
            ):
                self._mailed_ids.add(vm_id)
                try:
                    self._mail_owner(oned, vm, reason)
                except (OSError, OneError) as error:
                    print(f"the owner of {vm} has got no mail: {error}")

    def _mail_owner(self, oned: Client, vm: Vm, reason: str) -> None:
        """Mail a VM's owner why the VM is still quarantined."""
        mail = self._settings["mail"]
        owner = oned.info("one.user.info", vm.owner)
        default_address = f"{vm.owner_name}@{mail['domain']}" if mail.get("domain") else ""
        Mailer(mail, self._settings["mail_password"]).send(
            text_of(owner, "TEMPLATE/EMAIL").strip() or default_address,
            f"Your virtual machine {vm.vm_id} has almost no network",
            f"Your {vm} reaches only the site's mirrors, because {reason}\n\n"
            f"The check is repeated. The VM's attribute {NOTE} has the last result.",
        )


def _gateway_index() -> int:
    """Return the NAT gateway device's interface index, or ``_GATEWAY_DOWN``."""
    with contextlib.suppress(OSError):
        index = int(Path(GATEWAY, "ifindex").read_bytes())
        if Path(GATEWAY, "operstate").read_bytes().strip() == b"up":
            return index
    return _GATEWAY_DOWN


def _nics_of(vm: Vm, bridges: "dict[int, str]") -> "Iterator[Nic]":
    """Yield a VM's NICs. The address is empty for a NIC without an IPv4 address."""
    for nic in vm.element.findall("TEMPLATE/NIC"):
        address = ""
        nic_id = number_of(nic, "NIC_ID")
        with contextlib.suppress(ValueError):
            address = str(IPv4Address(text_of(nic, "IP")))
        name = nic_name(vm.vm_id, nic_id)
        if nic_id >= 0 and len(name) <= MAX_IFNAME_LENGTH:
            network_id = number_of(nic, "NETWORK_ID")
            yield Nic(vm, name, address, network_id, bridges.get(network_id, ""))


def _last_running(oned: Client, vm_id: int, seen_at: int, now: int, max_off_s: int) -> int:
    """Return until when a VM has run since ``seen_at``, according to its history.

    Runs after a pause of ``max_off_s`` or more do not count, because the VM's pass expired in that
    pause.
    """
    try:
        vm = read_vm(oned, vm_id)
    except (BadAnswerError, RefusedError):  # caused by the VM's owner
        return seen_at
    for period in sorted(vm.records, key=lambda record: number_of(record, "SEQ")):
        start = number_of(period, "RSTIME")
        if start - seen_at >= max_off_s:
            return seen_at
        if start > 0:
            end = number_of(period, "RETIME", 0) or number_of(period, "ETIME", 0) or now
            seen_at = max(seen_at, end)
    return now if vm.lcm == RUNNING else seen_at


def _leases(oned: Client, network_ids: "list[int]") -> "set[tuple[int, str]]":
    """Return (VM ID, IP address) for each lease in the networks."""
    leases = set()
    for network_id in network_ids:
        with contextlib.suppress(BadAnswerError, RefusedError):  # a user's own reservation
            for lease in oned.info("one.vn.info", network_id).findall("AR_POOL/AR/LEASES/LEASE"):
                leases.add((number_of(lease, "VM"), text_of(lease, "IP")))
    return leases

"""The comparison of a database with the nodes."""

import re
import time
from collections.abc import Iterable, Iterator
from typing import Any
from xml.etree.ElementTree import Element
from xml.parsers.expat import ExpatError

from ...storage_drivers import disks_left_behind
from ...user_text import number_of, printable, text_of
from ...vms import (
    ACTIVE,
    DONE,
    PENDING,
    POWEROFF,
    RUNNING,
    STOPPED,
    SUSPENDED,
    UNDEPLOYED,
    UNKNOWN,
    Machine,
)  # fmt: skip
from ..survey import MAC
from .database import MANAGE, USE, Database
from .leases import Holds

#: For each table, how many IDs are left out, for objects that have left no trace on the nodes that
#: were asked; and the names of volumes that have its IDs (drivers fs_lvm, lvm and ceph).
COUNTERS = {
    "vm_pool": (1000, r"(?:lv-one|vm-one|one-sys)-(\d+)-|one-\d+-(\d+)-"),
    "image_pool": (100, r"(?:img-)?one-(\d+)|lv-one-(\d+)$"),
    "datastore_pool": (100, r"vg-one-(\d+)$"),
    # Automatic VLANs and bridges follow the ID of a network, accounting those of users and groups.
    "network_pool": (100, ""),
    "user_pool": (100, ""),
    "group_pool": (100, ""),
}
PLACED = {ACTIVE, SUSPENDED, POWEROFF}
STORED = {STOPPED, UNDEPLOYED}


def listed(things: "Iterable[Any]") -> str:
    """Return numbers or names for a sentence."""
    return ", ".join(map(str, sorted(things)))


def short(disk: str) -> str:
    """Return datastore or pool and name of a disk's image: the datastores may be behind a link."""
    return "/".join(disk.partition(".snap/")[0].split("/")[-2:])


class Reconciler:
    """Compares a database with the nodes. Each public method yields lines for the admin."""

    def __init__(self, database: Database, nodes: "dict[str, Any]") -> None:
        self.unasked = [name for name, node in nodes.items() if node is None]
        nodes = {name: node for name, node in nodes.items() if node is not None}
        self.database = database
        self.nodes = nodes
        self.unmounted = {name for name, node in nodes.items() if node.get("is_unmounted")}
        places = (node["location"] for node in nodes.values() if "location" in node)
        self.location = next(places, "/var/lib/one/datastores")
        #: Lines about the objects that could not be compared.
        self.left_out = [
            f"the files of VM {number} on {name} cannot be read; its addresses are not held"
            for name, node in nodes.items()
            for number in node.get("unreadable", ())
        ]
        elements, self.unreadable = database.objects("vm_pool", f"state <> {DONE}")
        elements.update((number, Element("VM")) for number in self.unreadable)
        self.machines = {number: Machine(one) for number, one in elements.items()}
        self.stores = self._objects("datastore", "datastore_pool")
        self.runs, self.folders = self._places("guests"), self._places("folders")
        #: For machines whose address another one has now, that one.
        self.displaced = {}  # type: dict[int, int]

    def _leave_out(
        self, kind: str, number: int, why: str = "its description cannot be read"
    ) -> None:
        self.left_out.append(f"{kind} {number} is left out: {why}")

    def _objects(self, kind: str, table: str, where: str = "1 = 1") -> "dict[int, Element]":
        objects, unreadable = self.database.objects(table, where)
        for number in unreadable:
            self._leave_out(kind, number)
        return objects

    def _places(self, kind: str) -> "dict[int, set[str]]":
        places = {}  # type: dict[int, set[str]]
        for name, node in self.nodes.items():
            for number in node[kind]:
                places.setdefault(int(number), set()).add(name)
        return places

    def _takers(self, what: str) -> "dict[str, set[int]]":
        """Return who has each MAC address or disk. The files of a known machine may be outdated."""
        takers = {}  # type: dict[str, set[int]]
        for node in self.nodes.values():
            newer = [it for it in node["folders"].items() if int(it[0]) not in self.machines]
            for number, taken in (*node["guests"].items(), *newer):
                for one in taken[what]:
                    takers.setdefault(one, set()).add(int(number))
        return takers

    def _all(self, kind: str) -> "set[Any]":
        return {one for node in self.nodes.values() for one in node[kind]}

    def _in_volumes(self, table: str) -> "set[int]":
        found = (re.match(COUNTERS[table][1] or "(?!)", name) for name in self._all("volumes"))
        return {int(max(one.groups(""))) for one in found if one}

    def counters(self) -> "Iterator[str]":
        """Let new objects begin above all IDs that may be in use."""
        last = {it[0]: int(it[1]) for it in self.database.query("SELECT * FROM pool_control")}
        seen = {
            "vm_pool": {*self.runs, *self.folders, *self._all("former")},
            "datastore_pool": self._all("datastores"),
        }
        for table, (gap, _) in COUNTERS.items():
            used = [last.get(table, -1), *seen.get(table, ()), *self._in_volumes(table)]
            last[table] = max(used) + gap
            row = f"('{table}', {last[table]})"
            self.database.changes.append(f"REPLACE INTO pool_control VALUES {row}")  # noqa: S608
        yield f"new VMs: their IDs begin at {last['vm_pool'] + 1}"

    def addresses(self) -> "Iterator[str]":
        """Hold each address that a machine has and the dump does not give it."""
        takers = {mac: who for mac, who in self._takers("macs").items() if MAC.fullmatch(mac)}
        outside = set(takers) - {
            mac.text
            for one in self.machines.values()
            for mac in one.element.iterfind("TEMPLATE/*/MAC")
        }
        for number, text in self.database.texts("network_pool").items():
            try:
                holds = Holds(text, takers)
            except (ValueError, ExpatError):
                self._leave_out("network", number)
                continue
            if holds.held and not self.database.edit("network_pool", number, text, holds.edits):
                self._leave_out("network", number, "its description has no room for holds")
                continue
            outside -= holds.inside
            self.displaced.update(holds.displaced)
            if holds.held:
                owners = listed(f"{mac} of VM {listed(takers[mac])}" for mac in holds.held)
                yield (
                    f"network {number} holds addresses: {owners};"
                    f" when the VM is gone: onevnet release {number} ADDRESS"
                )
        for mac in sorted(outside):
            yield (
                f"VM {listed(takers[mac])} has the address {mac} of a network or range that"
                " OpenNebula does not know; if that is made again: onevnet hold NETWORK ADDRESS"
            )

    def known_machines(self) -> "Iterator[str]":
        """Lock the machines that are not as the dump says."""
        due = f"type = 'VM' AND time > done AND time < {int(time.time())}"
        harmed = {
            number_of(one, "PARENT_ID")
            for one in self._objects("scheduled action", "schedaction_pool", due).values()
            if re.search("terminate|revert", one.findtext("ACTION", ""))
        }
        gone = []
        with_volumes = self._in_volumes("vm_pool")
        for number, machine in sorted(self.machines.items()):
            if text_of(machine.last, "VM_MAD") == "dummy":
                continue
            why = self._doubt(number, machine)
            if number in self.unreadable:
                why = "its description cannot be read; make sure that it is where OpenNebula has it"
            is_missing = machine.state in PLACED | STORED
            is_missing &= number not in self.runs and number not in self.folders
            if is_missing and number in with_volumes:
                yield self._without_folder(number, machine)
            if not why and is_missing and self.unmounted:
                why = f"{listed(self.unmounted)} has not mounted the SAN; look for its files there"
            elif not why and is_missing and self.unasked:
                why = (
                    f"it may have moved to {listed(self.unasked)}, which was not asked;"
                    " make sure that it does not run there"
                )
            elif not why and is_missing and number not in with_volumes:
                gone.append(number)
            elif not why and number in self.displaced:
                why = f"VM {self.displaced[number]} has its address; detach that NIC"
            elif not why and number in harmed:
                why = "a scheduled terminate or revert is overdue; delete it if it was withdrawn"
            if why:
                locked = self.database.lock("vm_pool", number, USE, "short_body")
                yield f"VM {number} is {locked}: {why}, then: onevm unlock {number}"
        if gone:
            yield (
                "these VMs have no files on any node, and may have been terminated since:"
                f" {listed(gone)}; remove each with: onevm recover --delete-db ID"
            )

    def _without_folder(self, number: int, machine: Machine) -> str:
        """Say how a machine starts again: the drivers move its folder (tm_mad/ceph/mv)."""
        host = printable(text_of(machine.last, "HOSTNAME"), 255)
        return (
            f"VM {number} has its volumes, but no folder; before you resume it, run as"
            f" oneadmin: mkdir -p {self.location}/{number_of(machine.last, 'DS_ID')}"
            f"/{number} on {'the control node' if machine.state in STORED else host}"
        )

    def _doubt(self, number: int, machine: Machine) -> str:
        """Return why a machine must be locked, and what to do first; nothing if it need not be."""
        state = machine.state
        store_id = number_of(machine.last, "DS_ID")
        host = printable(text_of(machine.last, "HOSTNAME"), 255) if state in PLACED else ""
        folders = self.folders.get(number, set())
        store = self.stores.get(store_id, Element("DATASTORE"))
        shared = store.findtext("TEMPLATE/SHARED", "").upper() == "YES"
        shared &= not disks_left_behind(machine)
        folder = f"{self.location}/{'*' if store_id < 0 else store_id}/{number}"
        is_on_host = shared and host in folders | self.unmounted
        elsewhere = self.runs.get(number, set()) - {host}
        if elsewhere:
            target = host or ("the control node" if state in STORED else "a safe place")
            back = "" if shared else f", and move {folder} to {target}"
            return (
                f"it runs on {listed(elsewhere)}, and OpenNebula has it on {host or 'no host'};"
                f" there run virsh shutdown one-{number}{back}"
            )
        if host and host not in self.nodes:
            return f"its host {host} was not asked; make sure that it does not run there"
        if state == ACTIVE and machine.lcm not in (RUNNING, UNKNOWN):
            return (
                "it was between two states, or had failed; it needs onevm recover, whose"
                " --recreate and --delete erase its disks"
            )
        if state in STORED:
            newer = [name for name in folders if not self.nodes[name]["is_frontend"]]
            if newer and not shared:
                return f"it has run on {listed(newer)} since; move {folder} to the control node"
        elif number not in self.runs and folders - {host} and not is_on_host:
            return (
                f"it has files on {listed(folders)}, and OpenNebula has it on {host or 'no host'};"
                f" move the newest {folder} to {host or 'a safe place'}"
            )
        return "it was waiting, and may have run since; ask its owner" if state == PENDING else ""

    def newer_machines(self) -> "Iterator[str]":
        """Name the machines that the dump does not have."""
        numbers = {*self.runs, *self.folders, *self._in_volumes("vm_pool")}
        for number in sorted(numbers - set(self.machines)):
            where = "has volumes"
            if number in self.runs:
                where = f"runs on {listed(self.runs[number])}"
            elif number in self.folders:
                where = f"is off, and has files on {listed(self.folders[number])}"
            yield (
                f"VM {number} is unknown to OpenNebula: it {where}; leave it,"
                " or make images of its disks and a new VM of those"
            )

    def images(self) -> "Iterator[str]":
        """Lock the images that machines use without the dump knowing; name lost and new files."""
        files = self._all("files")
        takers = {}  # type: dict[str, set[int]]
        for disk, numbers in self._takers("disks").items():
            takers.setdefault(short(disk), set()).update(numbers)
        images = self._objects("image", "image_pool")
        lost = []
        sources = set()
        for number, image in sorted(images.items()):
            source = image.findtext("SOURCE", "").replace("//", "/")
            sources.add(source)
            known = {number_of(one, ".") for one in image.iterfind("VMS/ID")}
            users = takers.get(short(source), set()) - known if source else set()
            if users:
                is_persistent = image.findtext("PERSISTENT") == "1"
                locked = self.database.lock("image_pool", number, USE if is_persistent else MANAGE)
                yield (
                    f"image {number} is {locked}: VM {listed(users)} uses it;"
                    f" when that is gone: oneimage unlock {number}"
                )
            store = self.stores.get(number_of(image, "DATASTORE_ID"), Element("DATASTORE"))
            bridges = set(text_of(store, "TEMPLATE/BRIDGE_LIST").split())
            is_seen = not bridges or any(name in self.nodes for name in bridges - self.unmounted)
            is_here = store.findtext("DS_MAD") == "fs" and is_seen
            if is_here and re.search(r"/[0-9a-f]{32}$", source) and source not in files:
                lost.append(number)
        if lost:
            yield f"the files of these images are missing: {listed(lost)}"
        newer = {*(files - sources), *map(str, self._in_volumes("image_pool") - set(images))}
        if newer:
            yield f"these images are unknown to OpenNebula: {listed(newer)}"

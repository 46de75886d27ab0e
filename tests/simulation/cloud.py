"""The double of oned with its database, and the guests and files that the hosts really have."""

from __future__ import annotations

import json
import tempfile
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from xml.etree.ElementTree import fromstring

from b2ct.node.programs.reconcile import compare
from b2ct.node.programs.reconcile.database import Database
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned import database, images, lifecycle, networks, things
from tests.support.doubles.oned.stage import OnedStage

_NETWORK = "NAME=lan\nVN_MAD=bridge\nAR=[TYPE=IP4,IP=10.30.0.1,SIZE=50]"
_SOURCE = f"/var/lib/one/datastores/1/{'a' * 32}"
_IMAGE = f"NAME=data\nTYPE=DATABLOCK\nSIZE=1\nPERSISTENT=YES\nFORMAT=raw\nSOURCE={_SOURCE}"
_RUNNING = (3, 3)
_UNKNOWN = (3, 16)
_OFF = (8, 0)
#: Seconds for each step of a migration, so that things happen meanwhile.
_MOVE_S = 2.0


@dataclass(frozen=True)
class Folder:
    """Where a machine's files are, and which addresses and persistent images they name."""

    host: str
    macs: tuple[str, ...]
    disks: tuple[str, ...]


def empty_database(oned):
    """Give a new double a network and a persistent image, and return its dump."""
    admin = oned.world.get("user", 0)
    networks.vn_allocate(oned, admin, _NETWORK, -1)
    images.image_allocate(oned, admin, _IMAGE, 1)
    oned.world.get("image", 0)["ready"] = oned.world.get("vn", 0)["ready"] = 0
    return json.dumps(oned.world.data)


class Cloud:
    """The double's data are the database. Its ``line`` is its release, or half; ``birth`` is 1 for
    the site's own, and higher for one that oned has made after a loss."""

    def __init__(self, world, oned, empty):
        self._empty = empty
        self.world = world
        self.oned = oned
        self.births = 0
        self.folders = {}
        self._workers = set()
        self.lose()
        oned.entered = self._entered
        oned.events = []
        oned.calls = []

    @property
    def data(self):
        return self.oned.world.data

    @property
    def exists(self):
        return "birth" in self.data

    def lose(self):
        self.load(self._empty)

    def load(self, dump):
        self.oned.world.data = json.loads(dump)
        self.oned.events = []

    def start(self, node):
        """Return whether oned starts. Without a database or a key it makes one."""
        if not node.line:
            return False
        if not self.exists:
            self.births += 1
            self.data.update(birth=self.births, line=node.line)
            if self.world.shape.shared:
                OnedStage(self.oned).share_disks()
        node.files.setdefault("/var/lib/one/.one/one_key", self.world.new_key())
        node.files.setdefault("/var/lib/one/.one/oneflow_auth", "serveradmin")
        return self.data["line"] == node.line

    def add_hosts(self, names):
        missing = [name for name in names if not self.oned.world.named("host", name)]
        if missing and self.data.get("closed"):
            return ["the zone is disabled"]
        OnedStage(self.oned, *missing)
        return []

    def call(self, method, *arguments):
        """Return whether oned has done it, and its answer."""
        self.settle()
        answer = fromstring(self.oned.call(method, ["oneadmin:correct-horse", *arguments]))
        good, value = (one[0].text for one in answer.findall(".//data/value")[:2])
        return good == "1", value

    def _works(self, name):
        node = self.world.nodes[name]
        return node.on and not node.fault

    def _has_files(self, name, number):
        folder = self.folders.get(number)
        return bool(folder) and (self.world.shape.shared or folder.host == name)

    def settle(self):
        """Let the machines go on, and oned monitor its hosts."""
        if not self.world.serves:
            return
        machines = self.oned.world.live_vms()
        nodes = self.world.nodes
        for one in machines:
            if move := one.get("move"):
                source = move["from"]["HOSTNAME"]
                guest = f"one-{one['id']}"
                is_possible = {
                    "RUNNING": self._works(source) and guest in nodes[source].guests,
                    "UNKNOWN": self.world.shape.shared,
                }.get(move["was"], self.world.shape.shared or not nodes[source].silence)
                is_possible = is_possible and self._works(one["history"][-1]["HOSTNAME"])
                one["fate"]["failing_moves"] = int(not is_possible)
        if self.oned.events or any(one["due"] for one in machines):
            self.oned.tick()
        for host in self.oned.world.pool("host").values():
            host["lost"] = (
                bool(nodes[host["name"]].silence) or host["name"] not in self.world.listed
            )
        for one in machines:
            if (one["state"], one["lcm"]) in (_RUNNING, _UNKNOWN, _OFF) and not one.get("move"):
                node = nodes[one["history"][-1]["HOSTNAME"]]
                if not node.silence:
                    one["state"], one["lcm"] = (
                        _RUNNING if f"one-{one['id']}" in node.guests else _OFF
                    )
                elif one["lcm"]:
                    one["state"], one["lcm"] = _UNKNOWN

    def _entered(self, one):
        """Do what oned's drivers do on the hosts that they reach."""
        if not one["history"]:
            return
        number = one["id"]
        state = lifecycle.state_name(one)
        nodes = self.world.nodes
        guest = f"one-{number}"
        host = one["history"][-1]["HOSTNAME"]
        move = one.get("move")
        if state == "PROLOG" and number in self._workers and self._works(host):
            self.folders[number] = Folder(host, (), ())
        if state in ("POWEROFF", "SUSPENDED", "DONE") and self._works(host):
            nodes[host].guests.discard(guest)
        if state == "DONE" and self._works(host) and self._has_files(host, number):
            del self.folders[number]
        if move or state not in ("RUNNING", "POWEROFF", "SUSPENDED"):
            return
        before = one["history"][-2:][0]["HOSTNAME"]
        has_moved = before != host and lifecycle.LCM_STATES[one["before"][1]] != "BOOT_POWEROFF"
        if has_moved and self._has_files(before, number):
            self.folders[number] = replace(self.folders[number], host=host)
            if state == "RUNNING" and self._works(before):
                nodes[before].guests.discard(guest)
        if state == "RUNNING" and self._works(host) and self._has_files(host, number):
            nodes[host].guests.add(guest)
        self._judge()

    def _judge(self):
        running = [
            int(guest[4:])
            for node in self.world.nodes.values()
            for guest in node.guests
            if guest.startswith("one-")
        ]
        folders = [self.folders[number] for number in set(running) if number in self.folders]
        for what, things_ in {
            "a machine runs twice": running,
            "an address is given twice": [mac for one in folders for mac in one.macs],
            "a disk is given twice": [disk for one in folders for disk in one.disks],
        }.items():
            self.world.broken += [f"{what}: {it}" for it, n in Counter(things_).items() if n > 1]

    def create(self, host):
        """Start a new machine, with the persistent image if oned takes that for free."""
        world = self.oned.world
        if not (known := world.named("host", host)) or things.host_state(known) != 2:
            return None
        if not self._works(host):
            return None
        image = world.get("image", 0)
        disks = () if images.vms_using_image(world, image) or image.get("lock") else (_SOURCE,)
        more = "B2CT_RELAUNCH=YES\nNIC=[NETWORK_ID=0]\n" + "DISK=[IMAGE_ID=0]" * len(disks)
        number = OnedStage(self.oned).add_vm(host, 1, more, moved=_MOVE_S)
        if disks and self.world.shape.shared:  # a local disk would tie it to its host
            at.get(world.get("vm", number)["machine"], "DISK")["TM_MAD"] = "dummy"
        if number in self.folders:
            self.world.broken.append(f"an ID is given twice: {number}")
        mac = at.get(world.get("vm", number)["machine"], "NIC")["MAC"]
        self.folders[number] = Folder(host, (mac,), disks)
        self.world.nodes[host].guests.add(f"one-{number}")
        self._judge()
        return number

    def add_worker(self, number):
        """Note a new machine that gets its files when the scheduler has placed it."""
        if number in self.folders:
            self.world.broken.append(f"an ID is given twice: {number}")
        self._workers.add(number)

    def survey(self, node):
        """Return what the program survey prints."""
        taken = {it: {"macs": one.macs, "disks": one.disks} for it, one in self.folders.items()}
        numbers = [int(one[4:]) for one in node.guests if one.startswith("one-")]
        is_control = node in self.world.control
        return {
            "is_frontend": is_control,
            "guests": {it: taken.get(it, {"macs": [], "disks": []}) for it in numbers},
            "folders": {
                it: one
                for it, one in taken.items()
                if not is_control and self._has_files(node.name, it)
            },
            "files": [_SOURCE],
            **{key: [] for key in ("former", "unreadable", "datastores", "volumes")},
        }

    def reconcile(self, nodes):
        """Run the real comparison on the real tables, and return its findings."""
        with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
            file = Path(folder, "one.db")
            database.save(self.oned, file)
            it = compare.Reconciler(tables := Database(str(file)), nodes)
            parts = (
                it.raise_counters,
                it.hold_addresses,
                it.lock_changed_vms,
                it.report_unknown_vms,
                it.check_images,
            )
            lines = [line for part in parts for line in part()]
            tables.commit()
            database.load(self.oned, file)
        return "\n".join(lines)

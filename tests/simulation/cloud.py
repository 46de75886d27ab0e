"""The oned test double with its database, and the guests and files actually on the hosts."""

from __future__ import annotations

import json
import tempfile
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from xml.etree.ElementTree import fromstring

from b2ct.shared.node.programs.reconcile import compare
from b2ct.shared.node.programs.reconcile.database import Database
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned import database, images, lifecycle, networks, things
from tests.support.doubles.oned.stage import OnedStage

_NETWORK_TEMPLATE = "NAME=lan\nVN_MAD=bridge\nAR=[TYPE=IP4,IP=10.30.0.1,SIZE=50]"
_IMAGE_SOURCE = f"/var/lib/one/datastores/1/{'a' * 32}"
_IMAGE_TEMPLATE = (
    f"NAME=data\nTYPE=DATABLOCK\nSIZE=1\nPERSISTENT=YES\nFORMAT=raw\nSOURCE={_IMAGE_SOURCE}"
)
_RUNNING = (3, 3)
_UNKNOWN = (3, 16)
_POWEROFF = (8, 0)
#: Seconds per migration step, so that other events can happen during a migration.
_MIGRATION_STEP_S = 2.0


@dataclass(frozen=True)
class VmFolder:
    """The host that has a VM's files, and the MAC addresses and persistent images in them."""

    host: str
    macs: tuple[str, ...]
    disks: tuple[str, ...]


def empty_database(oned):
    """Add a network and a persistent image to a new oned double, and return its dump."""
    admin = oned.world.get("user", 0)
    networks.vn_allocate(oned, admin, _NETWORK_TEMPLATE, -1)
    images.image_allocate(oned, admin, _IMAGE_TEMPLATE, 1)
    oned.world.get("image", 0)["ready"] = oned.world.get("vn", 0)["ready"] = 0
    return json.dumps(oned.world.data)


class SimulatedCloud:
    """The simulated OpenNebula; the data of the oned double serve as its database.

    In the data, ``line`` is the schema's release line, or "half" during a migration. ``birth`` is 1
    for the site's original database, and higher for one that oned created after a loss.
    """

    def __init__(self, world, oned, empty_dump):
        self._empty_dump = empty_dump
        self.world = world
        self.oned = oned
        self.databases_created = 0
        self.folders = {}
        self._workers = set()
        self.lose_database()
        oned.entered = self._on_state_change
        oned.events = []
        oned.calls = []

    @property
    def data(self):
        return self.oned.world.data

    @property
    def exists(self):
        """Whether oned has created a database."""
        return "birth" in self.data

    def lose_database(self):
        self.load(self._empty_dump)

    def load(self, dump):
        self.oned.world.data = json.loads(dump)
        self.oned.events = []

    def start(self, node):
        """Try to start oned on a node, and return whether it starts.

        It needs installed packages of the database's release line. Like the real oned, it creates a
        missing database or key.
        """
        if not node.line:
            return False
        if not self.exists:
            self.databases_created += 1
            self.data.update(birth=self.databases_created, line=node.line)
            if self.world.shape.shared:
                OnedStage(self.oned).share_disks()
        node.files.setdefault("/var/lib/one/.one/one_key", self.world.new_key())
        node.files.setdefault("/var/lib/one/.one/oneflow_auth", "serveradmin")
        return self.data["line"] == node.line

    def add_hosts(self, names):
        """Register the hosts that oned lacks, and return a list of error messages."""
        missing = [name for name in names if not self.oned.world.named("host", name)]
        if missing and self.data.get("closed"):
            return ["the zone is disabled"]
        OnedStage(self.oned, *missing)
        return []

    def call(self, method, *arguments):
        """Call oned as oneadmin, and return whether the call succeeded, and its result."""
        self.settle()
        response = fromstring(self.oned.call(method, ["oneadmin:correct-horse", *arguments]))
        succeeded, value = (element[0].text for element in response.findall(".//data/value")[:2])
        return succeeded == "1", value

    def _is_healthy(self, host):
        node = self.world.nodes[host]
        return node.on and not node.fault

    def _has_files(self, host, vm_id):
        """Return whether a host can see a VM's files, on its own disk or on shared storage."""
        folder = self.folders.get(vm_id)
        return bool(folder) and (self.world.shape.shared or folder.host == host)

    def settle(self):
        """Advance pending VM operations, and update host and VM states as monitoring would.

        A migration (``move``) is set to fail if its target is faulty, or if the guest or its disks
        cannot be taken from the source. A running VM on an unreachable host becomes UNKNOWN.
        """
        if not self.world.oned_runs:
            return
        vms = self.oned.world.live_vms()
        nodes = self.world.nodes
        for vm in vms:
            if move := vm.get("move"):
                source = move["from"]["HOSTNAME"]
                guest = f"one-{vm['id']}"
                is_possible = {
                    "RUNNING": self._is_healthy(source) and guest in nodes[source].guests,
                    "UNKNOWN": self.world.shape.shared,
                }.get(move["was"], self.world.shape.shared or not nodes[source].ssh_error)
                is_possible = is_possible and self._is_healthy(vm["history"][-1]["HOSTNAME"])
                vm["fate"]["failing_moves"] = int(not is_possible)
        if self.oned.events or any(vm["due"] for vm in vms):
            self.oned.tick()
        for host in self.oned.world.pool("host").values():
            host["lost"] = (
                bool(nodes[host["name"]].ssh_error) or host["name"] not in self.world.listed
            )
        for vm in vms:
            if (vm["state"], vm["lcm"]) in (_RUNNING, _UNKNOWN, _POWEROFF) and not vm.get("move"):
                node = nodes[vm["history"][-1]["HOSTNAME"]]
                if not node.ssh_error:
                    vm["state"], vm["lcm"] = (
                        _RUNNING if f"one-{vm['id']}" in node.guests else _POWEROFF
                    )
                elif vm["lcm"]:
                    vm["state"], vm["lcm"] = _UNKNOWN

    def _on_state_change(self, vm):
        """Mirror a VM's new state in the guests and files of healthy hosts, as the drivers do."""
        if not vm["history"]:
            return
        vm_id = vm["id"]
        state = lifecycle.state_name(vm)
        nodes = self.world.nodes
        guest = f"one-{vm_id}"
        host = vm["history"][-1]["HOSTNAME"]
        move = vm.get("move")
        if state == "PROLOG" and vm_id in self._workers and self._is_healthy(host):
            self.folders[vm_id] = VmFolder(host, (), ())
        if state in ("POWEROFF", "SUSPENDED", "DONE") and self._is_healthy(host):
            nodes[host].guests.discard(guest)
        if state == "DONE" and self._is_healthy(host) and self._has_files(host, vm_id):
            del self.folders[vm_id]
        if move or state not in ("RUNNING", "POWEROFF", "SUSPENDED"):
            return
        previous_host = vm["history"][-2:][0]["HOSTNAME"]
        has_moved = (
            previous_host != host and lifecycle.LCM_STATES[vm["before"][1]] != "BOOT_POWEROFF"
        )
        if has_moved and self._has_files(previous_host, vm_id):
            self.folders[vm_id] = replace(self.folders[vm_id], host=host)
            if state == "RUNNING" and self._is_healthy(previous_host):
                nodes[previous_host].guests.discard(guest)
        if state == "RUNNING" and self._is_healthy(host) and self._has_files(host, vm_id):
            nodes[host].guests.add(guest)
        self._check_uniqueness()

    def _check_uniqueness(self):
        """Record a violation if a VM runs twice, or running VMs share an address or a disk."""
        running_ids = [
            int(guest[4:])
            for node in self.world.nodes.values()
            for guest in node.guests
            if guest.startswith("one-")
        ]
        folders = [self.folders[vm_id] for vm_id in set(running_ids) if vm_id in self.folders]
        for violation, values in {
            "a machine runs twice": running_ids,
            "an address is given twice": [mac for folder in folders for mac in folder.macs],
            "a disk is given twice": [disk for folder in folders for disk in folder.disks],
        }.items():
            self.world.violations += [
                f"{violation}: {value}" for value, count in Counter(values).items() if count > 1
            ]

    def create_vm(self, host):
        """Start a VM on a host, and return its ID, or None if the host is not usable.

        The VM gets the persistent image if oned considers that image free.
        """
        world = self.oned.world
        if not (host_record := world.named("host", host)) or things.host_state(host_record) != 2:
            return None
        if not self._is_healthy(host):
            return None
        image = world.get("image", 0)
        disks = (
            () if images.vms_using_image(world, image) or image.get("lock") else (_IMAGE_SOURCE,)
        )
        attributes = "B2CT_RELAUNCH=YES\nNIC=[NETWORK_ID=0]\n" + "DISK=[IMAGE_ID=0]" * len(disks)
        vm_id = OnedStage(self.oned).add_vm(host, 1, attributes, moved=_MIGRATION_STEP_S)
        if disks and self.world.shape.shared:  # a local disk would tie the VM to its host
            attrs.get(world.get("vm", vm_id)["machine"], "DISK")["TM_MAD"] = "dummy"
        if vm_id in self.folders:
            self.world.violations.append(f"an ID is given twice: {vm_id}")
        mac = attrs.get(world.get("vm", vm_id)["machine"], "NIC")["MAC"]
        self.folders[vm_id] = VmFolder(host, (mac,), disks)
        self.world.nodes[host].guests.add(f"one-{vm_id}")
        self._check_uniqueness()
        return vm_id

    def add_worker(self, vm_id):
        """Register a new worker VM, which gets its files once the scheduler has placed it."""
        if vm_id in self.folders:
            self.world.violations.append(f"an ID is given twice: {vm_id}")
        self._workers.add(vm_id)

    def survey(self, node):
        """Return the data that the node program ``survey`` would print on this node.

        For each running guest and each VM folder, that is the MAC addresses and persistent images
        that it uses.
        """
        usage_by_vm = {
            vm_id: {"macs": folder.macs, "disks": folder.disks}
            for vm_id, folder in self.folders.items()
        }
        running_ids = [int(guest[4:]) for guest in node.guests if guest.startswith("one-")]
        is_control = node in self.world.control
        return {
            "is_frontend": is_control,
            "guests": {
                vm_id: usage_by_vm.get(vm_id, {"macs": [], "disks": []}) for vm_id in running_ids
            },
            "folders": {
                vm_id: usage
                for vm_id, usage in usage_by_vm.items()
                if not is_control and self._has_files(node.name, vm_id)
            },
            "files": [_IMAGE_SOURCE],
            **{key: [] for key in ("former", "unreadable", "datastores", "volumes")},
        }

    def reconcile(self, nodes):
        """Reconcile a restored database with what the nodes really run, and return the findings.

        ``nodes`` has the output of ``survey`` for each node. The double's data is written to a
        SQLite file for b2ct's real code, and then read back.
        """
        with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
            file = Path(folder, "one.db")
            database.save(self.oned, file)
            reconciler = compare.Reconciler(tables := Database(str(file)), nodes)
            checks = (
                reconciler.raise_counters,
                reconciler.hold_addresses,
                reconciler.lock_changed_vms,
                reconciler.report_unknown_vms,
                reconciler.check_images,
            )
            lines = [line for check in checks for line in check()]
            tables.commit()
            database.load(self.oned, file)
        return "\n".join(lines)

"""Compares a restored OpenNebula database with what the nodes actually have."""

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
    Vm,
)  # fmt: skip
from ..survey import MAC
from .database import MANAGE, USE, Database
from .leases import AddressHolds

#: For each table: how many IDs to skip, for objects that left no trace on the queried nodes; and a
#: regex for the volume names that contain its IDs (drivers fs_lvm, lvm and ceph).
COUNTERS = {
    "vm_pool": (1000, r"(?:lv-one|vm-one|one-sys)-(\d+)-|one-\d+-(\d+)-"),
    "image_pool": (100, r"(?:img-)?one-(\d+)|lv-one-(\d+)$"),
    "datastore_pool": (100, r"vg-one-(\d+)$"),
    # Automatic VLANs and bridges depend on network IDs; accounting depends on user and group IDs.
    "network_pool": (100, ""),
    "user_pool": (100, ""),
    "group_pool": (100, ""),
}
ON_HOST_STATES = {ACTIVE, SUSPENDED, POWEROFF}
STORED_STATES = {STOPPED, UNDEPLOYED}


def join_sorted(items: "Iterable[Any]") -> str:
    """Return IDs or names, sorted and joined with commas."""
    return ", ".join(map(str, sorted(items)))


def image_key(disk: str) -> str:
    """Return the last two parts of a disk's path: its datastore or pool, and image name.

    Full paths cannot be compared, because the datastores may be behind a symlink.
    """
    return "/".join(disk.partition(".snap/")[0].split("/")[-2:])


class Reconciler:
    """Compares a restored database with the nodes. Each public method yields lines for the admin.

    ``nodes`` has the output of the program survey by node name, or None for a node that was not
    queried. In it, ``guests`` are the running VMs, and ``folders`` the VMs that have files there.
    """

    def __init__(self, database: Database, nodes: "dict[str, Any]") -> None:
        self.unqueried = [name for name, node in nodes.items() if node is None]
        nodes = {name: node for name, node in nodes.items() if node is not None}
        self.database = database
        self.nodes = nodes
        self.unmounted = {name for name, node in nodes.items() if node.get("is_unmounted")}
        locations = (node["location"] for node in nodes.values() if "location" in node)
        self.location = next(locations, "/var/lib/one/datastores")
        #: Messages about the objects that could not be compared.
        self.left_out = [
            f"the files of VM {vm_id} on {name} cannot be read; its addresses are not held"
            for name, node in nodes.items()
            for vm_id in node.get("unreadable", ())
        ]
        elements, self.unreadable = database.objects("vm_pool", f"state <> {DONE}")
        elements.update((vm_id, Element("VM")) for vm_id in self.unreadable)
        self.vms = {vm_id: Vm(element) for vm_id, element in elements.items()}
        self.datastores = self._read_objects("datastore", "datastore_pool")
        self.running_on, self.folders_on = self._nodes_by_vm("guests"), self._nodes_by_vm("folders")
        #: By VM ID: the other VM that now has this VM's address.
        self.displaced = {}  # type: dict[int, int]

    def _leave_out(
        self, kind: str, object_id: int, reason: str = "its description cannot be read"
    ) -> None:
        """Record the message that an object could not be compared."""
        self.left_out.append(f"{kind} {object_id} is left out: {reason}")

    def _read_objects(self, kind: str, table: str, where: str = "1 = 1") -> "dict[int, Element]":
        """Return a table's readable objects by ID, and record the unreadable ones."""
        objects, unreadable = self.database.objects(table, where)
        for object_id in unreadable:
            self._leave_out(kind, object_id)
        return objects

    def _nodes_by_vm(self, kind: str) -> "dict[int, set[str]]":
        """Return by VM ID the names of the nodes on which the VM was found.

        ``kind`` is ``guests`` for where it runs, or ``folders`` for where it has files.
        """
        nodes_by_vm = {}  # type: dict[int, set[str]]
        for name, node in self.nodes.items():
            for vm_id in node[kind]:
                nodes_by_vm.setdefault(int(vm_id), set()).add(name)
        return nodes_by_vm

    def _vms_using(self, resource_kind: str) -> "dict[str, set[int]]":
        """Return the IDs of the VMs that use each of the ``macs`` or ``disks`` on the nodes.

        The folders of VMs in the database are ignored, because their files may be outdated.
        """
        vm_ids_by_resource = {}  # type: dict[str, set[int]]
        for node in self.nodes.values():
            unknown_vms = [
                entry for entry in node["folders"].items() if int(entry[0]) not in self.vms
            ]
            for vm_id, resources in (*node["guests"].items(), *unknown_vms):
                for resource in resources[resource_kind]:
                    vm_ids_by_resource.setdefault(resource, set()).add(int(vm_id))
        return vm_ids_by_resource

    def _from_all_nodes(self, kind: str) -> "set[Any]":
        """Return the union of what all nodes report under a key, such as ``volumes``."""
        return {item for node in self.nodes.values() for item in node[kind]}

    def _ids_in_volumes(self, table: str) -> "set[int]":
        """Return the IDs of a table's objects that appear in the names of the nodes' volumes.

        ``COUNTERS`` has the regex for each table, in which only one group matches. Without a regex,
        nothing matches.
        """
        matches = (
            re.match(COUNTERS[table][1] or "(?!)", name) for name in self._from_all_nodes("volumes")
        )
        return {int(max(match.groups(""))) for match in matches if match}

    def raise_counters(self) -> "Iterator[str]":
        """Raise the ID counters, so that new objects start above all IDs that may be in use.

        Each counter also skips a gap, for objects that were created after the dump and left no
        trace on the nodes.
        """
        last_ids = {
            counter[0]: int(counter[1])
            for counter in self.database.query("SELECT * FROM pool_control")
        }
        ids_on_nodes = {
            "vm_pool": {*self.running_on, *self.folders_on, *self._from_all_nodes("former")},
            "datastore_pool": self._from_all_nodes("datastores"),
        }
        for table, (gap, _) in COUNTERS.items():
            used = [
                last_ids.get(table, -1),
                *ids_on_nodes.get(table, ()),
                *self._ids_in_volumes(table),
            ]
            last_ids[table] = max(used) + gap
            row = f"('{table}', {last_ids[table]})"
            self.database.changes.append(f"REPLACE INTO pool_control VALUES {row}")  # noqa: S608
        yield f"new VMs: their IDs begin at {last_ids['vm_pool'] + 1}"

    def hold_addresses(self) -> "Iterator[str]":
        """Put on hold each address that a VM uses but that the dump does not lease to it."""
        vms_by_mac = {
            mac: vm_ids for mac, vm_ids in self._vms_using("macs").items() if MAC.fullmatch(mac)
        }
        unmatched_macs = set(vms_by_mac) - {
            mac.text for vm in self.vms.values() for mac in vm.element.iterfind("TEMPLATE/*/MAC")
        }
        for network_id, text in self.database.texts("network_pool").items():
            try:
                holds = AddressHolds(text, vms_by_mac)
            except (ValueError, ExpatError):
                self._leave_out("network", network_id)
                continue
            if holds.held and not self.database.edit("network_pool", network_id, text, holds.edits):
                self._leave_out("network", network_id, "its description has no room for holds")
                continue
            unmatched_macs -= holds.inside
            self.displaced.update(holds.displaced)
            if holds.held:
                owners = join_sorted(
                    f"{mac} of VM {join_sorted(vms_by_mac[mac])}" for mac in holds.held
                )
                yield (
                    f"network {network_id} holds addresses: {owners};"
                    f" when the VM is gone: onevnet release {network_id} ADDRESS"
                )
        for mac in sorted(unmatched_macs):
            yield (
                f"VM {join_sorted(vms_by_mac[mac])} has the address {mac} of a network or range"
                " that OpenNebula does not know; if that is made again: onevnet hold"
                " NETWORK ADDRESS"
            )

    def lock_changed_vms(self) -> "Iterator[str]":
        """Lock the VMs whose real state differs from the dump, and yield advice for each.

        Also lock a VM whose address another VM now uses, or that has an overdue scheduled terminate
        or revert. VMs without files on any node are only listed, unless a node was not queried or
        lacks its SAN mount.
        """
        is_due_sql = f"type = 'VM' AND time > done AND time < {int(time.time())}"
        endangered_ids = {
            number_of(action, "PARENT_ID")
            for action in self._read_objects(
                "scheduled action", "schedaction_pool", is_due_sql
            ).values()
            if re.search("terminate|revert", action.findtext("ACTION", ""))
        }
        vanished_ids = []
        with_volumes = self._ids_in_volumes("vm_pool")
        for vm_id, vm in sorted(self.vms.items()):
            if text_of(vm.last, "VM_MAD") == "dummy":
                continue
            reason = self._lock_reason(vm_id, vm)
            if vm_id in self.unreadable:
                reason = (
                    "its description cannot be read; make sure that it is where OpenNebula has it"
                )
            is_missing = vm.state in ON_HOST_STATES | STORED_STATES
            is_missing &= vm_id not in self.running_on and vm_id not in self.folders_on
            if is_missing and vm_id in with_volumes:
                yield self._missing_folder_advice(vm_id, vm)
            if not reason and is_missing and self.unmounted:
                reason = (
                    f"{join_sorted(self.unmounted)} has not mounted the SAN; look for its"
                    " files there"
                )
            elif not reason and is_missing and self.unqueried:
                reason = (
                    f"it may have moved to {join_sorted(self.unqueried)}, which was not asked;"
                    " make sure that it does not run there"
                )
            elif not reason and is_missing and vm_id not in with_volumes:
                vanished_ids.append(vm_id)
            elif not reason and vm_id in self.displaced:
                reason = f"VM {self.displaced[vm_id]} has its address; detach that NIC"
            elif not reason and vm_id in endangered_ids:
                reason = "a scheduled terminate or revert is overdue; delete it if it was withdrawn"
            if reason:
                lock_status = self.database.lock("vm_pool", vm_id, USE, "short_body")
                yield f"VM {vm_id} is {lock_status}: {reason}, then: onevm unlock {vm_id}"
        if vanished_ids:
            yield (
                "these VMs have no files on any node, and may have been terminated since:"
                f" {join_sorted(vanished_ids)}; remove each with: onevm recover --delete-db ID"
            )

    def _missing_folder_advice(self, vm_id: int, vm: Vm) -> str:
        """Return advice to re-create the folder of a VM that has only its volumes.

        The VM cannot resume without it, because the drivers move the folder (tm_mad/ceph/mv).
        """
        host = printable(text_of(vm.last, "HOSTNAME"), 255)
        return (
            f"VM {vm_id} has its volumes, but no folder; before you resume it, run as"
            f" oneadmin: mkdir -p {self.location}/{number_of(vm.last, 'DS_ID')}"
            f"/{vm_id} on {'the control node' if vm.state in STORED_STATES else host}"
        )

    def _lock_reason(self, vm_id: int, vm: Vm) -> str:
        """Return why a VM must be locked and what to do first; ``""`` if it needs no lock."""
        state = vm.state
        datastore_id = number_of(vm.last, "DS_ID")
        host = printable(text_of(vm.last, "HOSTNAME"), 255) if state in ON_HOST_STATES else ""
        folder_nodes = self.folders_on.get(vm_id, set())
        datastore = self.datastores.get(datastore_id, Element("DATASTORE"))
        is_shared = datastore.findtext("TEMPLATE/SHARED", "").upper() == "YES"
        is_shared &= not disks_left_behind(vm)
        folder = f"{self.location}/{'*' if datastore_id < 0 else datastore_id}/{vm_id}"
        is_on_host = is_shared and host in folder_nodes | self.unmounted
        elsewhere = self.running_on.get(vm_id, set()) - {host}
        if elsewhere:
            target = host or ("the control node" if state in STORED_STATES else "a safe place")
            move_advice = "" if is_shared else f", and move {folder} to {target}"
            return (
                f"it runs on {join_sorted(elsewhere)}, and OpenNebula has it on"
                f" {host or 'no host'}; there run virsh shutdown one-{vm_id}{move_advice}"
            )
        if host and host not in self.nodes:
            return f"its host {host} was not asked; make sure that it does not run there"
        if state == ACTIVE and vm.lcm not in (RUNNING, UNKNOWN):
            return (
                "it was between two states, or had failed; it needs onevm recover, whose"
                " --recreate and --delete erase its disks"
            )
        if state in STORED_STATES:
            hypervisors = [name for name in folder_nodes if not self.nodes[name]["is_frontend"]]
            if hypervisors and not is_shared:
                return (
                    f"it has run on {join_sorted(hypervisors)} since; move {folder} to the"
                    " control node"
                )
        elif vm_id not in self.running_on and folder_nodes - {host} and not is_on_host:
            return (
                f"it has files on {join_sorted(folder_nodes)}, and OpenNebula has it on"
                f" {host or 'no host'}; move the newest {folder} to {host or 'a safe place'}"
            )
        return "it was waiting, and may have run since; ask its owner" if state == PENDING else ""

    def report_unknown_vms(self) -> "Iterator[str]":
        """Yield a line for each VM that exists on the nodes but not in the dump."""
        vm_ids = {*self.running_on, *self.folders_on, *self._ids_in_volumes("vm_pool")}
        for vm_id in sorted(vm_ids - set(self.vms)):
            where = "has volumes"
            if vm_id in self.running_on:
                where = f"runs on {join_sorted(self.running_on[vm_id])}"
            elif vm_id in self.folders_on:
                where = f"is off, and has files on {join_sorted(self.folders_on[vm_id])}"
            yield (
                f"VM {vm_id} is unknown to OpenNebula: it {where}; leave it,"
                " or make images of its disks and a new VM of those"
            )

    def check_images(self) -> "Iterator[str]":
        """Lock each image that a VM uses although the dump does not record that use.

        Also yield lines for images whose files are missing, and for image files that OpenNebula
        does not know.
        """
        files = self._from_all_nodes("files")
        vms_by_image = {}  # type: dict[str, set[int]]
        for disk, vm_ids in self._vms_using("disks").items():
            vms_by_image.setdefault(image_key(disk), set()).update(vm_ids)
        images = self._read_objects("image", "image_pool")
        missing_ids = []
        sources = set()
        for image_id, image in sorted(images.items()):
            source = image.findtext("SOURCE", "").replace("//", "/")
            sources.add(source)
            recorded_vm_ids = {
                number_of(id_element, ".") for id_element in image.iterfind("VMS/ID")
            }
            unrecorded_vm_ids = (
                vms_by_image.get(image_key(source), set()) - recorded_vm_ids if source else set()
            )
            if unrecorded_vm_ids:
                is_persistent = image.findtext("PERSISTENT") == "1"
                lock_status = self.database.lock(
                    "image_pool", image_id, USE if is_persistent else MANAGE
                )
                yield (
                    f"image {image_id} is {lock_status}: VM {join_sorted(unrecorded_vm_ids)} uses"
                    f" it; when that is gone: oneimage unlock {image_id}"
                )
            datastore = self.datastores.get(number_of(image, "DATASTORE_ID"), Element("DATASTORE"))
            bridges = set(text_of(datastore, "TEMPLATE/BRIDGE_LIST").split())
            was_surveyed = not bridges or any(
                name in self.nodes for name in bridges - self.unmounted
            )
            is_checkable = datastore.findtext("DS_MAD") == "fs" and was_surveyed
            if is_checkable and re.search(r"/[0-9a-f]{32}$", source) and source not in files:
                missing_ids.append(image_id)
        if missing_ids:
            yield f"the files of these images are missing: {join_sorted(missing_ids)}"
        unknown_images = {
            *(files - sources),
            *map(str, self._ids_in_volumes("image_pool") - set(images)),
        }
        if unknown_images:
            yield f"these images are unknown to OpenNebula: {join_sorted(unknown_images)}"

"""The idle program's view of oned: VMs, hosts, and the capacity of hosts and front-end."""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element

from ...client import NO_EXISTS, BadAnswerError, Client, RefusedError
from ...user_text import number_of, text_of
from ...vms import DRAINED, UNDEPLOYED, read_vm, read_vms
from .notes import NOTE, Note, NoteStore
from .vm import IdleVm

#: Values of ``LCM_STATE`` while a VM is being stopped or undeployed, and after that has failed.
UNDEPLOYING_STATES = (5, 10, 29, 30)
UNDEPLOY_FAILURES = (41, 42)


class CloudView:
    """The VMs in oned, and the conditions that keep them from being stopped or started."""

    def __init__(self, oned: Client, notebook: NoteStore, now: int) -> None:
        self.oned = oned
        self.notebook = notebook
        self.now = now
        #: Messages: by ID for each VM that cannot be evaluated, and for each step that has failed.
        self.left_out: dict[int, str] = {}  # novermin
        self.failures: list[str] = []  # novermin
        pool = read_vms(oned, self.left_out.__setitem__)
        self.vms = {vm.vm_id: IdleVm(vm, notebook, now) for vm in pool}
        self.datastores = self._pool_by_id("datastore")
        #: The VMs that this run has undeployed; oned shows that only a moment later.
        self.undeployed_ids: set[int] = set()  # novermin
        self.refresh()

    def _pool_by_id(self, kind: str) -> "dict[int, Element]":
        pool = self.oned.info(f"one.{kind}pool.info")
        return {number_of(element, "ID"): element for element in pool.findall(kind.upper())}

    def refresh(self) -> None:
        """Reload the hosts and the zone's state, and clear the cache of owners.

        A host is usable in the states 1 and 2, in which it is monitored and enabled.
        """
        self.hosts = self._pool_by_id("host")
        self._owners: dict[int, dict[str, str]] = {}  # novermin
        self.usable_host_ids = {
            host_id for host_id, host in self.hosts.items() if number_of(host, "STATE") in (1, 2)
        }
        self.is_zone_disabled = number_of(self._pool_by_id("zone")[0], "STATE") == 1

    @contextlib.contextmanager
    def isolating_errors(self, vm: IdleVm) -> "Iterator[None]":
        """Record an oned error about this VM instead of letting it end the run."""
        try:
            yield
        except BadAnswerError as error:
            self.left_out[vm.vm_id] = f"{vm} is left out: {error.reason}"
        except RefusedError as error:
            self.left_out[vm.vm_id] = f"{vm}: {error.reason}"
            if error.code != NO_EXISTS:
                self.failures.append(self.left_out[vm.vm_id])

    def reload_vm(self, vm_id: int) -> IdleVm:
        """Reload a VM with its full history, and return it."""
        self.vms[vm_id] = IdleVm(read_vm(self.oned, vm_id), self.notebook, self.now)
        return self.vms[vm_id]

    def write_note(self, vm_id: int, note: Note) -> None:
        """Sign a VM's new note, and store it on the front-end and in the VM's attributes.

        The note records the idle program's last step for the VM. One of the two copies is enough:
        oned's refusal is raised only if the local copy failed too.
        """
        vm = self.vms[vm_id]
        has_copy = True
        vm.note = self.notebook.with_next_serial(vm.note, note)
        text = self.notebook.signed(vm_id, vm.note_location, vm.note)
        try:
            self.notebook.save_copy(vm_id, text)
        except OSError as error:
            self.failures.append(f"{vm}: the copy of its note cannot be written: {error}")
            has_copy = False
        with self.isolating_errors(vm) if has_copy else contextlib.ExitStack():
            self.oned.call("one.vm.update", vm_id, f'{NOTE}="{text}"', 1)
            self.reload_vm(vm_id)

    def owner_attribute(self, vm: IdleVm, path: str) -> str:
        """Return a field of the account of a VM's owner; ``""`` if the user was deleted.

        Accounts are read singly: users can make them large, and the user pool cannot be read in
        ranges.
        """
        if vm.owner not in self._owners:
            try:
                user = self.oned.info("one.user.info", vm.owner, False)
            except RefusedError as error:
                if error.code != NO_EXISTS:
                    raise
                user = Element("USER")
            paths = ("NAME", "ENABLED", "TEMPLATE/EMAIL")
            self._owners[vm.owner] = {field: text_of(user, field).strip()[:999] for field in paths}
        return self._owners[vm.owner][path]

    def obstacle(self, vm: IdleVm) -> str:
        """Return why no action on a VM is possible now, or ``""``.

        Locks are respected, because `b2ct restore` uses them.
        """
        if self.is_zone_disabled:
            return "the zone is disabled"
        if vm.locked:
            return "it is locked"
        if vm.state != "undeployed" and number_of(vm.last, "HID") not in self.usable_host_ids:
            return "its host is not in service"
        return ""

    def why_untouchable(self, vm: IdleVm) -> str:
        """Return why a VM must not be undeployed or woken now; ``""`` if it may be.

        b2ct lists the VMs of a host that it drains or shuts down in an attribute of that host.
        Those VMs are left alone.
        """
        if self.owner_attribute(vm, "ENABLED") != "1":
            return "its owner is disabled"
        for host in self.hosts.values():
            for name in (DRAINED, "B2CT_SHUTDOWN"):
                if str(vm.vm_id) in text_of(host, f"TEMPLATE/{name}").split():
                    return f"{text_of(host, 'NAME')} has it in {name}"
        return self.obstacle(vm)

    def transferring_ids(self) -> "set[int]":
        """Return the IDs of the VMs whose files are being transferred to the front-end."""
        return self.undeployed_ids | {
            vm_id for vm_id, vm in self.vms.items() if vm.lcm in UNDEPLOYING_STATES
        }

    def _transfer_folder(self, vm: IdleVm) -> str:
        """Return the front-end folder that an undeploy fills; ``""`` if all disks are shared."""
        datastore = self.datastores.get(number_of(vm.last, "DS_ID"), Element("DATASTORE"))
        shared = text_of(datastore, "TEMPLATE/SHARED").upper() == "YES"
        return "" if shared and not vm.has_local_disks else text_of(datastore, "BASE_PATH")

    def why_no_disk_space(self, vm: IdleVm, free_percent: int) -> str:
        """Return why the front-end lacks space to undeploy this VM, or ``""``.

        ``free_percent`` of the disk must stay free. Other VMs whose files are still to come count
        too: those being undeployed, those whose undeploy has failed, and woken ones that will be
        undeployed again.
        """
        if not self._transfer_folder(vm):
            return ""
        path = Path(self._transfer_folder(vm))
        incoming_ids = self.transferring_ids() | {vm.vm_id}
        disk = shutil.disk_usage(
            str(next(folder for folder in (path, *path.parents) if folder.exists()))
        )
        # An owner can claim any size, so ignore other VMs that are larger than the whole disk.
        needed = sum(
            other.size
            for other in self.vms.values()
            if self._transfer_folder(other)
            and (other.size <= disk.total or other.vm_id == vm.vm_id)
            and (
                other.vm_id in incoming_ids
                or other.lcm in UNDEPLOY_FAILURES
                or (other.holds_wake_slot and other.note.state == UNDEPLOYED)
            )
        )
        shortfall = needed + disk.total * free_percent // 100 - disk.free
        return (
            f"the front-end lacks {shortfall / (1 << 30):.1f} GiB in {path}"
            if shortfall > 0
            else ""
        )

    def why_no_host(self, vm: IdleVm, preemptible_users: "list[str]") -> str:
        """Return why an undeployed VM might find no host if it is resumed, or ``""``.

        A resume cannot be undone, so the VM would stay pending. Capacity that preemptible workers
        use counts as free.

        :param preemptible_users: the users whose VMs are opportunistic workers.
        """
        workers = {
            vm_id: other
            for vm_id, other in self.vms.items()
            if other.owner_name in preemptible_users
        }
        if any(
            other.state == "pending" for vm_id, other in self.vms.items() if vm_id not in workers
        ):
            return "other machines wait for a host"
        for host in (self.hosts[host_id] for host_id in self.usable_host_ids):
            local_workers = (
                workers.get(number_of(id_element, ".")) for id_element in host.findall("VMS/ID")
            )
            preemptible = [worker for worker in local_workers if worker and not worker.locked]
            needs = {
                "CPU": (vm.cpu - sum(worker.cpu for worker in preemptible)) * 100,
                "MEM": (vm.memory - sum(worker.memory for worker in preemptible)) << 10,
            }
            if number_of(host, "CLUSTER_ID") == number_of(vm.last, "CID") and all(
                number_of(host, f"HOST_SHARE/{kind}_USAGE") + need
                <= number_of(host, f"HOST_SHARE/MAX_{kind}")
                for kind, need in needs.items()
            ):
                return ""
        return "no host has room for it"

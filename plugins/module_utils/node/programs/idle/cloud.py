"""What oned knows, and the room that hosts and front-end have."""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element

from ...client import NO_EXISTS, BadAnswerError, Client, RefusedError
from ...user_text import number_of, text_of
from ...vms import DRAINED, UNDEPLOYED, read_machine, read_machines
from .notes import NOTE, Note, Notebook
from .vm import Machine

#: ``LCM_STATE`` while a machine is stopped or undeployed, and after that has failed.
LEAVING = (5, 10, 29, 30)
STUCK = (41, 42)


class Cloud:
    """What oned knows: its machines, and what keeps them from being stopped or started."""

    def __init__(self, oned: Client, notebook: Notebook, now: int) -> None:
        self.oned = oned
        self.notebook = notebook
        self.now = now
        #: A sentence for each machine that cannot be judged, and for each step that has failed.
        self.left_out: dict[int, str] = {}  # novermin
        self.failures: list[str] = []  # novermin
        pool = read_machines(oned, self.left_out.__setitem__)
        self.machines = {one.number: Machine(one, notebook, now) for one in pool}
        self.datastores = self._pool("datastore")
        #: The machines that this run has undeployed; oned shows that a moment later.
        self.leaving: set[int] = set()  # novermin
        self.refresh()

    def _pool(self, kind: str) -> "dict[int, Element]":
        pool = self.oned.info(f"one.{kind}pool.info")
        return {number_of(one, "ID"): one for one in pool.findall(kind.upper())}

    def refresh(self) -> None:
        """Read hosts, users and the zone again."""
        self.hosts = self._pool("host")
        self._owners: dict[int, dict[str, str]] = {}  # novermin
        self.usable = {key for key, one in self.hosts.items() if number_of(one, "STATE") in (1, 2)}
        self.closed = number_of(self._pool("zone")[0], "STATE") == 1

    @contextlib.contextmanager
    def apart(self, machine: Machine) -> "Iterator[None]":
        """Keep the trouble with one machine from ending the run."""
        try:
            yield
        except BadAnswerError as error:
            self.left_out[machine.number] = f"{machine} is left out: {error.reason}"
        except RefusedError as error:
            self.left_out[machine.number] = f"{machine}: {error.reason}"
            if error.code != NO_EXISTS:
                self.failures.append(self.left_out[machine.number])

    def read(self, number: int) -> Machine:
        """Read a machine again, with all of its history."""
        self.machines[number] = Machine(read_machine(self.oned, number), self.notebook, self.now)
        return self.machines[number]

    def write(self, number: int, note: Note) -> None:
        """Replace the note of a machine, and keep its other attributes. One place is enough."""
        machine = self.machines[number]
        kept = True
        machine.note = self.notebook.following(machine.note, note)
        text = self.notebook.signed(number, machine.place, machine.note)
        try:
            self.notebook.keep(number, text)
        except OSError as error:
            self.failures.append(f"{machine}: the copy of its note cannot be written: {error}")
            kept = False
        with self.apart(machine) if kept else contextlib.ExitStack():
            self.oned.call("one.vm.update", number, f'{NOTE}="{text}"', 1)
            self.read(number)

    def of_owner(self, machine: Machine, path: str) -> str:
        """Return a value of a machine's owner; nothing if the user was deleted.

        Users write into their accounts, and the pool of them cannot be read in parts.
        """
        if machine.owner not in self._owners:
            try:
                user = self.oned.info("one.user.info", machine.owner, False)
            except RefusedError as error:
                if error.code != NO_EXISTS:
                    raise
                user = Element("USER")
            paths = ("NAME", "ENABLED", "TEMPLATE/EMAIL")
            self._owners[machine.owner] = {one: text_of(user, one).strip()[:999] for one in paths}
        return self._owners[machine.owner][path]

    def obstacle(self, machine: Machine) -> str:
        """Return why nothing can be done with a machine now. `b2ct restore` uses locks."""
        if self.closed:
            return "the zone is disabled"
        if machine.locked:
            return "it is locked"
        if machine.state != "undeployed" and number_of(machine.last, "HID") not in self.usable:
            return "its host is not in service"
        return ""

    def hold(self, machine: Machine) -> str:
        """Return why a machine must stay as it is."""
        if self.of_owner(machine, "ENABLED") != "1":
            return "its owner is disabled"
        for host in self.hosts.values():
            for name in (DRAINED, "B2CT_SHUTDOWN"):
                if str(machine.number) in text_of(host, f"TEMPLATE/{name}").split():
                    return f"{text_of(host, 'NAME')} has it in {name}"
        return self.obstacle(machine)

    def copies(self) -> "set[int]":
        """Return the machines that are on their way to the front-end."""
        return self.leaving | {key for key, one in self.machines.items() if one.lcm in LEAVING}

    def _folder(self, machine: Machine) -> str:
        store = self.datastores.get(number_of(machine.last, "DS_ID"), Element("DATASTORE"))
        shared = text_of(store, "TEMPLATE/SHARED").upper() == "YES"
        return "" if shared and not machine.has_local_disks else text_of(store, "BASE_PATH")

    def lack_of_disk(self, machine: Machine, free_percent: int) -> str:
        """Return why the front-end cannot take a machine's files, beside those that will come."""
        if not self._folder(machine):
            return ""
        path = Path(self._folder(machine))
        copies = self.copies() | {machine.number}
        disk = shutil.disk_usage(str(next(one for one in (path, *path.parents) if one.exists())))
        # An owner can claim any size; what could never arrive takes no room from others.
        needed = sum(
            one.size
            for one in self.machines.values()
            if self._folder(one)
            and (one.size <= disk.total or one.number == machine.number)
            and (
                one.number in copies
                or one.lcm in STUCK
                or (one.has_claim and one.note.state == UNDEPLOYED)
            )
        )
        lack = needed + disk.total * free_percent // 100 - disk.free
        return f"the front-end lacks {lack / (1 << 30):.1f} GiB in {path}" if lack > 0 else ""

    def lack_of_host(self, machine: Machine, giving_way: "list[str]") -> str:
        """Return why an undeployed machine might stay pending, which cannot be undone.

        :param giving_way: the users whose machines are opportunistic workers.
        """
        workers = {key: it for key, it in self.machines.items() if it.owner_name in giving_way}
        if any(one.state == "pending" for key, one in self.machines.items() if key not in workers):
            return "other machines wait for a host"
        for host in (self.hosts[number] for number in self.usable):
            here = (workers.get(number_of(one, ".")) for one in host.findall("VMS/ID"))
            gone = [one for one in here if one and not one.locked]
            needs = {
                "CPU": (machine.cpu - sum(one.cpu for one in gone)) * 100,
                "MEM": (machine.memory - sum(one.memory for one in gone)) << 10,
            }
            if number_of(host, "CLUSTER_ID") == number_of(machine.last, "CID") and all(
                number_of(host, f"HOST_SHARE/{kind}_USAGE") + need
                <= number_of(host, f"HOST_SHARE/MAX_{kind}")
                for kind, need in needs.items()
            ):
                return ""
        return "no host has room for it"

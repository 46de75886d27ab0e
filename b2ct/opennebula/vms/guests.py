"""What the hypervisors really run. OpenNebula may have lost a guest, or never have known it."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from b2ct.check.report import short_list
from b2ct.node.user_text import number_of, printable
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.placement import DEAD_HOST_HELP
from b2ct.opennebula.vms.state import AT_REST, Cloud, Host, Machine, State, is_moving
from b2ct.remote import liveness
from b2ct.remote.hosts import CommandResult, RemoteHosts

GUESTS: Final = "virsh --connect qemu:///system list --name"


def ask_guests(hosts: RemoteHosts, names: Iterable[str]) -> dict[str, CommandResult]:
    """Ask libvirt on some hosts; an answer has a guest's name in each line."""
    return hosts.run_each(dict.fromkeys(names, GUESTS))


def unmanaged(hosts: RemoteHosts, read: Callable[[], Iterable[Host]]) -> tuple[list[str], ...]:
    """Return lines about lost machines, foreign guests, and hosts whose libvirt does not answer.

    :param read: returns OpenNebula's hosts. It is called twice: machines come and go meanwhile.
    """
    before = {host.name: host.machines for host in read()}
    answers = ask_guests(hosts, [name for name in before if name in hosts.connections])
    lost: list[str] = []
    foreign: list[str] = []
    for host in read():
        # oned lists a foreign guest as the zombie -1.
        zombies = host.element.findtext("TEMPLATE/ZOMBIES", "").split(", ")
        wilds = host.element.findtext("TEMPLATE/WILDS", "").split(", ")
        guests = {*wilds, *(f"one-{vm_id}" for vm_id in zombies if vm_id.isdecimal())}
        if (answer := answers.get(host.name)) and answer.code == 0:
            guests.update(answer.text.splitlines())
        managed_ids = host.machines.union(before.get(host.name, ()))
        guests -= {"", *(f"one-{vm_id}" for vm_id in managed_ids)}
        numbered = {guest for guest in guests if re.fullmatch(r"one-\d+", guest)}
        for lines, guest_names in ((lost, numbered), (foreign, guests - numbered)):
            if guest_names:
                listing = printable(", ".join(sorted(guest_names)), 2000)
                lines.append(f"{host.name} runs {listing}, which OpenNebula does not manage there")
    failed = [
        liveness.not_asked(name, it) for name, it in answers.items() if it.code and not it.error
    ]
    return lost, foreign, failed


@dataclass
class Witnesses:
    """Asks the hypervisors whether machines may be moved without running twice afterwards.

    ``fenced`` are the IDs of hosts that are off. ``found`` are the machines that were last seen
    where they should not run.
    """

    hosts: RemoteHosts
    oned: Oned
    fenced: Collection[int]
    found: set[int] = field(default_factory=set)

    def doubts(
        self, cloud: Cloud, numbers: Collection[int], failed: Collection[int] = ()
    ) -> dict[int, str]:
        """Return why some of these machines must stay. A move of those ``failed`` has failed."""
        known = [cloud.machines[vm_id] for vm_id in numbers]
        machines = [vm for vm in known if not is_moving(vm, cloud.hosts.values())]
        if not machines:
            return {}
        asked = {
            host.name: host
            for host in cloud.hosts.values()
            if host.name in self.hosts.connections and host.number not in self.fenced
        }
        answers = ask_guests(self.hosts, asked)
        guests = {name: set(it.text.split()) for name, it in answers.items() if it.code == 0}
        unasked = {name: it for name, it in answers.items() if name not in guests}
        doubts = {}
        for one in machines:
            source = cloud.hosts[one.host].name
            home = "" if one.state in AT_REST else source
            guest = f"one-{one.number}"
            self.found.discard(one.number)
            if places := [name for name, own in guests.items() if guest in own and name != home]:
                self.found.add(one.number)
                doubts[one.number] = (
                    f"{short_list(places)} runs it, unknown to OpenNebula; before it is moved"
                    f" or resumed, end that guest there: virsh shutdown {guest}"
                )
            elif one.state in AT_REST and source in unasked and not one.moves_without_host:
                cause = liveness.not_asked(source, unasked[source])
                doubts[one.number] = f"its move needs its host: {cause}; {DEAD_HOST_HELP}"
            elif one.state is not State.RUNNING or one.number in failed:
                others = {name: it for name, it in unasked.items() if name != home}
                if why := self._may_run(one, asked, others):
                    doubts[one.number] = f"it may run elsewhere: {why}"
        return doubts

    def _may_run(
        self, machine: Machine, hosts: Mapping[str, Host], unasked: Mapping[str, CommandResult]
    ) -> str:
        """Name a host that cannot be asked. A dead one must not hold back what it has never had."""
        for name, answer in unasked.items():
            if liveness.life_of(answer) is liveness.Life.ALIVE or hosts[name].state == "on":
                return liveness.not_asked(name, answer)
            records = self.oned.info("one.vm.info", machine.number, False).iter("HISTORY")
            had = any(number_of(one, "HID") == hosts[name].number for one in records)
            if not had:
                continue
            liveness_state, _ = liveness.ask(self.hosts, [name])[name]
            if liveness_state is not liveness.Life.FENCED:
                remedy = f"if {name} is off, move it with onevm migrate"
                if machine.state is State.UNKNOWN:  # that would move it without its folder
                    remedy = DEAD_HOST_HELP
                return f"{liveness.not_asked(name, answer)}; {remedy}"
        return ""

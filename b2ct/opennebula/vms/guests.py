"""Compare libvirt's guests with OpenNebula's VMs, to find zombie, wild and duplicate guests."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from b2ct.check.report import short_list
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.placement import DEAD_HOST_HELP
from b2ct.opennebula.vms.state import AT_REST, CloudSnapshot, Host, PlacedVm, VmState, is_moving
from b2ct.remote import liveness
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.shared.node.user_text import number_of, printable

LIST_GUESTS: Final = "virsh --connect qemu:///system list --name"


def list_guests(hosts: RemoteHosts, names: Iterable[str]) -> dict[str, CommandResult]:
    """Run ``virsh list`` on the named hosts; each output has one guest name per line."""
    return hosts.run_each(dict.fromkeys(names, LIST_GUESTS))


def _last_monitored_unmanaged_guests(host: Host) -> set[str]:
    """Return the names of a host's zombies and wild guests, as oned last saw them.

    These lists can be minutes old, and then name VMs that were deleted meanwhile.
    """
    # oned lists a wild guest as a zombie with the ID -1.
    zombies = host.element.findtext("TEMPLATE/ZOMBIES", "").split(", ")
    wilds = host.element.findtext("TEMPLATE/WILDS", "").split(", ")
    return {*wilds, *(f"one-{vm_id}" for vm_id in zombies if vm_id.isdecimal())}


def unmanaged_guests(
    hosts: RemoteHosts, read_hosts: Callable[[], Iterable[Host]]
) -> tuple[list[str], ...]:
    """Return three lists of messages: zombie VMs, wild guests, and hosts where virsh failed.

    Both zombies and wild guests run on a host where OpenNebula does not manage them. A zombie has
    an OpenNebula name, ``one-ID``, and a wild guest has any other.

    :param read_hosts: returns OpenNebula's hosts. It is called before and after libvirt is queried,
    because VMs come and go meanwhile.
    """
    vm_ids_before = {host.name: host.vm_ids for host in read_hosts()}
    results = list_guests(hosts, [name for name in vm_ids_before if name in hosts.connections])
    zombie_lines: list[str] = []
    wild_lines: list[str] = []
    for host in read_hosts():
        if (result := results.get(host.name)) and result.code == 0:
            guests = set(result.text.splitlines())
        else:
            guests = _last_monitored_unmanaged_guests(host)
        managed_ids = host.vm_ids.union(vm_ids_before.get(host.name, ()))
        guests -= {"", *(f"one-{vm_id}" for vm_id in managed_ids)}
        opennebula_guests = {guest for guest in guests if re.fullmatch(r"one-\d+", guest)}
        for lines, guest_names in (
            (zombie_lines, opennebula_guests),
            (wild_lines, guests - opennebula_guests),
        ):
            if guest_names:
                listing = printable(", ".join(sorted(guest_names)), 2000)
                lines.append(f"{host.name} runs {listing}, which OpenNebula does not manage there")
    failure_lines = [
        liveness.query_failure_message(name, result)
        for name, result in results.items()
        if result.code and not result.error
    ]
    return zombie_lines, wild_lines, failure_lines


@dataclass
class DuplicateVmCheck:
    """Asks the hypervisors whether VMs can be moved without running twice afterwards.

    ``fenced`` has the IDs of the hosts that are off. ``misplaced_ids`` has the IDs of the VMs that
    were last seen on a host where they should not run.
    """

    hosts: RemoteHosts
    oned: Oned
    fenced: Collection[int]
    misplaced_ids: set[int] = field(default_factory=set)

    def duplicate_risks(
        self, cloud: CloudSnapshot, vm_ids: Collection[int], failed_ids: Collection[int] = ()
    ) -> dict[int, str]:
        """Ask the hypervisors about these VMs, and return by VM ID why any is unsafe to move.

        A VM is unsafe if it runs on an unexpected host, or if its move needs a host that does not
        answer. If it is not running, or is among the ``failed_ids`` whose earlier move has failed,
        it is also unsafe if it may run on a host that does not answer. VMs that are moving now are
        skipped.
        """
        requested_vms = [cloud.vms[vm_id] for vm_id in vm_ids]
        settled_vms = [vm for vm in requested_vms if not is_moving(vm, cloud.hosts.values())]
        if not settled_vms:
            return {}
        queried_hosts = {
            host.name: host
            for host in cloud.hosts.values()
            if host.name in self.hosts.connections and host.number not in self.fenced
        }
        results = list_guests(self.hosts, queried_hosts)
        guests_by_host = {
            name: set(result.text.split()) for name, result in results.items() if result.code == 0
        }
        failed_queries = {
            name: result for name, result in results.items() if name not in guests_by_host
        }
        risks = {}
        for vm in settled_vms:
            source = cloud.hosts[vm.host].name
            expected_host = "" if vm.state in AT_REST else source
            guest = f"one-{vm.number}"
            self.misplaced_ids.discard(vm.number)
            if unexpected_hosts := [
                name
                for name, host_guests in guests_by_host.items()
                if guest in host_guests and name != expected_host
            ]:
                self.misplaced_ids.add(vm.number)
                risks[vm.number] = (
                    f"{short_list(unexpected_hosts)} runs it, unknown to OpenNebula; before it is"
                    f" moved or resumed, end that guest there: virsh shutdown {guest}"
                )
            elif vm.state in AT_REST and source in failed_queries and not vm.moves_without_host:
                cause = liveness.query_failure_message(source, failed_queries[source])
                risks[vm.number] = f"its move needs its host: {cause}; {DEAD_HOST_HELP}"
            elif vm.state is not VmState.RUNNING or vm.number in failed_ids:
                other_failures = {
                    name: result for name, result in failed_queries.items() if name != expected_host
                }
                if reason := self._why_may_run_elsewhere(vm, queried_hosts, other_failures):
                    risks[vm.number] = f"it may run elsewhere: {reason}"
        return risks

    def _why_may_run_elsewhere(
        self, vm: PlacedVm, hosts: Mapping[str, Host], failed_queries: Mapping[str, CommandResult]
    ) -> str:
        """Return a message if the VM may run on a host where ``virsh list`` failed, else "".

        That is so for any such host that is evidently up, or that OpenNebula sees as on. A host
        that seems dead counts only if it once had the VM, and no fence device confirms that it is
        off.
        """
        for name, result in failed_queries.items():
            if liveness.liveness_of(result) is liveness.Liveness.ALIVE or hosts[name].state == "on":
                return liveness.query_failure_message(name, result)
            records = self.oned.info("one.vm.info", vm.number, False).iter("HISTORY")
            has_hosted_vm = any(
                number_of(record, "HID") == hosts[name].number for record in records
            )
            if not has_hosted_vm:
                continue
            liveness_state, _ = liveness.check_liveness(self.hosts, [name])[name]
            if liveness_state is not liveness.Liveness.FENCED:
                remedy = f"if {name} is off, move it with onevm migrate"
                # onevm migrate would leave the VM's directory behind
                if vm.state is VmState.UNKNOWN:
                    remedy = DEAD_HOST_HELP
                return f"{liveness.query_failure_message(name, result)}; {remedy}"
        return ""

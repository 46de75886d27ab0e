"""Handle the VMs that must stay on a hypervisor while it restarts, as no host can take them.

The running ones are recorded on the host as in a site shutdown, so a startup also starts them.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from b2ct.maintain.switching.power import PowerControl
from b2ct.maintain.switching.power_vms import ShutdownPolicy, VmShutdown, start_noted_vms
from b2ct.maintain.switching.volumes import activate_volumes
from b2ct.opennebula.vms.drain import evacuation_goal
from b2ct.opennebula.vms.placement import Consents, plan_migrations
from b2ct.opennebula.vms.state import AT_REST, CloudSnapshot, PlacedVm, VmState, read_hosts


@dataclass(frozen=True)
class StayingVms:
    """The VMs that stay on the host ``name`` during its update, as no other host can take them."""

    name: str
    vms: Collection[PlacedVm] = ()

    @classmethod
    def on_host(cls, name: str, cloud: CloudSnapshot, consents: Consents) -> StayingVms:
        """Find the VMs that cannot leave a host, and are off or may be restarted.

        Running workers (disposable batch VMs) are excluded: they are terminated once off, which
        needs a separate consent.
        """
        stuck_ids = plan_migrations(cloud, evacuation_goal([name], cloud), consents).stuck
        stuck_vms = [cloud.vms[vm_id] for vm_id in stuck_ids]
        staying_vms = [
            vm
            for vm in stuck_vms
            if vm.state in AT_REST or (consents.interrupt and can_restart(vm))
        ]
        return cls(name, staying_vms)

    @property
    def running(self) -> set[int]:
        """The IDs of the running VMs, which must be shut down."""
        return {vm.number for vm in self.vms if vm.state is VmState.RUNNING}

    @property
    def plan_lines(self) -> list[str]:
        """A line for each VM, for the plan that the admin sees."""
        return [
            f"{vm}: has no other host, and "
            + ("is shut down and started again" if vm.number in self.running else "stays off")
            for vm in self.vms
        ]

    def allows(self, vm: PlacedVm) -> bool:
        """Return whether a VM may stay on the host."""
        return vm.state in AT_REST or vm.number in self.running

    def shut_down(self, power: PowerControl) -> list[str]:
        """Shut the VMs down by power button, never by force; return those still running."""
        with power.running.oned() as oned:
            vm_shutdown = VmShutdown(
                oned, power.press_power_buttons, ShutdownPolicy(power.limit_s, ())
            )
            return vm_shutdown.stop_on_host(self.name, self.running)

    def start(self, power: PowerControl) -> list[str]:
        """Start the host's VMs that this or an earlier run shut down; return the problems."""
        volume_problems = activate_volumes(power.running, [self.name])
        with power.running.oned() as oned:
            other_hosts = [
                host.name for host in read_hosts(oned).values() if host.name != self.name
            ]
            return volume_problems + start_noted_vms(oned, other_hosts, power.limit_s, [self.name])


def can_restart(vm: PlacedVm) -> bool:
    """Return whether --interrupt may restart a VM: it runs, is unlocked, and is no worker."""
    return vm.state is VmState.RUNNING and not (vm.locked or vm.is_worker)

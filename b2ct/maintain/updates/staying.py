"""Machines that no other host can take stay on a hypervisor while it restarts.

Those that run are noted on the host as in a shutdown, so a startup starts them, too.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from b2ct.maintain.switching.power import Power
from b2ct.maintain.switching.power_vms import Closer, Patience, start_machines
from b2ct.maintain.switching.volumes import activate_volumes
from b2ct.opennebula.vms.drain import away_from
from b2ct.opennebula.vms.placement import Consents, plan
from b2ct.opennebula.vms.state import AT_REST, Cloud, Machine, State, read_hosts


@dataclass(frozen=True)
class Staying:
    """The ``machines`` that the plan leaves on a host."""

    name: str
    machines: Collection[Machine] = ()

    @classmethod
    def on(cls, name: str, cloud: Cloud, consents: Consents) -> Staying:
        """Find them. A worker would be terminated when it is off, which needs another consent."""
        stuck_ids = plan(cloud, away_from([name], cloud), consents).stuck
        stuck_vms = [cloud.machines[vm_id] for vm_id in stuck_ids]
        staying_vms = [
            vm
            for vm in stuck_vms
            if vm.state in AT_REST or (consents.interrupt and can_restart(vm))
        ]
        return cls(name, staying_vms)

    @property
    def running(self) -> set[int]:
        """Those that are to be shut down."""
        return {one.number for one in self.machines if one.state is State.RUNNING}

    @property
    def lines(self) -> list[str]:
        """What the plan says about them."""
        return [
            f"{one}: has no other host, and "
            + ("is shut down and started again" if one.number in self.running else "stays off")
            for one in self.machines
        ]

    def allows(self, machine: Machine) -> bool:
        """Whether a machine may stay."""
        return machine.state in AT_REST or machine.number in self.running

    def shut_down(self, power: Power) -> list[str]:
        """Press the power buttons. No guest is forced."""
        with power.running.oned() as oned:
            closer = Closer(oned, power.press, Patience(power.limit_s, ()))
            return closer.only(self.name, self.running)

    def start(self, power: Power) -> list[str]:
        """Start what any run has shut down."""
        inactive = activate_volumes(power.running, [self.name])
        with power.running.oned() as oned:
            others = [one.name for one in read_hosts(oned).values() if one.name != self.name]
            return inactive + start_machines(oned, others, power.limit_s, [self.name])


def can_restart(machine: Machine) -> bool:
    """Whether a consent to interrupt machines reaches this one."""
    return machine.state is State.RUNNING and not (machine.locked or machine.is_worker)

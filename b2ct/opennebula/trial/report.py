"""The report on a test VM: the duration of each step, and what went wrong."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

from b2ct.text.console import aligned, human_time

#: The width of the longest bar, in columns.
_MAX_BAR_WIDTH: Final = 30


@dataclass(frozen=True)
class Step:
    """A step of the VM's startup, and how long it took."""

    title: str
    seconds: float


@dataclass(frozen=True)
class VmReport:
    """The result of a test VM. ``problem`` says which step failed, ``hint`` where to look.

    ``client`` is the node from which ssh was tried. ``leftovers`` are the IDs of VMs from killed
    runs that were removed. ``closed_port`` is the port that the security groups were seen to drop;
    ``filtering`` says so, or why that was not tested. ``output`` is the output of the caller's
    script.
    """

    template: str
    number: int
    host: str
    address: str
    client: str
    steps: tuple[Step, ...]
    problem: str = ""
    hint: str = ""
    log: str = ""
    kept: bool = False
    leftovers: tuple[int, ...] = ()
    closed_port: int = 0
    filtering: str = ""
    output: str = ""
    #: The security groups dropped the closed port only after a wait.
    was_open_at_first: bool = False

    @property
    def good(self) -> bool:
        """Whether ssh accepted the key, and no port is open that should be closed."""
        return not self.problem

    @property
    def seconds(self) -> float:
        """How long all steps took."""
        return round(sum(step.seconds for step in self.steps), 2)

    def as_json(self) -> dict[str, Any]:
        """Return the report for ``--json``, without the script's output."""
        fields = asdict(self)
        del fields["output"], fields["was_open_at_first"]
        return fields | {"good": self.good, "seconds": self.seconds}

    def as_text(self) -> str:
        """Return the steps with their times, and the problem."""
        host_suffix = f" on {self.host}" if self.host else ""
        lines = [f"VM {self.number} from the template {self.template}{host_suffix}:"]
        lines += [f"  {line}" for line in step_lines(self.steps)]
        if self.good:
            lines.append(f"Reachable over ssh at {self.address} after {human_time(self.seconds)}.")
            if self.filtering:
                lines.append(f"Security groups: {self.filtering}.")
        else:
            lines.append(f"FAILED: {self.explanation}")
        if self.kept:
            remove_command = f"sudo -u oneadmin onevm terminate --hard {self.number}"
            lines.append(f"It was kept. To remove it, run on the control node: {remove_command}")
        lines += [f"Removed VM {vm_id}, which a killed run had left." for vm_id in self.leftovers]
        return "\n".join(lines) + "\n"

    @property
    def explanation(self) -> str:
        """The problem, the hint, and the end of the VM's log."""
        log = [f"  | {line}" for line in self.log.splitlines()]
        return "\n".join([self.problem, self.hint, *log])


def step_lines(steps: Sequence[Step]) -> list[str]:
    """Return a line for each step: its title, its time, and a bar."""
    if not steps:
        return []
    longest_s = max(step.seconds for step in steps) or 1
    rows = []
    for step in steps:
        bar = "#" * round(_MAX_BAR_WIDTH * step.seconds / longest_s)
        rows.append((step.title, f"{step.seconds:6.1f} s", bar))
    return aligned(rows)

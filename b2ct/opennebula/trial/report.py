"""The result of starting a test machine: its steps with their times, and what went wrong."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

from b2ct.text.console import aligned, human_time

#: The most columns of a bar.
_BAR: Final = 30


@dataclass(frozen=True)
class Step:
    """A step of the machine's start, and how long it took."""

    title: str
    seconds: float


@dataclass(frozen=True)
class MachineReport:
    """The result. ``problem`` says which step failed, ``hint`` what to look at.

    ``client`` is the node from which ssh was tried; ``leftovers`` are machines of killed runs that
    were removed. ``closed_port`` is the port that the security groups were seen to drop;
    ``filtering`` says so, or why it was not seen. ``output`` is that of the caller's script.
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

    @property
    def good(self) -> bool:
        """Whether ssh accepted the key, and no port is open that should be closed."""
        return not self.problem

    @property
    def seconds(self) -> float:
        """How long all steps took."""
        return round(sum(step.seconds for step in self.steps), 2)

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        fields = {key: value for key, value in asdict(self).items() if key != "output"}
        return fields | {"good": self.good, "seconds": self.seconds}

    def as_text(self) -> str:
        """Return the steps with their times, and the problem."""
        where = f" on {self.host}" if self.host else ""
        lines = [f"VM {self.number} from the template {self.template}{where}:"]
        lines += [f"  {line}" for line in step_lines(self.steps)]
        if self.good:
            lines.append(f"Reachable over ssh at {self.address} after {human_time(self.seconds)}.")
            if self.filtering:
                lines.append(f"Security groups: {self.filtering}.")
        else:
            lines.append(f"FAILED: {self.explanation}")
        if self.kept:
            remove = f"sudo -u oneadmin onevm terminate --hard {self.number}"
            lines.append(f"It was kept. To remove it, run on the control node: {remove}")
        lines += [f"Removed VM {one}, which a killed run had left." for one in self.leftovers]
        return "\n".join(lines) + "\n"

    @property
    def explanation(self) -> str:
        """The problem, what to look at, and the end of the machine's log."""
        log = [f"  | {line}" for line in self.log.splitlines()]
        return "\n".join([self.problem, self.hint, *log])


def step_lines(steps: Sequence[Step]) -> list[str]:
    """Return a line for each step: its title, its time, and a bar."""
    if not steps:
        return []
    longest_s = max(step.seconds for step in steps) or 1
    rows = []
    for step in steps:
        bar = "#" * round(_BAR * step.seconds / longest_s)
        rows.append((step.title, f"{step.seconds:6.1f} s", bar))
    return aligned(rows)

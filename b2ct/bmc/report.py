"""What `b2ct install` shows: its plan, its progress and its result."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from b2ct.bmc.admit import Target
from b2ct.bmc.run import Installation
from b2ct.text.console import human_size, human_time, say, table

#: A long step is printed again after this time.
_REPEAT_INTERVAL_S: Final = 30.0
_STATE_DESCRIPTIONS: Final = {
    "off": "is off",
    "idle": "runs no VMs, and is shut down",
    "unknown": "does not answer, and loses power",
}


class ProgressView:
    """Prints a line to standard error when a node begins a step, and periodically during it."""

    def __init__(self, *, as_json: bool) -> None:
        self._as_json = as_json
        self._started_at = time.monotonic()
        self._last_printed: dict[str, tuple[str, float]] = {}

    def __call__(self, installations: Sequence[Installation]) -> None:
        """Print each node's step if it has changed, or was last printed a while ago.

        An installation that has ended (it has a ``result``) is not printed again.
        """
        elapsed = time.monotonic() - self._started_at
        for installation in installations:
            name = installation.target.node.name
            step = installation.step
            bytes_read = installation.offer.sent
            last_step, printed_at = self._last_printed.get(name, ("waiting", elapsed))
            if step == last_step and (
                installation.result or elapsed - printed_at < _REPEAT_INTERVAL_S
            ):
                continue
            self._last_printed[name] = step, elapsed
            if self._as_json:
                say(json.dumps({"event": "step", "node": name, "step": step, "read": bytes_read}))
            else:
                shows_amount = bytes_read and not installation.result
                amount = f", {human_size(bytes_read)} read" if shows_amount else ""
                say(f"{human_time(elapsed):>7}  {name}: {step}{amount}")


def _target_fields(target: Target) -> dict[str, Any]:
    """Return the JSON fields that describe a node to install.

    ``board`` is the BMC's URL, ``found`` is the node's state before the installation, and ``erase``
    has the erase setting of each volume group's disk.
    """
    node = target.node
    return {
        "node": node.name,
        "board": target.url,
        "release": node.release.id.value,
        "found": target.state,
        "erase": {group.name: group.disk.erase.value for group in node.groups if group.disk},
    }


@dataclass(frozen=True)
class InstallPlan:
    """The result of a dry run."""

    targets: Sequence[Target]

    def as_json(self) -> dict[str, Any]:
        """Return the plan as JSON data."""
        return {"dry_run": True, "nodes": [_target_fields(target) for target in self.targets]}

    def as_text(self) -> str:
        """Return the plan as a table of the nodes that would be installed."""
        rows = []
        for fields in map(_target_fields, self.targets):
            erase_modes = ", ".join(dict.fromkeys(fields["erase"].values()))
            state = _STATE_DESCRIPTIONS[fields["found"]]
            rows.append((fields["node"], fields["board"], fields["release"], erase_modes, state))
        node_table = table(("node", "board", "release", "erase", "server"), rows)
        return f"These nodes would be installed; nothing was changed.\n{node_table}\n"


@dataclass(frozen=True)
class InstallOutcome:
    """The results of all installations of a run."""

    runs: Sequence[Installation]

    @property
    def good(self) -> bool:
        """Whether all nodes are installed, and nothing is left to clean up on their BMCs."""
        return all(
            installation.result == "installed" and not installation.cleanup_errors
            for installation in self.runs
        )

    @property
    def interrupted(self) -> bool:
        """Whether Ctrl-C has ended an installation."""
        return any(installation.result == "interrupted" for installation in self.runs)

    def as_json(self) -> dict[str, Any]:
        """Return each node's result as JSON data."""
        nodes = [
            _target_fields(installation.target)
            | {
                "result": installation.result,
                "reason": installation.reason,
                "power_switched": installation.power_switched,
                "left_on_board": installation.cleanup_errors,
                "host_key": installation.host_key,
                "seconds": round(installation.seconds),
            }
            for installation in self.runs
        ]
        return {"dry_run": False, "nodes": nodes}

    def as_text(self) -> str:
        """Return each node's result as text, with the steps that are left to the admin."""
        lines = []
        for installation in self.runs:
            name = installation.target.node.name
            if installation.result == "installed":
                lines.append(
                    f"{name}: installed in {human_time(installation.seconds)}, host key"
                    f" {installation.host_key}"
                )
            else:
                reason = f": {installation.reason}" if installation.reason else ""
                lines.append(f"{name}: {installation.result}{reason}")
                lines.append(
                    "  its power was switched: it may be off, or partly installed"
                    if installation.power_switched
                    else "  the server was not touched"
                )
            lines += [
                f"  do it on the BMC yourself: {leftover}"
                for leftover in installation.cleanup_errors
            ]
        return "".join(f"{line}\n" for line in lines)

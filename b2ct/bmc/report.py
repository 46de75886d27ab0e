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

#: A step that lasts is shown again after this time.
_AGAIN_S: Final = 30.0
_FOUND: Final = {
    "off": "is off",
    "idle": "runs no VMs, and is shut down",
    "unknown": "does not answer, and loses power",
}


class ProgressView:
    """Prints a line to standard error when a node begins a step, and now and then within it."""

    def __init__(self, *, as_json: bool) -> None:
        self._json = as_json
        self._begun = time.monotonic()
        self._shown: dict[str, tuple[str, float]] = {}

    def __call__(self, runs: Sequence[Installation]) -> None:
        """Print what is new."""
        now = time.monotonic() - self._begun
        for one in runs:
            name = one.target.node.name
            step = one.step
            read = one.offer.sent
            former, when = self._shown.get(name, ("waiting", now))
            if step == former and (one.result or now - when < _AGAIN_S):
                continue
            self._shown[name] = step, now
            if self._json:
                say(json.dumps({"event": "step", "node": name, "step": step, "read": read}))
            else:
                amount = f", {human_size(read)} read" if read and not one.result else ""
                say(f"{human_time(now):>7}  {name}: {step}{amount}")


def _facts(target: Target) -> dict[str, Any]:
    node = target.node
    return {
        "node": node.name,
        "board": target.url,
        "release": node.release.id.value,
        "found": target.found,
        "erase": {group.name: group.disk.erase.value for group in node.groups if group.disk},
    }


@dataclass(frozen=True)
class Plan:
    """The result of a dry run."""

    targets: Sequence[Target]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {"dry_run": True, "nodes": [_facts(target) for target in self.targets]}

    def as_text(self) -> str:
        """Return it for the admin."""
        rows = []
        for fields in map(_facts, self.targets):
            erase_modes = ", ".join(dict.fromkeys(fields["erase"].values()))
            state = _FOUND[fields["found"]]
            rows.append((fields["node"], fields["board"], fields["release"], erase_modes, state))
        node_table = table(("node", "board", "release", "erase", "server"), rows)
        return f"These nodes would be installed; nothing was changed.\n{node_table}\n"


@dataclass(frozen=True)
class Outcome:
    """The result of a run."""

    runs: Sequence[Installation]

    @property
    def good(self) -> bool:
        """Whether all nodes are installed, and their boards are as they were."""
        return all(one.result == "installed" and not one.left for one in self.runs)

    @property
    def interrupted(self) -> bool:
        """Whether Ctrl-C has ended an installation."""
        return any(one.result == "interrupted" for one in self.runs)

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        nodes = [
            _facts(one.target)
            | {
                "result": one.result,
                "reason": one.reason,
                "power_switched": one.touched,
                "left_on_board": one.left,
                "host_key": one.host_key,
                "seconds": round(one.seconds),
            }
            for one in self.runs
        ]
        return {"dry_run": False, "nodes": nodes}

    def as_text(self) -> str:
        """Return it for the admin."""
        lines = []
        for one in self.runs:
            name = one.target.node.name
            address = one.target.connection.address
            if one.result == "installed":
                lines += [
                    f"{name}: installed in {human_time(one.seconds)}, host key {one.host_key}",
                    f"  accept it: ssh-keygen -R {address}; ssh {address} hostname",
                ]
            else:
                lines.append(f"{name}: {one.result}" + (f": {one.reason}" if one.reason else ""))
                lines.append(
                    "  its power was switched: it may be off, or partly installed"
                    if one.touched
                    else "  the server was not touched"
                )
            lines += [f"  do it on the BMC yourself: {what}" for what in one.left]
        return "".join(f"{line}\n" for line in lines)

"""Runs the steps of a module, or only reports them in check mode."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from .san import CommandRunner

if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule


@dataclass(frozen=True)
class Step:
    """One command, and a description of what it does."""

    description: str
    argv: tuple[str, ...]


class StepRunner:
    """Runs a module's steps, and records their descriptions for its result."""

    def __init__(self, module: AnsibleModule, run: CommandRunner) -> None:
        self.module = module
        self.run = run
        self.completed: list[str] = []

    def run_steps(self, steps: Iterable[Step]) -> None:
        """Run steps in order, or only record them in check mode. A failure fails the module."""
        for step in steps:
            self.completed.append(step.description)
            if self.module.check_mode:
                continue
            rc, out, err = self.run(*step.argv)
            if rc != 0:
                self.module.fail_json(
                    msg=(
                        f"cannot {step.description}: {(err or out).strip()} ({' '.join(step.argv)})"
                    ),
                    steps=self.completed,
                )

    def result(self) -> dict[str, Any]:
        """Return the module's result."""
        text = "".join(f"{description}\n" for description in self.completed)
        return {
            "changed": bool(self.completed),
            "steps": self.completed,
            "diff": {"before": "", "after": text},
        }

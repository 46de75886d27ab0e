"""Commands on an installed machine, as its admin."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

from tests.boot.qemu import Machine, MachineError


class Ssh:
    """Commands on the installed machine, as the admin with the test's own key."""

    def __init__(self, key: Path, port: int, user: str = "ada") -> None:
        self._user = user
        self._argv = ["ssh", "-i", str(key), "-p", str(port), "-o", "BatchMode=yes"]
        for option in (
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            "LogLevel=ERROR",
            "ConnectTimeout=30",
            "IdentitiesOnly=yes",
        ):
            self._argv += ["-o", option]

    def run(self, command: str, *options: str, given: str = "", check: bool = True) -> str:
        """Run ``command``, which reads ``given``, and return what it prints.

        Without ``check`` its exit code comes first.
        """
        argv = [*self._argv, *options, f"{self._user}@127.0.0.1", command]
        done = subprocess.run(
            argv, input=given, capture_output=True, text=True, timeout=900, check=False
        )
        if check and done.returncode != 0:
            raise MachineError(f"{command}: status {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout.strip() if check else f"{done.returncode} {done.stdout}{done.stderr}"

    def wait(self, machine: Machine, limit_s: float) -> None:
        """Wait until the machine lets the admin in."""
        deadline = machine.deadline(limit_s)
        while not self.run("true", check=False).startswith("0"):
            if machine.ended():
                raise MachineError(f"{machine.spec.name} ended before it let anybody in over ssh")
            if deadline.over:
                raise MachineError(
                    f"no login over ssh in {limit_s:.0f} s\n{machine.console[-3000:]}"
                )
            time.sleep(1)

"""Run commands over SSH on an installed VM, as its admin."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

from tests.boot.qemu import QemuVm, VmError


class Ssh:
    """Runs commands on an installed VM as the admin, with the test's SSH key."""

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

    def run(self, command: str, *options: str, stdin: str = "", check: bool = True) -> str:
        """Run ``command`` with ``stdin``, and return its output; raise an error if it fails.

        With ``check=False``, return the exit code followed by stdout and stderr instead.
        """
        argv = [*self._argv, *options, f"{self._user}@127.0.0.1", command]
        result = subprocess.run(
            argv, input=stdin, capture_output=True, text=True, timeout=900, check=False
        )
        if check and result.returncode != 0:
            raise VmError(f"{command}: status {result.returncode}\n{result.stdout}{result.stderr}")
        return (
            result.stdout.strip()
            if check
            else f"{result.returncode} {result.stdout}{result.stderr}"
        )

    def wait(self, vm: QemuVm, limit_s: float) -> None:
        """Wait until the admin can log in to the VM over SSH."""
        deadline = vm.deadline(limit_s)
        while not self.run("true", check=False).startswith("0"):
            if vm.ended():
                raise VmError(f"{vm.spec.name} ended before it let anybody in over ssh")
            if deadline.over:
                raise VmError(f"no login over ssh in {limit_s:.0f} s\n{vm.console[-3000:]}")
            time.sleep(1)

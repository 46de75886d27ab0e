"""Test that lab timeouts do not count the time that a VM waits for a CPU of the host."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.errors import B2ctError
from b2ct.lab.lab import BOOT_LIMIT_S, Lab
from b2ct.lab.port import send_request
from b2ct.system.process import Deadline, process
from tests.support.sites.lab_layout import create_fake_lab
from tests.support.waiting import until


class SlowBootingVm:
    """A fake VM whose sshd answers after three boot timeouts; each try takes a fake minute."""

    def __init__(self, cpu_share: float) -> None:
        self.cpu_share = cpu_share  #: fraction of the time in which the VM gets a CPU
        self.now = 0.0

    @property
    def waited_s(self) -> float:
        return self.now * (1 - self.cpu_share)

    def run(self, argv: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        self.now += 60
        if self.now < 3 * BOOT_LIMIT_S:
            return subprocess.CompletedProcess(argv, 255, "", "Connection timed out")
        return subprocess.CompletedProcess(argv, 0, "127.0.0.1 ssh-ed25519 AAAA\n", "")


def test_refusal_of_sudo_ends_the_wait_with_its_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab = create_fake_lab(tmp_path / "lab")
    refusal = subprocess.CompletedProcess([], 1, "", "sudo: a password is required")
    monkeypatch.setattr(Lab, "run", lambda *_, **__: refusal)
    with pytest.raises(B2ctError, match=": sudo needs a password"):
        lab.await_ssh(lab.running.guests[0])


@pytest.mark.parametrize("key_is_known", [False, True])
def test_ssh_timeout_is_extended_only_while_host_is_busy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, key_is_known: bool
) -> None:
    """A VM that gets 10 % of a CPU may boot slowly; a VM that gets all of it times out."""
    lab = create_fake_lab(tmp_path / "lab")
    guest = lab.running.guests[0]
    known_hosts = lab.folder / "known_hosts"

    def boot(vm: SlowBootingVm) -> None:
        """Wait for the guest's sshd, with ``vm`` as its process, its ssh and the clock."""
        known_hosts.write_text(f"{guest.name} ssh-ed25519 AAAA\n" if key_is_known else "")
        clock = SimpleNamespace(monotonic=lambda: vm.now, sleep=lambda _: None)
        with monkeypatch.context() as patch:
            patch.setattr("b2ct.system.process.time", clock)
            patch.setattr("b2ct.lab.lab.time", clock)
            patch.setattr(subprocess, "run", vm.run)
            patch.setattr(Lab, "process", lambda *_: vm)
            lab._await_installed(guest)

    try:
        boot(SlowBootingVm(cpu_share=0.1))
        assert known_hosts.read_text() == f"{guest.name} ssh-ed25519 AAAA\n"
        with pytest.raises(B2ctError, match="does not answer over ssh"):
            boot(SlowBootingVm(cpu_share=1))
    finally:
        lab.down()


def test_waited_s_reports_cpu_wait_of_process_in_seconds() -> None:
    """Two busy loops are pinned to the same CPU, so each has to wait for the other.

    A process that has ended reports 0.
    """
    cpu = min(os.sched_getaffinity(0))
    busy_loop = f"import os; os.sched_setaffinity(0, [{cpu}])\nwhile True: pass"
    children = [subprocess.Popen([sys.executable, "-c", busy_loop]) for _ in range(2)]
    try:
        observed = process(children[0].pid)
        assert observed is not None
        waited_before, started_at = observed.waited_s, time.monotonic()
        until(
            "one of two waits for their processor", lambda: observed.waited_s > waited_before + 0.1
        )
        assert observed.waited_s - waited_before < time.monotonic() - started_at + 1, (
            "the unit is seconds"
        )
    finally:
        for child in children:
            child.kill()
            child.wait()
    assert observed.waited_s == 0


def test_request_to_unresponsive_guest_times_out(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as port:
        port.bind(str(tmp_path / "port"))
        port.listen()
        with pytest.raises(B2ctError, match="boots: no answer in time"):
            send_request(
                tmp_path / "port", {}, Deadline(0.01, lambda: None), activity="node1 boots"
            )

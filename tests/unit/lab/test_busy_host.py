"""The time limits of a lab do not run while a machine waits for a processor of the host."""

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


class SlowServer:
    """Its sshd answers after three times the limit. Each attempt takes a minute of a test clock."""

    def __init__(self, share: float) -> None:
        self.share = share  #: of the time, in which it has a processor
        self.now = 0.0

    @property
    def waited_s(self) -> float:
        return self.now * (1 - self.share)

    def run(self, argv: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        self.now += 60
        if self.now < 3 * BOOT_LIMIT_S:
            return subprocess.CompletedProcess(argv, 255, "", "Connection timed out")
        return subprocess.CompletedProcess(argv, 0, "127.0.0.1 ssh-ed25519 AAAA\n", "")


@pytest.mark.parametrize("key_is_known", [False, True])
def test_a_rehearsal_waits_for_ssh_only_as_long_as_the_host_is_the_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, key_is_known: bool
) -> None:
    lab = create_fake_lab(tmp_path / "lab")
    guest = lab.running.guests[0]
    known_hosts = lab.folder / "known_hosts"

    def boot(server: SlowServer) -> None:
        known_hosts.write_text(f"{guest.name} ssh-ed25519 AAAA\n" if key_is_known else "")
        clock = SimpleNamespace(monotonic=lambda: server.now, sleep=lambda _: None)
        with monkeypatch.context() as patch:
            patch.setattr("b2ct.system.process.time", clock)
            patch.setattr("b2ct.lab.lab.time", clock)
            patch.setattr(subprocess, "run", server.run)
            patch.setattr(Lab, "process", lambda *_: server)
            lab._await_installed(guest)

    try:
        boot(SlowServer(share=0.1))
        assert known_hosts.read_text() == f"{guest.name} ssh-ed25519 AAAA\n"
        with pytest.raises(B2ctError, match="does not answer over ssh"):
            boot(SlowServer(share=1))
    finally:
        lab.down()


def test_the_kernel_tells_how_long_a_process_waited() -> None:
    processor = min(os.sched_getaffinity(0))
    spin = f"import os; os.sched_setaffinity(0, [{processor}])\nwhile True: pass"
    rivals = [subprocess.Popen([sys.executable, "-c", spin]) for _ in range(2)]
    try:
        rival = process(rivals[0].pid)
        assert rival is not None
        before, begun = rival.waited_s, time.monotonic()
        until("one of two waits for their processor", lambda: rival.waited_s > before + 0.1)
        assert rival.waited_s - before < time.monotonic() - begun + 1, "the unit is seconds"
    finally:
        for one in rivals:
            one.kill()
            one.wait()
    assert rival.waited_s == 0


def test_a_request_to_a_silent_guest_ends(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as port:
        port.bind(str(tmp_path / "port"))
        port.listen()
        with pytest.raises(B2ctError, match="boots: no answer in time"):
            send_request(
                tmp_path / "port", {}, Deadline(0.01, lambda: None), activity="node1 boots"
            )

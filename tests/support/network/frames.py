"""Build and run frames.c."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.waiting import until

UNTAGGED = "none"


def tags(vlan: int) -> list[str]:
    """Return the ways into a VLAN: 802.1Q, 802.1ad, the older QinQ, and behind a priority tag."""
    return [f"{before}{vlan:04x}" for before in ("8100", "88a8", "9100", "810000008100")]


def build(folder: Path) -> Path:
    program = folder / "frames"
    source = Path(__file__).with_suffix(".c")
    subprocess.run(["gcc", "-D_GNU_SOURCE", "-static", "-s", "-o", program, source], check=True)
    return program


@contextmanager
def listening(log: Path, *program: str | Path) -> Iterator[None]:
    with log.open("w") as file:
        listener = subprocess.Popen([*program, "listen"], stdin=subprocess.DEVNULL, stdout=file)
    try:
        until("the listener is ready", lambda: log.read_text() or listener.poll() is not None)
        assert listener.poll() is None, "the listener has failed"
        yield
    finally:
        listener.kill()
        listener.wait()


def heard(log: str, label: str) -> set[tuple[str, str]]:
    """Return the device and the tags of each frame with a label."""
    lines = (line.split() for line in log.splitlines())
    return {(words[0], words[2]) for words in lines if len(words) == 3 and words[1] == label}

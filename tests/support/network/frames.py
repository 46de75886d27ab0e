"""Build and run frames.c, which sends and receives raw Ethernet frames."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.waiting import until

UNTAGGED = "none"


def vlan_tag_variants(vlan: int) -> list[str]:
    """Return hex tags for a VLAN: 802.1Q, 802.1ad, legacy QinQ, and behind a priority tag."""
    return [f"{prefix}{vlan:04x}" for prefix in ("8100", "88a8", "9100", "810000008100")]


def build(folder: Path) -> Path:
    """Compile frames.c into a static program in ``folder``, and return its path."""
    program = folder / "frames"
    source = Path(__file__).with_suffix(".c")
    subprocess.run(["gcc", "-D_GNU_SOURCE", "-static", "-s", "-o", program, source], check=True)
    return program


@contextmanager
def listening(log: Path, *program: str | Path) -> Iterator[None]:
    """Run the frame listener during a block; it logs the received frames to ``log``.

    ``program`` is the command line that starts the compiled frames.c.
    """
    with log.open("w") as file:
        listener = subprocess.Popen([*program, "listen"], stdin=subprocess.DEVNULL, stdout=file)
    try:
        until("the listener is ready", lambda: log.read_text() or listener.poll() is not None)
        assert listener.poll() is None, "the listener has failed"
        yield
    finally:
        listener.kill()
        listener.wait()


def received_frames(log: str, label: str) -> set[tuple[str, str]]:
    """Return ``(device, tags)`` for each frame with this label in the listener's log.

    The label is the text by which a sender marks its test frames, and ``tags`` are the frame's VLAN
    tags. Each log line is ``DEVICE LABEL TAGS``.
    """
    lines = (line.split() for line in log.splitlines())
    return {(fields[0], fields[2]) for fields in lines if len(fields) == 3 and fields[1] == label}

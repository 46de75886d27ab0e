"""Lab helpers for cluster members that share GFS2, and for processes that write records to it."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.lab import runs
from tests.lab.runs import StorageLab

MOUNT = "/var/lib/one/datastores"
#: Under emulation on a busy host, everything takes several times longer than on hardware.
until = partial(runs.until, limit_s=900.0)
#: Appends a record to a shared file, syncs it, and only then prints its number. GFS2 finds the end
#: of the file before it locks, so members that append at the same time overwrite each other's
#: records. The script therefore takes an fcntl lock, which is cluster-wide.
WRITER_SCRIPT = f"""\
import fcntl, os, sys, time
name, first = sys.argv[1], int(sys.argv[2])
own = os.open("{MOUNT}/all", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
for number in range(first, first + 100000):
    fcntl.lockf(own, fcntl.LOCK_EX)
    os.write(own, f"{{name}} {{number}}\\n".encode())
    os.fsync(own)
    fcntl.lockf(own, fcntl.LOCK_UN)
    print(number, flush=True)
    time.sleep(0.2)
"""


class SanLab(StorageLab):
    """A lab site with a GFS2 file system on its SAN."""

    def await_mounted(self, node: str) -> float:
        """Wait until a member has mounted GFS2; return the seconds that it took."""
        findmnt = f"findmnt -n -t gfs2 {MOUNT}"
        return until(
            f"{node} has mounted", lambda: self.answer(node, findmnt) is not None, pause_s=5
        )

    def lines(self) -> list[str]:
        """Return the lines of the shared file that the writers append to."""
        return self.output_of("node1", f"cat {MOUNT}/all").split("\n")


@dataclass
class Writer:
    """A writer process on a node; ``file`` collects the record numbers that it acknowledges."""

    name: str
    process: subprocess.Popen[bytes]
    file: Path

    def numbers(self) -> list[int]:
        """Return the numbers of the records that the writer has acknowledged so far."""
        lines = self.file.read_text().split("\n")[:-1]
        return [int(line) for line in lines if line.isdigit()]


def lost_records(
    lines: Iterable[str], writers_by_node: Mapping[str, Writer]
) -> list[tuple[str, int]]:
    """Return (node, number) for each acknowledged record that is missing from ``lines``."""
    # A lost member's last, unacknowledged record can end at a block boundary, without its newline.
    written = set(re.findall(rf"(?m)({'|'.join(writers_by_node)}) (\d+)$", "\n".join(lines)))
    return [
        (name, number)
        for name, writer in writers_by_node.items()
        for number in writer.numbers()
        if (name, str(number)) not in written
    ]


@contextmanager
def running_writers(
    san: SanLab, nodes: Sequence[str], folder: Path, first: int = 0
) -> Iterator[dict[str, Writer]]:
    """Run a writer on each node for the duration of the block; yield them by node name.

    :param first: the first record number. Reusing a number would hide the loss of a record.
    """
    by_node: dict[str, Writer] = {}
    try:
        for name in nodes:
            san.output_of(name, f"cat >/root/writer.py <<'END'\n{WRITER_SCRIPT}END")
            file = folder / name
            argv = [*san.lab.ssh_argv(name), f"sudo -n python3 /root/writer.py {name} {first}"]
            with file.open("w") as stream:
                process = subprocess.Popen(
                    argv, stdin=subprocess.DEVNULL, stdout=stream, stderr=subprocess.DEVNULL
                )
            by_node[name] = Writer(name, process, file)
        yield by_node
    finally:
        for writer in by_node.values():
            writer.process.kill()
            writer.process.wait()

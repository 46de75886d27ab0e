"""Search for leaked secrets in a run's output, process lists, journals and readable files."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.containers.watching import sampled

#: The folders where services and users keep files; all others hold only packaged files.
_SEARCHED_FOLDERS = "/etc /var /run /tmp /srv /opt /home /root /usr/local"
#: A process counts as new for this many samples, because it may still exec another program.
_NEW_PROCESS_SAMPLES = 30


def processes(secrets: Sequence[str]) -> contextlib.AbstractContextManager[list[str]]:
    """Watch the command lines of all processes in the session, including its containers.

    The context manager yields a list that fills with the command lines that contain a secret. New
    processes are sampled a hundred times a second and old ones ten times, so shorter-lived
    processes may be missed.
    """
    encoded_secrets = [secret.encode() for secret in secrets]
    samples_by_pid: Counter[str] = Counter()

    def find_leaks() -> Iterator[str]:
        for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208 - it is fast
            samples_by_pid[pid] += 1
            if samples_by_pid[pid] > _NEW_PROCESS_SAMPLES and samples_by_pid[pid] % 10:
                continue
            with contextlib.suppress(OSError):
                command_line = Path("/proc", pid, "cmdline").read_bytes()
                if any(secret in command_line for secret in encoded_secrets):
                    yield command_line.replace(b"\0", b" ").decode(errors="replace")[:300]

    return sampled(find_leaks, 0.01)


def printed(result: subprocess.CompletedProcess[str], secrets: Sequence[str]) -> list[str]:
    """Return the lines of a command's stdout and stderr that contain a secret."""
    lines = (result.stdout + result.stderr).splitlines()
    return [line[:300] for line in lines if any(secret in line for secret in secrets)]


def journal(host: str, secrets: Sequence[str]) -> list[str]:
    """Return the lines of a container's journal that contain a secret."""
    return _grep(host, "journalctl --no-pager --boot | grep -F -f /dev/fd/3", secrets)


def readable(host: str, secrets: Sequence[str]) -> list[str]:
    """Return the files in a container that contain a secret and that any user can read."""
    script = (
        "setpriv --reuid=65534 --regid=65534 --clear-groups grep -rslF -f -"
        f" {_SEARCHED_FOLDERS} <&3"
    )
    return _grep(host, script, secrets)


def _grep(host: str, script: str, secrets: Sequence[str]) -> list[str]:
    """Run a search script in a container; it gets the secrets on fd 3, not as arguments."""
    result = subprocess.run(
        ["podman", "exec", "--interactive", host, "bash", "-c", f"exec 3<&0 </dev/null; {script}"],
        input="\n".join(secrets), capture_output=True, text=True, check=False,
    )  # fmt: skip
    # grep exits with 0 or 1 for found or not found, and with 2 if it cannot read a file.
    assert result.returncode in (0, 1, 2), f"{host}: {result.stderr}"
    return result.stdout.splitlines()

"""Run programs of other packages, and name the package of a missing one.

Their input may be malicious, so they run with limits, and end with the caller.
"""

from __future__ import annotations

import contextlib
import functools
import os
import resource
import shutil
import signal
import subprocess
import threading
from collections.abc import Mapping, Sequence
from typing import Final

from iso_builder.errors import MediaError
from iso_builder.memory_file import memory_file

_PACKAGES = {
    "mcopy": "mtools",
    "mdir": "mtools",
    "mlabel": "mtools",
    "setpriv": "util-linux",
    "syslinux": "syslinux",
    "xorriso": "xorriso",
}
_SYSTEM_FOLDERS = ":/usr/sbin:/sbin"
#: Seconds of processor time after which a program counts as hanging; waiting on a busy machine does
#: not count. xorriso needs less than one for a DVD of 12,000 files.
_CPU_LIMIT_S: Final = 60
_LARGEST_OUTPUT: Final = 16 << 20
_DAMAGED: Final = "its input may be damaged: get it again and compare its checksum"


def tied(argv: Sequence[str], number: signal.Signals = signal.SIGKILL) -> list[str]:
    """Return a command that gets a signal when the thread that starts it ends.

    :raises MediaError: this system's setpriv is missing or too old.
    """
    require_setpriv()
    return ["setpriv", "--pdeathsig", number.name.removeprefix("SIG"), "--", *argv]


def require_setpriv() -> None:
    """Refuse a system on which :func:`tied` cannot work."""
    _require_pdeathsig(_find("setpriv", os.environ.get("PATH", os.defpath) + _SYSTEM_FOLDERS))


@functools.cache
def _require_pdeathsig(setpriv: str) -> None:
    usage = subprocess.run([setpriv, "--help"], capture_output=True, check=False).stdout
    if b"--pdeathsig" not in usage:
        raise MediaError(
            "this system's setpriv lacks --pdeathsig, as on Enterprise Linux 8",
            "use a workstation or a VM with Enterprise Linux 9, Fedora or Debian",
        )


def run_program(
    argv: Sequence[str],
    environment: Mapping[str, str] | None = None,
    *,
    content: bytes = b"",
    files: Sequence[int] = (),
    limit_s: float | None = None,
) -> str:
    """Run a program in the C locale and return what it wrote to standard output.

    :param content: what it reads from standard input.
    :param files: open files that it inherits, under the same numbers.
    :param limit_s: seconds on the clock after which it counts as hanging.
    :raises MediaError: if it is not installed, fails (with its last messages), or does not finish.
    """
    output = run_limited(
        argv, environment, _LARGEST_OUTPUT + 1, content=content, files=files, limit_s=limit_s
    )
    if len(output) > _LARGEST_OUTPUT:
        raise MediaError(
            f"{argv[0]} did not finish: it wrote more than {_LARGEST_OUTPUT >> 20} MiB", _DAMAGED
        )
    return output.decode("utf-8", "replace")


def run_limited(
    argv: Sequence[str],
    environment: Mapping[str, str] | None,
    most: int,
    *,
    content: bytes = b"",
    files: Sequence[int] = (),
    limit_s: float | None = None,
) -> bytes:
    """Run a program as :func:`run_program` does, and end it after ``most`` bytes of output."""
    path = os.environ.get("PATH", os.defpath) + _SYSTEM_FOLDERS
    program = _find(argv[0], path)
    starter = _find("setpriv", path)
    with memory_file(content) as stdin, memory_file() as errors:
        _, *setpriv_arguments = tied([program, *argv[1:]])
        with subprocess.Popen(
            [starter, *setpriv_arguments],
            env={**os.environ, "PATH": path, "LC_ALL": "C.UTF-8", **(environment or {})},
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=errors,
            pass_fds=files,
        ) as running:
            assert running.stdout is not None
            late = threading.Event()
            timer = threading.Timer(limit_s or 0, _end, (running, late))
            try:
                if limit_s is not None:
                    timer.start()
                with contextlib.suppress(ProcessLookupError):
                    _, most_s = resource.getrlimit(resource.RLIMIT_CPU)
                    if most_s == resource.RLIM_INFINITY or most_s > _CPU_LIMIT_S:
                        most_s = _CPU_LIMIT_S
                    resource.prlimit(running.pid, resource.RLIMIT_CPU, (most_s, most_s))
                output = running.stdout.read(most)
                if len(output) == most:
                    running.kill()
                    return output
                running.wait()
            except BaseException:
                running.kill()
                raise
            finally:
                timer.cancel()
        if late.is_set():
            raise MediaError(f"{argv[0]} did not end within {limit_s:g} seconds", _DAMAGED)
        if running.returncode != 0:
            errors.seek(0)
            raise _failure(argv[0], running.returncode, errors.read() or output)
    return output


def _end(running: subprocess.Popen[bytes], late: threading.Event) -> None:
    late.set()
    running.kill()


def _find(name: str, path: str) -> str:
    program = shutil.which(name, path=path)
    if program is None:
        package = _PACKAGES.get(name, name)
        raise MediaError(
            f"the program {name} is not installed",
            f"install the package {package} (Debian: apt install {package})",
        )
    return program


def _failure(name: str, code: int, output: bytes) -> MediaError:
    """Return the error for a failed program."""
    if code == -signal.SIGKILL:  # by the kernel: at the time limit, or without free memory
        return MediaError(
            f"{name} did not finish: it was killed after {_CPU_LIMIT_S} s of processor time,"
            " or because the memory was full",
            _DAMAGED,
        )
    words = output.decode("utf-8", "replace").strip().splitlines()
    reason = "; ".join(words[-3:]) or f"exit code {code}"
    if code < 0:
        reason = f"it was ended by {signal.Signals(-code).name}"
    return MediaError(f"{name} failed: {reason}", "see its own message above")

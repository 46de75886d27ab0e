"""Run external programs such as xorriso and mtools; if one is missing, name its package.

Their input may be malicious, so they run with resource limits, and die with the caller.
"""

from __future__ import annotations

import contextlib
import functools
import os
import resource
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from typing import Final

from iso_builder.errors import MediaError
from iso_builder.memory_file import memory_file

_PACKAGE_BY_PROGRAM = {
    "mcopy": "mtools",
    "mdir": "mtools",
    "mlabel": "mtools",
    "setpriv": "util-linux",
    "syslinux": "syslinux",
    "xorriso": "xorriso",
}
_SYSTEM_FOLDERS = ":/usr/sbin:/sbin"
#: Seconds of CPU time after which a program counts as hung; time spent waiting on a busy
#: workstation does not count. xorriso needs less than one second for a DVD of 12,000 files.
_CPU_LIMIT_S: Final = 60
_MAX_OUTPUT_BYTES: Final = 16 << 20
_DAMAGED_INPUT_HINT: Final = "its input may be damaged: get it again and compare its checksum"


def tied(argv: Sequence[str], number: signal.Signals = signal.SIGKILL) -> list[str]:
    """Wrap a command in setpriv, so that it gets a signal when its parent thread ends.

    :raises MediaError: this system's setpriv is missing or too old.
    """
    require_setpriv()
    return ["setpriv", "--pdeathsig", number.name.removeprefix("SIG"), "--", *argv]


def require_setpriv() -> None:
    """Raise MediaError unless this system has a setpriv that :func:`tied` can use."""
    _require_pdeathsig(
        _find_program("setpriv", os.environ.get("PATH", os.defpath) + _SYSTEM_FOLDERS)
    )


@functools.cache
def _require_pdeathsig(setpriv: str) -> None:
    """Raise MediaError if this setpriv is too old for ``--pdeathsig``; cache a success."""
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
) -> str:
    """Run a program in the C locale and return what it wrote to standard output.

    :param content: what it reads from standard input.
    :param files: open files that it inherits, under the same numbers.
    :raises MediaError: if it is not installed, fails (with its last messages), or does not finish.
    """
    output = run_limited(argv, environment, _MAX_OUTPUT_BYTES + 1, content=content, files=files)
    if len(output) > _MAX_OUTPUT_BYTES:
        raise MediaError(
            f"{argv[0]} did not finish: it wrote more than {_MAX_OUTPUT_BYTES >> 20} MiB",
            _DAMAGED_INPUT_HINT,
        )
    return output.decode("utf-8", "replace")


def run_limited(
    argv: Sequence[str],
    environment: Mapping[str, str] | None,
    most: int,
    *,
    content: bytes = b"",
    files: Sequence[int] = (),
) -> bytes:
    """Run a program as :func:`run_program` does, and return at most ``most`` bytes of output.

    At that size the program is killed, which is not an error. Because its input may be malicious,
    it also gets a CPU time limit, and dies with the caller.
    """
    search_path = os.environ.get("PATH", os.defpath) + _SYSTEM_FOLDERS
    program = _find_program(argv[0], search_path)
    with memory_file(content) as stdin, memory_file() as stderr_file:
        with subprocess.Popen(
            tied([program, *argv[1:]]),
            env={**os.environ, "PATH": search_path, "LC_ALL": "C.UTF-8", **(environment or {})},
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=stderr_file,
            pass_fds=files,
        ) as process:
            assert process.stdout is not None
            try:
                with contextlib.suppress(ProcessLookupError):
                    _, cpu_limit_s = resource.getrlimit(resource.RLIMIT_CPU)
                    if cpu_limit_s == resource.RLIM_INFINITY or cpu_limit_s > _CPU_LIMIT_S:
                        cpu_limit_s = _CPU_LIMIT_S
                    resource.prlimit(process.pid, resource.RLIMIT_CPU, (cpu_limit_s, cpu_limit_s))
                output = process.stdout.read(most)
                if len(output) == most:
                    process.kill()
                    return output
                process.wait()
            except BaseException:
                process.kill()
                raise
        if process.returncode != 0:
            stderr_file.seek(0)
            raise _failure_error(argv[0], process.returncode, stderr_file.read() or output)
    return output


def _find_program(name: str, search_path: str) -> str:
    """Return a program's full path, or raise a MediaError that names its package."""
    program = shutil.which(name, path=search_path)
    if program is None:
        package = _PACKAGE_BY_PROGRAM.get(name, name)
        raise MediaError(
            f"the program {name} is not installed",
            f"install the package {package} (Debian: apt install {package})",
        )
    return program


def _failure_error(name: str, return_code: int, output: bytes) -> MediaError:
    """Return the MediaError for a program that was killed or exited with an error."""
    # SIGKILL comes from the kernel: at the CPU time limit, or when out of memory.
    if return_code == -signal.SIGKILL:
        return MediaError(
            f"{name} did not finish: it was killed after {_CPU_LIMIT_S} s of processor time,"
            " or because the memory was full",
            _DAMAGED_INPUT_HINT,
        )
    output_lines = output.decode("utf-8", "replace").strip().splitlines()
    reason = "; ".join(output_lines[-3:]) or f"exit code {return_code}"
    if return_code < 0:
        reason = f"it was ended by {signal.Signals(-return_code).name}"
    return MediaError(f"{name} failed: {reason}", "see its own message above")

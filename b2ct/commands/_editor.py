"""Let the admin edit a secret text, and leave no copy of it behind."""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError

_ENDING_SIGNALS: Final = (signal.SIGHUP, signal.SIGTERM)
_SHARED_MEMORY: Final = "/dev/shm"  # noqa: S108 - mkdtemp creates a private folder in it
#: Waits until its standard input is closed, which also happens if b2ct is killed.
_REMOVE_AT_END_OF_INPUT: Final = 'read -r line; command -p rm -rf -- "$0"'


@contextlib.contextmanager
def secret_copy(name: str, content: bytes) -> Iterator[Path]:
    """Yield a private file with ``content``; remove it with the editor's backups at the end.

    The file is in memory if the workstation has a folder for that.
    """
    memory_folders = (os.environ.get("XDG_RUNTIME_DIR", ""), _SHARED_MEMORY)
    parent = next((folder for folder in memory_folders if os.access(folder, os.W_OK)), None)
    with contextlib.ExitStack() as stack:
        for number in _ENDING_SIGNALS:
            old_handler = signal.signal(number, signal.default_int_handler)
            stack.callback(signal.signal, number, old_handler)
        try:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="b2ct-", dir=parent))
            remover = ["/bin/sh", "-c", _REMOVE_AT_END_OF_INPUT, folder]
            stack.enter_context(
                subprocess.Popen(remover, stdin=subprocess.PIPE, start_new_session=True)
            )
            file = Path(folder, name)
            file.touch(mode=0o600)
            file.write_bytes(content)
        except OSError as error:
            raise B2ctError(
                f"cannot write the editor's copy of {name}: {error.strerror}",
                f"free some space in {parent or tempfile.gettempdir()}",
            ) from None
        yield file


def _editor_argv(editor: str) -> list[str]:
    """Split the editor's command line into words."""
    with contextlib.suppress(ValueError):  # an unclosed quote
        if argv := shlex.split(editor):
            return argv
    raise _unusable(editor)


def run_editor(editor: str, file: Path) -> int:
    """Run the editor on a file, and return its exit code. Ctrl-C is left to the editor."""
    old_handler = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        with subprocess.Popen([*_editor_argv(editor), str(file)]) as process:
            try:
                return process.wait()
            except KeyboardInterrupt:  # from one of the ending signals
                # Unlike SIGKILL, this lets the editor restore the terminal.
                process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(timeout=2)
                process.kill()
                raise
    except OSError:
        raise _unusable(editor) from None
    finally:
        signal.signal(signal.SIGINT, old_handler)


def _unusable(editor: str) -> B2ctError:
    return B2ctError(f"cannot run the editor {editor!r}", "set EDITOR to one, such as nano")

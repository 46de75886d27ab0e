"""A repository of restic, through the program on this workstation."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass, field
from typing import IO, Any, Final

from b2ct.errors import B2ctError
from b2ct.inventory.secrets import BACKUP_PASSWORD
from b2ct.load import VAULT_FILE, LoadedSite, VaultOptions, load_secrets
from b2ct.system.process import tied
from b2ct.text import debug

CHUNK: Final = 1 << 20


@dataclass(frozen=True)
class Restic:
    """A repository. Logins for its server come from the environment, as restic documents them."""

    repository: str
    password: str = field(repr=False)

    @contextlib.contextmanager
    def _started(self, *words: str, output: IO[bytes] | int) -> Iterator[subprocess.Popen[bytes]]:
        """Run restic while the block does; raise its error if it has failed."""
        if not shutil.which("restic"):
            raise B2ctError("restic is not installed", "install the package restic")
        # From an inherited pipe, the password is in no environment and no process list.
        reader, writer = os.pipe()
        with os.fdopen(writer, "w", encoding="utf-8") as pipe:
            pipe.write(self.password)
        argv = ["restic", "--repo", self.repository, "--password-file", f"/dev/fd/{reader}", *words]
        own = ("RESTIC_PASSWORD", "RESTIC_REPOSITORY")
        with (
            debug.timed("restic", "repository", words[0]),
            tempfile.TemporaryFile() as errors,
            os.fdopen(reader, "rb"),
        ):
            with subprocess.Popen(
                tied(argv, signal.SIGINT),  # with this signal it removes its lock
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=errors,
                pass_fds=[reader],
                env={name: text for name, text in os.environ.items() if not name.startswith(own)},
            ) as process:
                try:
                    with contextlib.suppress(BrokenPipeError):  # its error says why
                        yield process
                except BaseException:
                    process.send_signal(signal.SIGINT)
                    raise
            if process.returncode:
                errors.seek(0)
                said = " ".join(errors.read().decode(errors="replace").split())[-400:]
                raise B2ctError(f"restic {words[0]}: {said or f'exit code {process.returncode}'}")

    def run(self, *words: str, given: Iterable[bytes] = ()) -> str:
        """Run a command of restic, and return its output."""
        with tempfile.TemporaryFile() as output:
            with self._started(*words, output=output) as process:
                assert process.stdin is not None
                for chunk in given:
                    rest = memoryview(chunk)
                    while rest:
                        rest = rest[process.stdin.write(rest) :]
            output.seek(0)
            return output.read().decode(errors="replace")

    def snapshots(self, *filters: str) -> list[dict[str, Any]]:
        """Return the snapshots, the oldest first."""
        return json.loads(self.run("snapshots", "--json", "--no-lock", *filters)) or []

    def unlock(self) -> None:
        """Remove the locks of runs that have ended, which restic never does by itself."""
        with contextlib.suppress(B2ctError):  # a lock that is in the way fails the next command
            self.run("unlock")

    def read(self, snapshot: str, file: str) -> Generator[bytes, None, None]:
        """Iterate over the bytes of a file; restic checks each block against its hash."""
        # Without a lock of its own, it needs no right to write, and no stale lock stops it.
        words = ("dump", "--no-cache", "--no-lock", snapshot, file)
        with self._started(*words, output=subprocess.PIPE) as process:
            assert process.stdout is not None
            while chunk := process.stdout.read(CHUNK):
                yield chunk


def open_restic(loaded: LoadedSite, vault: VaultOptions) -> Restic:
    """Return the repository of a site."""
    site = loaded.site
    folder = loaded.path.parent
    if site.backup is None:
        raise B2ctError(
            f"the site {site.site.name} has no section backup",
            "add backup: {repository: sftp:HOST:/FOLDER};"
            " see docs/core/operate-the-site.md, Take a first backup",
        )
    password = load_secrets(folder, site, vault).backup_password
    if password is None:
        hint = f"add {BACKUP_PASSWORD} with: b2ct vault edit {folder / VAULT_FILE}"
        raise B2ctError("the vault has no password for the backups", hint)
    return Restic(site.backup.repository, password.get_secret_value())

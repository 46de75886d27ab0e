"""Access a restic repository by running restic on this workstation."""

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

CHUNK_BYTES: Final = 1 << 20


@dataclass(frozen=True)
class Restic:
    """A restic repository. Credentials for its server come from restic's usual environment."""

    repository: str
    password: str = field(repr=False)

    @contextlib.contextmanager
    def _process(self, *args: str, output: IO[bytes] | int) -> Iterator[subprocess.Popen[bytes]]:
        """Run restic for the duration of the block; raise B2ctError if it fails."""
        if not shutil.which("restic"):
            raise B2ctError("restic is not installed", "install the package restic")
        # An inherited pipe keeps the password out of the environment and the process list.
        reader, writer = os.pipe()
        with os.fdopen(writer, "w", encoding="utf-8") as pipe:
            pipe.write(self.password)
        argv = ["restic", "--repo", self.repository, "--password-file", f"/dev/fd/{reader}", *args]
        excluded_prefixes = ("RESTIC_PASSWORD", "RESTIC_REPOSITORY")
        with (
            debug.timed("restic", "repository", args[0]),
            tempfile.TemporaryFile() as stderr_file,
            os.fdopen(reader, "rb"),
        ):
            with subprocess.Popen(
                tied(argv, signal.SIGINT),  # on SIGINT, restic removes its lock
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=stderr_file,
                pass_fds=[reader],
                env={
                    name: value
                    for name, value in os.environ.items()
                    if not name.startswith(excluded_prefixes)
                },
            ) as process:
                try:
                    # restic's stderr explains a broken pipe
                    with contextlib.suppress(BrokenPipeError):
                        yield process
                except BaseException:
                    process.send_signal(signal.SIGINT)
                    raise
            if process.returncode:
                stderr_file.seek(0)
                message = " ".join(stderr_file.read().decode(errors="replace").split())[-400:]
                raise B2ctError(f"restic {args[0]}: {message or f'exit code {process.returncode}'}")

    def run(self, *args: str, given: Iterable[bytes] = ()) -> str:
        """Run a restic command with the chunks ``given`` as its input; return its output."""
        with tempfile.TemporaryFile() as output:
            with self._process(*args, output=output) as process:
                assert process.stdin is not None
                for chunk in given:
                    unwritten = memoryview(chunk)
                    while unwritten:
                        unwritten = unwritten[process.stdin.write(unwritten) :]
            output.seek(0)
            return output.read().decode(errors="replace")

    def snapshots(self, *filters: str) -> list[dict[str, Any]]:
        """Return the snapshots, the oldest first."""
        return json.loads(self.run("snapshots", "--json", "--no-lock", *filters)) or []

    def unlock(self) -> None:
        """Remove the stale locks of ended runs, which restic never does by itself."""
        with contextlib.suppress(B2ctError):  # a remaining lock fails the next command
            self.run("unlock")

    def read(self, snapshot: str, file: str) -> Generator[bytes, None, None]:
        """Stream a file of a snapshot; restic checks each block against its hash."""
        # With --no-lock, restic needs no write access, and a stale lock cannot block it.
        args = ("dump", "--no-cache", "--no-lock", snapshot, file)
        with self._process(*args, output=subprocess.PIPE) as process:
            assert process.stdout is not None
            while chunk := process.stdout.read(CHUNK_BYTES):
                yield chunk


def open_restic(loaded: LoadedSite, vault: VaultOptions) -> Restic:
    """Return the site's restic repository, with its password from the vault."""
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

"""Compare the host key that a server offers with this workstation's known_hosts, and add it."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.maintain.access.known_hosts import HostKeyLookup


@dataclass(frozen=True)
class OfferedKey:
    """A server's host key. ``line`` is its known_hosts line, as ssh itself has written it."""

    line: str
    lookup: HostKeyLookup

    @property
    def fingerprint(self) -> str:
        """The key's fingerprint and type, such as ``SHA256:… (ED25519)``."""
        _bits, digest, *_, key_type = _keygen("-l", "-f", "-", feed=self.line).split()
        return f"{digest} {key_type}"

    def is_known(self) -> bool:
        """Return whether a known_hosts file has this key for the server."""
        key = self.line.split()[2]
        return any(key in self._stored_keys(file) for file in self.lookup.files)

    def files_with_a_key(self) -> list[Path]:
        """Return the known_hosts files that have any key for the server."""
        return [file for file in self.lookup.files if self._stored_keys(file)]

    def accept(self) -> None:
        """Add the key to the file to which ssh would add it."""
        file = self.lookup.user_file
        hint = "name a file that you can write with UserKnownHostsFile in ssh's configuration"
        if file is None:
            raise B2ctError(f"ssh has no file for the host key of {self.lookup.name}", hint)
        try:
            file.parent.mkdir(mode=0o700, exist_ok=True)
            with file.open("a+b") as stream:
                stream.seek(max(stream.tell() - 1, 0), os.SEEK_SET)
                separator = b"" if stream.read() in (b"", b"\n") else b"\n"
                stream.write(separator + self.line.encode() + b"\n")
        except OSError as error:
            raise B2ctError(f"cannot write {file}: {error.strerror}", hint) from None

    def _stored_keys(self, file: Path) -> list[str]:
        """Return a file's keys for the server, also revoked ones, but not those of a CA."""
        lines = _keygen("-F", self.lookup.name, "-f", str(file)).splitlines()
        entries = (line for line in lines if not line.startswith(("#", "@cert-authority")))
        return [key for line in entries for key in line.removeprefix("@revoked").split()[2:3]]


def _keygen(*arguments: str, feed: str = "") -> str:
    """Return the output of ssh-keygen; its exit code only says whether it has found something."""
    argv = ["ssh-keygen", *arguments]
    return subprocess.run(
        argv, input=feed, capture_output=True, text=True, errors="replace", check=False
    ).stdout

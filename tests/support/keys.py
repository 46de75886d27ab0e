"""Throw-away OpenPGP keys and what they sign."""

from __future__ import annotations

import contextlib
import fcntl
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import until

EXPIRED_AT = "20200102T000000"


@contextlib.contextmanager
def agent(home: Path) -> Iterator[None]:
    """End the agent that gpg starts for a home that stays.

    Sessions share such a home, so they take turns: none may end the agent while another one signs.
    """
    gpgconf = ["gpgconf", "--homedir", str(home)]
    path = subprocess.check_output([*gpgconf, "--list-dirs", "agent-socket"], text=True).strip()
    with (home / "turn.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            yield
        finally:
            subprocess.run([*gpgconf, "--kill", "gpg-agent"], check=True)
            # gpgconf does not wait, and the next gpg would talk to an agent that is ending.
            until("gpg-agent ends", lambda: not _listens(path))


def _listens(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(path) == 0


@dataclass(frozen=True)
class Key:
    home: Path
    fingerprint: str
    public: bytes  #: armoured, as vendors publish it


class KeyMaker:
    """A gpg home in /tmp: the path of the agent's socket must be short."""

    def __init__(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="b2ct-k-", dir="/tmp"))

    def close(self) -> None:
        subprocess.run(["gpgconf", "--homedir", self.home, "--kill", "all"], check=False)
        shutil.rmtree(self.home, ignore_errors=True)

    def gpg(self, *argv: str, data: bytes = b"", clock: str | None = None) -> bytes:
        faked = ["--faked-system-time", clock] if clock else []
        call = ["gpg", "--homedir", str(self.home), "--batch", "--quiet", "--no-options"]
        done = subprocess.run([*call, *faked, *argv], input=data, capture_output=True, check=False)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout

    def make(
        self, name: str, *, expired: bool = False, subkey: bool = False, clock: str | None = None
    ) -> Key:
        """Make a key, at the time ``clock``: it signs nothing that is older than itself."""
        clock = "20200101T000000" if expired else clock
        usage = "cert" if subkey else "sign"
        self.gpg(
            *("--passphrase", "", "--pinentry-mode", "loopback"),
            *("--quick-generate-key", name, "ed25519", usage, "1d" if expired else "never"),
            clock=clock,
        )
        listed = self.gpg("--with-colons", "--list-keys", name).decode()
        fingerprint = next(x for x in listed.splitlines() if x.startswith("fpr:")).split(":")[9]
        if subkey:
            self.gpg(
                *("--passphrase", "", "--pinentry-mode", "loopback"),
                *("--quick-add-key", fingerprint, "ed25519", "sign"),
            )
        return Key(self.home, fingerprint, self.gpg("--armor", "--export", fingerprint))

    def clearsign(self, key: Key, text: bytes, *, clock: str | None = None) -> bytes:
        return self.gpg("-u", key.fingerprint, "--clearsign", data=text, clock=clock)

    def detach(self, key: Key, text: bytes, *, armour: bool = True) -> bytes:
        kind = ["--armor"] if armour else []
        return self.gpg("-u", key.fingerprint, *kind, "--detach-sign", data=text)

"""Throw-away OpenPGP keys, and signing with them."""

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
def exclusive_gpg_agent(home: Path) -> Iterator[None]:
    """Lock a persistent gpg home for a block, and kill its gpg-agent afterwards.

    Test sessions share such a home. The lock keeps a session from killing the agent while another
    session signs.
    """
    gpgconf = ["gpgconf", "--homedir", str(home)]
    socket_path = subprocess.check_output(
        [*gpgconf, "--list-dirs", "agent-socket"], text=True
    ).strip()
    with (home / "turn.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            yield
        finally:
            subprocess.run([*gpgconf, "--kill", "gpg-agent"], check=True)
            # gpgconf returns at once, and the next gpg would connect to the agent while it shuts
            # down.
            until("gpg-agent ends", lambda: not _is_listening(socket_path))


def _is_listening(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(path) == 0


@dataclass(frozen=True)
class Key:
    home: Path
    fingerprint: str
    public: bytes  #: ASCII-armoured, as distributions publish their keys


class KeyMaker:
    """Creates keys and signatures in a gpg home in /tmp, since the socket path must be short."""

    def __init__(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="b2ct-k-", dir="/tmp"))

    def close(self) -> None:
        subprocess.run(["gpgconf", "--homedir", self.home, "--kill", "all"], check=False)
        shutil.rmtree(self.home, ignore_errors=True)

    def gpg(self, *argv: str, data: bytes = b"", clock: str | None = None) -> bytes:
        """Run gpg in this home, optionally at the faked time ``clock``; return its output."""
        clock_options = ["--faked-system-time", clock] if clock else []
        command = ["gpg", "--homedir", str(self.home), "--batch", "--quiet", "--no-options"]
        result = subprocess.run(
            [*command, *clock_options, *argv], input=data, capture_output=True, check=False
        )
        assert result.returncode == 0, result.stderr.decode()
        return result.stdout

    def make(
        self, name: str, *, expired: bool = False, subkey: bool = False, clock: str | None = None
    ) -> Key:
        """Generate an ed25519 key, optionally at the faked time ``clock``.

        A key cannot make signatures dated before its creation. An ``expired`` key was valid for one
        day in 2020. With ``subkey``, the primary key only certifies and a subkey signs.
        """
        clock = "20200101T000000" if expired else clock
        usage = "cert" if subkey else "sign"
        self.gpg(
            *("--passphrase", "", "--pinentry-mode", "loopback"),
            *("--quick-generate-key", name, "ed25519", usage, "1d" if expired else "never"),
            clock=clock,
        )
        listing = self.gpg("--with-colons", "--list-keys", name).decode()
        fingerprint = next(line for line in listing.splitlines() if line.startswith("fpr:")).split(
            ":"
        )[9]
        if subkey:
            self.gpg(
                *("--passphrase", "", "--pinentry-mode", "loopback"),
                *("--quick-add-key", fingerprint, "ed25519", "sign"),
            )
        return Key(self.home, fingerprint, self.gpg("--armor", "--export", fingerprint))

    def clearsign(self, key: Key, text: bytes, *, clock: str | None = None) -> bytes:
        return self.gpg("-u", key.fingerprint, "--clearsign", data=text, clock=clock)

    def detach_sign(self, key: Key, text: bytes, *, armour: bool = True) -> bytes:
        armour_option = ["--armor"] if armour else []
        return self.gpg("-u", key.fingerprint, *armour_option, "--detach-sign", data=text)

"""An authority of users' certificates, with its revocation list."""

import fcntl
import hashlib
import time
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from .revocations import Revocations
from .tool import RefusedError, openssl


def shown(moment: float) -> str:
    """Return a time for a message."""
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(moment))


class Authority:
    """An authority with its stored list."""

    def __init__(self, name: str, settings: "dict[str, Any]", scratch: Path) -> None:
        own = settings["authorities"][name]
        self.name = name
        self.url = own["revocation_list"]
        self.max_age_s = own["max_age_days"] * 86400
        # A new certificate under the old name must not inherit the list.
        digest = hashlib.sha256(own["certificate"].encode()).hexdigest()[:16]
        self.stored = Path(settings["lists"], f"{name}-{digest}.crl")
        self.certificate = scratch / f"{name}.authority"
        self.certificate.write_text(own["certificate"] + "\n")

    def _issue(self, pem: bytes) -> Revocations:
        return Revocations(pem, self.certificate, self.max_age_s)

    def _current(self) -> Revocations:
        if not self.stored.exists():
            raise RefusedError(f"no revocation list was fetched from {self.url} yet")
        return self._usable(self._issue(self.stored.read_bytes()))

    def _usable(self, issue: Revocations) -> Revocations:
        if issue.made > time.time():
            raise RefusedError(f"the revocation list is from {shown(issue.made)}; check the clocks")
        if issue.end < time.time():
            raise RefusedError(
                f"the revocation list of {shown(issue.made)} is too old since {shown(issue.end)};"
                f" publish a new one at {self.url}"
            )
        return issue

    def check(self) -> None:
        """Warn in the last fifth of the list's time."""
        issue = self._current()
        if issue.end - time.time() < (issue.end - issue.made) / 5:
            print(f"{self.name}: logins end at {shown(issue.end)} without a new list at {self.url}")

    def store(self, pem: bytes) -> None:
        """Store the published list, unless the stored one is better."""
        issue = self._usable(self._issue(pem))
        with self.stored.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            try:
                before = self.stored.read_bytes()
                worse = issue.worse_than(self._issue(before))
            except (FileNotFoundError, RefusedError):
                before = b""
                worse = ""
            if worse:
                raise RefusedError(f"{self.url} has {worse} than before; the stored one stays")
            if pem != before:
                replace_file(self.stored, pem.decode(), 0o644)
                print(f"{self.name}: stored the revocation list of {shown(issue.made)}")

    def vouch(self, certificate: Path) -> None:
        """Refuse a certificate unless this authority has signed it, and has not revoked it."""
        self._current()
        openssl(
            "the certificate is refused",
            *("verify", "-trusted", self.certificate, "-partial_chain", "-purpose", "sslclient"),
            *("-auth_level", 2, "-crl_check", "-CRLfile", self.stored, certificate),
        )

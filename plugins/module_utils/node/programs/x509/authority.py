"""A certificate authority (CA) that issues users' certificates, and its CRL."""

import fcntl
import hashlib
import time
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from .revocations import RevocationList
from .tool import RefusedError, openssl


def format_time(timestamp: float) -> str:
    """Format a Unix timestamp as UTC for a message."""
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(timestamp))


class UserCa:
    """A CA whose users may log in, with the locally stored copy of its CRL."""

    def __init__(self, name: str, settings: "dict[str, Any]", scratch: Path) -> None:
        """Read a CA's settings, and write its certificate to ``scratch`` for OpenSSL."""
        ca_settings = settings["authorities"][name]
        self.name = name
        self.url = ca_settings["revocation_list"]
        self.max_age_s = ca_settings["max_age_days"] * 86400
        # The digest keeps a new CA certificate under the old name from inheriting the old CRL.
        digest = hashlib.sha256(ca_settings["certificate"].encode()).hexdigest()[:16]
        self.crl_file = Path(settings["lists"], f"{name}-{digest}.crl")
        self.certificate_file = scratch / f"{name}.authority"
        self.certificate_file.write_text(ca_settings["certificate"] + "\n")

    def _parse_crl(self, pem: bytes) -> RevocationList:
        return RevocationList(pem, self.certificate_file, self.max_age_s)

    def _load_valid_crl(self) -> RevocationList:
        """Return the stored CRL. Raise RefusedError if it is missing or not valid now."""
        if not self.crl_file.exists():
            raise RefusedError(f"no revocation list was fetched from {self.url} yet")
        return self._require_current(self._parse_crl(self.crl_file.read_bytes()))

    def _require_current(self, crl: RevocationList) -> RevocationList:
        """Return the CRL, or raise RefusedError if it is dated in the future or expired."""
        if crl.issued_at > time.time():
            raise RefusedError(
                f"the revocation list is from {format_time(crl.issued_at)}; check the clocks"
            )
        if crl.expires_at < time.time():
            raise RefusedError(
                f"the revocation list of {format_time(crl.issued_at)} is too old since"
                f" {format_time(crl.expires_at)}; publish a new one at {self.url}"
            )
        return crl

    def check_crl(self) -> None:
        """Validate the stored CRL, and warn in the last fifth of its validity period."""
        crl = self._load_valid_crl()
        if crl.expires_at - time.time() < (crl.expires_at - crl.issued_at) / 5:
            print(
                f"{self.name}: logins end at {format_time(crl.expires_at)} without a new list at"
                f" {self.url}"
            )

    def store_crl(self, pem: bytes) -> None:
        """Store a downloaded CRL, unless it is older or narrower than the stored one."""
        crl = self._require_current(self._parse_crl(pem))
        with self.crl_file.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            try:
                stored_pem = self.crl_file.read_bytes()
                downgrade = crl.downgrade_from(self._parse_crl(stored_pem))
            except (FileNotFoundError, RefusedError):
                stored_pem = b""
                downgrade = ""
            if downgrade:
                raise RefusedError(f"{self.url} has {downgrade} than before; the stored one stays")
            if pem != stored_pem:
                replace_file(self.crl_file, pem.decode(), 0o644)
                print(f"{self.name}: stored the revocation list of {format_time(crl.issued_at)}")

    def verify_certificate(self, certificate: Path) -> None:
        """Raise RefusedError unless this CA has signed a certificate and not revoked it."""
        self._load_valid_crl()
        openssl(
            "the certificate is refused",
            *(
                "verify",
                "-trusted",
                self.certificate_file,
                "-partial_chain",
                "-purpose",
                "sslclient",
            ),
            *("-auth_level", 2, "-crl_check", "-CRLfile", self.crl_file, certificate),
        )

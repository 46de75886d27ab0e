"""Who a login is: UserPool::authenticate, and the drivers of accounts that act for others."""

from __future__ import annotations

import base64
import hashlib
import re
import secrets
import subprocess
import time
from pathlib import Path
from typing import Any
from xml.sax.saxutils import escape


def cipher(hashed: str, data: bytes, *options: str) -> bytes:
    """Encrypt as server_cipher_auth.rb does, or decrypt with -d. The keys are those of tests."""
    key = ["-K", hashed[:32].encode().hex(), "-iv", hashed[:16].encode().hex()]
    argv = ["openssl", "enc", "-aes-256-cbc", *key, *options]
    done = subprocess.run(argv, input=data, capture_output=True, check=False)
    return b"" if done.returncode else done.stdout


def token(hashed: str, text: str, encoding: str = "utf-8") -> str:
    """Return a token of serveradmin, whose password has this hash."""
    return base64.b64encode(cipher(hashed, text.encode(encoding))).decode()


class Logins:
    """The settings are those of the package's oned.conf."""

    def __init__(self) -> None:
        self.authn = ["ssh", "x509", "ldap", "server_cipher", "server_x509", "saml"]
        self.session_s = 900
        #: remotes/auth, for the drivers that are not the vendor's.
        self.drivers: Path | None = None
        self._sessions: dict[int, tuple[tuple[str, ...], float]] = {}

    def user(self, world: Any, session: str) -> dict[str, Any] | None:
        name, _, secret = session.partition(":")
        user = world.named("user", name)
        if user is None or not user["enabled"]:
            return None
        if user["driver"].startswith("server"):
            return self._for_another(world, user, secret)
        core = user["driver"] == "core"
        given = hashlib.sha256(secret.encode()).hexdigest() if core else secret
        if not secrets.compare_digest(user["password"].encode(), given.encode()):
            return None
        self._remember(user, secret)
        return user

    def _for_another(self, world: Any, server: Any, text: str) -> dict[str, Any] | None:
        """oned asks neither whether the user is enabled, nor whether it is in the group."""
        found = re.fullmatch(r"([^:]*):(?:(-?\d+):)?([^:]*)", text)
        user = found and world.named("user", found[1])
        if not found or not user:
            return None
        kept, end = self._sessions.get(user["id"], ((), 0.0))
        if kept != (found[3], user["password"], user["driver"]) or time.time() >= end:
            if not self._driver_accepts(server, found[3]):
                return None
            self._remember(user, found[3])
        group = int(found[2] or -1)
        return user if group == -1 else user | {"gid": group, "groups": [group]}

    def _remember(self, user: Any, secret: str) -> None:
        # A new password or driver ends the session.
        kept = secret, user["password"], user["driver"]
        self._sessions[user["id"]] = kept, time.time() + self.session_s

    def _driver_accepts(self, server: Any, secret: str) -> bool:
        driver = server["driver"]
        if driver not in self.authn:
            return False
        if driver == "server_cipher":
            text = cipher(server["password"], secret.encode(), "-d", "-a", "-A")
            found = re.fullmatch(rb"([^:]*):.*:(\d+)", text)
            return bool(found and found[1] == server["name"].encode()) and (
                time.time() < int(found[2])
            )
        program = self.drivers and self.drivers / driver / "authenticate"
        if not (program and program.is_file()):
            return False
        fields = {"USERNAME": server["name"], "PASSWORD": server["password"], "SECRET": secret}
        xml = "".join(f"\n  <{tag}>{escape(value)}</{tag}>" for tag, value in fields.items())
        text = f"<AUTHN>{xml}\n</AUTHN>".encode()
        return (
            subprocess.run([program], input=text, capture_output=True, check=False).returncode == 0
        )

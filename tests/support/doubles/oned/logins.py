"""Authentication in the fake oned: UserPool::authenticate and the server auth drivers."""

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


def run_server_cipher(password_hash: str, data: bytes, *options: str) -> bytes:
    """Encrypt as server_cipher_auth.rb does, or decrypt with ``-d``. For test keys only.

    The AES key and IV are the first 32 and 16 characters of the password hash. Returns no bytes if
    openssl fails.
    """
    key_options = [
        "-K",
        password_hash[:32].encode().hex(),
        "-iv",
        password_hash[:16].encode().hex(),
    ]
    argv = ["openssl", "enc", "-aes-256-cbc", *key_options, *options]
    result = subprocess.run(argv, input=data, capture_output=True, check=False)
    return b"" if result.returncode else result.stdout


def serveradmin_token(password_hash: str, text: str, encoding: str = "utf-8") -> str:
    """Return ``text`` encrypted as a token of serveradmin, given its password hash."""
    return base64.b64encode(run_server_cipher(password_hash, text.encode(encoding))).decode()


class Authenticator:
    """Authenticates session strings as oned does with the packaged oned.conf."""

    def __init__(self) -> None:
        self.authn = ["ssh", "x509", "ldap", "server_cipher", "server_x509", "saml"]
        self.session_s = 900
        #: The remotes/auth directory, for drivers that OpenNebula does not ship.
        self.drivers: Path | None = None
        self._sessions: dict[int, tuple[tuple[str, ...], float]] = {}

    def user(self, world: Any, session: str) -> dict[str, Any] | None:
        """Return the user that a ``name:secret`` session string authenticates, or None."""
        name, _, secret = session.partition(":")
        user = world.named("user", name)
        if user is None or not user["enabled"]:
            return None
        if user["driver"].startswith("server"):
            return self._impersonate(world, user, secret)
        is_core = user["driver"] == "core"
        presented = hashlib.sha256(secret.encode()).hexdigest() if is_core else secret
        if not secrets.compare_digest(user["password"].encode(), presented.encode()):
            return None
        self._cache_session(user, secret)
        return user

    def _impersonate(
        self, world: Any, server_user: Any, credential_text: str
    ) -> dict[str, Any] | None:
        """Return the user that a server account acts for with ``user[:gid]:token``, or None.

        oned checks neither that the user is enabled nor that it belongs to the group. A token that
        matches the user's cached session is accepted without asking the auth driver again.
        """
        match = re.fullmatch(r"([^:]*):(?:(-?\d+):)?([^:]*)", credential_text)
        user = match and world.named("user", match[1])
        if not match or not user:
            return None
        credentials, expires_at = self._sessions.get(user["id"], ((), 0.0))
        if credentials != (match[3], user["password"], user["driver"]) or time.time() >= expires_at:
            if not self._driver_accepts(server_user, match[3]):
                return None
            self._cache_session(user, match[3])
        group_id = int(match[2] or -1)
        return user if group_id == -1 else user | {"gid": group_id, "groups": [group_id]}

    def _cache_session(self, user: Any, secret: str) -> None:
        """Remember an accepted secret for ``session_s`` seconds, as oned's session cache does."""
        # Changing the password or the driver invalidates the cached session.
        credentials = secret, user["password"], user["driver"]
        self._sessions[user["id"]] = credentials, time.time() + self.session_s

    def _driver_accepts(self, server_user: Any, secret: str) -> bool:
        """Return whether the server account's auth driver accepts the token.

        A server_cipher token must decrypt to ``server user:target user:expiry time`` and not have
        expired. For any other driver, its ``authenticate`` program is run with oned's XML on stdin.
        """
        driver = server_user["driver"]
        if driver not in self.authn:
            return False
        if driver == "server_cipher":
            text = run_server_cipher(server_user["password"], secret.encode(), "-d", "-a", "-A")
            match = re.fullmatch(rb"([^:]*):.*:(\d+)", text)
            return bool(match and match[1] == server_user["name"].encode()) and (
                time.time() < int(match[2])
            )
        program = self.drivers and self.drivers / driver / "authenticate"
        if not (program and program.is_file()):
            return False
        fields = {
            "USERNAME": server_user["name"],
            "PASSWORD": server_user["password"],
            "SECRET": secret,
        }
        xml = "".join(f"\n  <{tag}>{escape(value)}</{tag}>" for tag, value in fields.items())
        text = f"<AUTHN>{xml}\n</AUTHN>".encode()
        return (
            subprocess.run([program], input=text, capture_output=True, check=False).returncode == 0
        )

"""Decide for nginx who may reach the grid compute element.

A valid token is exchanged for a short-lived one with the local account, signed with the gate's own
key. So ARC never parses a client's token, and needs no network.

Usage: b2ct-grid-gate COMMAND
  serve    answer nginx
  trust    write the gate's public key for ARC
  issuers  print the issuers whose keys cannot be fetched
  header   print an HTTP header with which b2ct verify can query ARC
"""

import contextlib
import http.client
import http.server
import json
import os
import pwd
import re
import socketserver
import sys
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

from ..user_text import printable
from .ban_list import OnlyHttps
from .grid_bans import COPY

# Only the CE has PyJWT, and ansible-test imports every file.
with contextlib.suppress(ImportError):
    import jwt

SETTINGS = Path("/etc/b2ct/grid/gate.json")
KEY = Path("/etc/b2ct/grid/gate.key")
SOCKET = "/run/b2ct-grid-gate/socket"
#: The issuer and key ID of the gate's tokens, and where ARC looks for their key.
GATE = "grid"
TRUSTED = Path("/var/spool/arc/jobstatus/tokenissuers/b2ct")
#: Those of the WLCG token profile.
ALGORITHMS = ["RS256", "ES256"]
#: Seconds between attempts to fetch keys, until they are fetched again, and until they expire.
RETRY_S = 10
REFRESH_S = 3600
EXPIRY_S = 86400
_SUBJECT = re.compile(r"[A-Za-z0-9_.:/@+=~%|#-]{1,255}")
_BAD_DATA = (ValueError, TypeError, LookupError, AttributeError)


class Issuer:
    """The public keys of a token issuer."""

    def __init__(self, url: str, proxy: str) -> None:
        self._url = url
        proxies = urllib.request.ProxyHandler({"https": proxy} if proxy else {})
        self._opener = urllib.request.build_opener(proxies, OnlyHttps)
        self._keys: dict[str, Any] = {}  # novermin
        self._tried = self._fetched = float("-inf")
        self._lock = threading.Lock()

    def key(self, key_id: str) -> Any:  # noqa: ANN401 - RSA or EC
        """Return a key. An unknown ID may be that of a new one."""
        age_s = time.monotonic() - self._fetched
        if key_id not in self._keys or age_s > EXPIRY_S:
            self._refresh()
        elif age_s > REFRESH_S and not self._lock.locked():
            refresh = threading.Thread(target=self._refresh, daemon=True)
            refresh.start()
            refresh.join(2)  # an unreachable issuer must not stall its clients
        if time.monotonic() - self._fetched > EXPIRY_S:
            raise ConnectionError(f"there are no current keys of {self._url}")
        if key_id not in self._keys:
            raise ValueError(f"no key of {self._url} has the token's key ID")
        return self._keys[key_id]

    def _refresh(self) -> None:
        with self._lock:
            if time.monotonic() - self._tried >= RETRY_S:
                self.fetch()
                self._tried = time.monotonic()

    def fetch(self) -> None:
        """Fetch the keys, or print why that has failed."""
        try:
            metadata = self._get(f"{self._url.rstrip('/')}/.well-known/openid-configuration")
            key_set = jwt.PyJWKSet.from_dict(self._get(metadata["jwks_uri"]))
            self._keys = {key.key_id: key.key for key in key_set.keys}
            self._fetched = time.monotonic()
        except (OSError, http.client.HTTPException, jwt.PyJWTError, *_BAD_DATA) as error:
            print(f"cannot fetch the keys of {self._url}: {printable(str(error))}", flush=True)

    def _get(self, url: str) -> Any:  # noqa: ANN401 - JSON
        if not url.startswith("https://"):
            raise ValueError("they are not served over HTTPS")
        with self._opener.open(url, timeout=20) as answer:
            return json.loads(answer.read(1 << 20))


def matches(account: "dict[str, str]", claims: "dict[str, Any]") -> bool:
    """Return whether a token has all claims that an account requires."""
    offered = {
        "issuer": claims["iss"],
        "audience": claims["aud"],
        "group": claims.get("wlcg.groups", []),
        "scope": claims.get("scope", "").split(),
    }
    # The WLCG token profile: a token with capabilities is judged by those, and not by its groups.
    capabilities = {scope.partition(".")[0] for scope in offered["scope"] if "." in scope}
    if "scope" not in account and "storage" in capabilities and "compute" not in capabilities:
        return False
    return all(
        account[name] in (values if isinstance(values, list) else [values])
        for name, values in offered.items()
        if name in account
    )


class Gate:
    """Exchanges tokens."""

    def __init__(self, settings: "dict[str, Any]", key: Any) -> None:  # noqa: ANN401 - RSA
        self._settings = settings
        self._key = key
        urls = {account["issuer"] for account in settings["accounts"]}
        self.issuers = {url: Issuer(url, settings["proxies"].get(url, "")) for url in urls}

    def exchange(self, token: str) -> str:
        """Return the token for ARC, or raise an error with the reason for the refusal."""
        claims = self._verified(token)
        subject = claims["sub"]
        if not _SUBJECT.fullmatch(subject):
            raise ValueError("the subject has unsupported characters")
        if self._settings["needs_ban_list"] and not COPY.exists():
            raise ConnectionError("there is no ban list yet; see journalctl -u b2ct-grid-bans")
        listed = COPY.read_text(encoding="utf-8").splitlines() if COPY.exists() else []
        if subject.casefold() in map(str.casefold, self._settings["banned"] + listed):
            raise ValueError(f"{subject} is banned")
        for account in self._settings["accounts"]:
            if matches(account, claims):
                return self.sign(account["name"], subject)
        raise ValueError(f"no account matches the audience, groups and scopes of {subject}")

    def sign(self, account: str, subject: str) -> str:
        """Return a token for ARC."""
        expiry = int(time.time()) + 300
        claims = {"iss": GATE, "sub": f"{account}/{subject}", "scope": account, "exp": expiry}
        return str(jwt.encode(claims, self._key, "RS256", {"kid": GATE}))

    def _verified(self, token: str) -> "dict[str, Any]":
        url = jwt.decode(token, options={"verify_signature": False})["iss"]
        if url not in self.issuers:
            raise ValueError("the issuer is unknown")
        key = self.issuers[url].key(jwt.get_unverified_header(token)["kid"])
        # Each account has its own audience.
        options = {"require": ["exp", "sub", "aud"], "verify_aud": False}
        return dict(jwt.decode(token, key, algorithms=ALGORITHMS, options=options, leeway=60))


class Server(socketserver.ThreadingUnixStreamServer):
    """The socket for nginx."""

    daemon_threads = True
    request_queue_size = 512
    gate: Gate


class Request(http.server.BaseHTTPRequestHandler):
    """One auth_request of nginx."""

    server: Server

    def do_GET(self) -> None:
        """Answer with the token for ARC, or with an error."""
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        try:
            local_token = self.server.gate.exchange(token if scheme.lower() == "bearer" else "")
        except (jwt.PyJWTError, *_BAD_DATA) as error:
            reason = printable(str(error)) if token else "no token"
            print(f"refused {self.headers['X-Client']}: {reason}", file=sys.stderr)
            self.send_response_only(http.client.FORBIDDEN)
        except OSError as error:
            print(error, file=sys.stderr)
            self.send_response_only(http.client.SERVICE_UNAVAILABLE)
        else:
            self.send_response_only(http.client.NO_CONTENT)
            self.send_header("X-Token", local_token)
        self.end_headers()


def main() -> None:
    """Run the command. Only root can read the key."""
    command = " ".join(sys.argv[1:])
    if command not in ("serve", "trust", "issuers", "header"):
        sys.exit(__doc__)
    rsa = jwt.get_algorithm_by_name("RS256")
    key = rsa.prepare_key(KEY.read_bytes())
    settings = json.loads(SETTINGS.read_text(encoding="utf-8"))
    gate = Gate(settings, key)
    if command == "trust":
        public = {**rsa.to_jwk(key.public_key(), as_dict=True), "kid": GATE}
        TRUSTED.mkdir(parents=True, exist_ok=True)
        (TRUSTED / "issuer").write_text(GATE)
        (TRUSTED / "metadata").write_text(json.dumps({"issuer": GATE}))
        (TRUSTED / "keys").write_text(json.dumps({"keys": [public]}))
    elif command == "issuers":
        for issuer in gate.issuers.values():
            issuer.fetch()
    elif command == "header":
        print("Authorization: Bearer", gate.sign(settings["accounts"][0]["name"], "b2ct-verify"))
    else:
        server = Server(SOCKET, Request)
        server.gate = gate
        os.setgroups([])
        os.setuid(pwd.getpwnam("b2ct-grid-gate").pw_uid)
        server.serve_forever()

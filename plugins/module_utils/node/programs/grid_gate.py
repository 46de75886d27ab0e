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
from .grid_bans import BAN_LIST_COPY

# Only the CE has PyJWT, and ansible-test imports every file.
with contextlib.suppress(ImportError):
    import jwt

SETTINGS = Path("/etc/b2ct/grid/gate.json")
KEY_FILE = Path("/etc/b2ct/grid/gate.key")
SOCKET = "/run/b2ct-grid-gate/socket"
#: The issuer and key ID of the gate's tokens, and where ARC looks for their key.
GATE_ID = "grid"
ARC_TRUST_DIR = Path("/var/spool/arc/jobstatus/tokenissuers/b2ct")
#: The signature algorithms of the WLCG token profile.
ALGORITHMS = ["RS256", "ES256"]
#: An issuer's keys: the pause between fetch attempts, when they are refreshed, and when they
#: expire.
RETRY_S = 10
REFRESH_S = 3600
EXPIRY_S = 86400
_SUBJECT = re.compile(r"[A-Za-z0-9_.:/@+=~%|#-]{1,255}")
_BAD_DATA_ERRORS = (ValueError, TypeError, LookupError, AttributeError)


class Issuer:
    """The public keys of a token issuer."""

    def __init__(self, url: str, proxy: str) -> None:
        self._url = url
        proxies = urllib.request.ProxyHandler({"https": proxy} if proxy else {})
        self._opener = urllib.request.build_opener(proxies, OnlyHttps)
        self._keys: dict[str, Any] = {}  # novermin
        self._tried_at = self._fetched_at = float("-inf")
        self._lock = threading.Lock()

    def key(self, key_id: str) -> Any:  # noqa: ANN401 - RSA or EC
        """Return the issuer's public key with this ID.

        An unknown ID may be that of a new key, so the keys are then fetched again, as they are when
        they have expired. Keys that are merely due for a refresh are fetched in the background.
        """
        age_s = time.monotonic() - self._fetched_at
        if key_id not in self._keys or age_s > EXPIRY_S:
            self._refresh()
        elif age_s > REFRESH_S and not self._lock.locked():
            refresh = threading.Thread(target=self._refresh, daemon=True)
            refresh.start()
            refresh.join(2)  # an unreachable issuer must not stall its clients
        if time.monotonic() - self._fetched_at > EXPIRY_S:
            raise ConnectionError(f"there are no current keys of {self._url}")
        if key_id not in self._keys:
            raise ValueError(f"no key of {self._url} has the token's key ID")
        return self._keys[key_id]

    def _refresh(self) -> None:
        """Fetch the keys, at most once in ``RETRY_S`` seconds."""
        with self._lock:
            if time.monotonic() - self._tried_at >= RETRY_S:
                self.fetch()
                self._tried_at = time.monotonic()

    def fetch(self) -> None:
        """Fetch the keys through OpenID discovery; on failure, print the reason."""
        try:
            metadata = self._get_json(f"{self._url.rstrip('/')}/.well-known/openid-configuration")
            key_set = jwt.PyJWKSet.from_dict(self._get_json(metadata["jwks_uri"]))
            self._keys = {key.key_id: key.key for key in key_set.keys}
            self._fetched_at = time.monotonic()
        except (OSError, http.client.HTTPException, jwt.PyJWTError, *_BAD_DATA_ERRORS) as error:
            print(f"cannot fetch the keys of {self._url}: {printable(str(error))}", flush=True)

    def _get_json(self, url: str) -> Any:  # noqa: ANN401 - JSON
        if not url.startswith("https://"):
            raise ValueError("they are not served over HTTPS")
        with self._opener.open(url, timeout=20) as response:
            return json.loads(response.read(1 << 20))


def has_required_claims(account: "dict[str, str]", claims: "dict[str, Any]") -> bool:
    """Return whether a token has the issuer, audience, group and scope that an account needs.

    ``account`` is a local account's entry in the settings; only the claims that it names are
    compared.
    """
    offered = {
        "issuer": claims["iss"],
        "audience": claims["aud"],
        "group": claims.get("wlcg.groups", []),
        "scope": claims.get("scope", "").split(),
    }
    # By the WLCG token profile, a token with capabilities is authorized by those, not by its
    # groups.
    capabilities = {scope.partition(".")[0] for scope in offered["scope"] if "." in scope}
    if "scope" not in account and "storage" in capabilities and "compute" not in capabilities:
        return False
    return all(
        account[name] in (values if isinstance(values, list) else [values])
        for name, values in offered.items()
        if name in account
    )


class Gate:
    """Exchanges a client's WLCG token for a short-lived local token that ARC trusts."""

    def __init__(self, settings: "dict[str, Any]", key: Any) -> None:  # noqa: ANN401 - RSA
        self._settings = settings
        self._key = key
        urls = {account["issuer"] for account in settings["accounts"]}
        self.issuers = {url: Issuer(url, settings["proxies"].get(url, "")) for url in urls}

    def exchange(self, token: str) -> str:
        """Validate a client's token and return a local token for ARC; raise if it is refused."""
        claims = self._verified_claims(token)
        subject = claims["sub"]
        if not _SUBJECT.fullmatch(subject):
            raise ValueError("the subject has unsupported characters")
        if self._settings["needs_ban_list"] and not BAN_LIST_COPY.exists():
            raise ConnectionError("there is no ban list yet; see journalctl -u b2ct-grid-bans")
        ban_list = (
            BAN_LIST_COPY.read_text(encoding="utf-8").splitlines() if BAN_LIST_COPY.exists() else []
        )
        if subject.casefold() in map(str.casefold, self._settings["banned"] + ban_list):
            raise ValueError(f"{subject} is banned")
        for account in self._settings["accounts"]:
            if has_required_claims(account, claims):
                return self.sign(account["name"], subject)
        raise ValueError(f"no account matches the audience, groups and scopes of {subject}")

    def sign(self, account: str, subject: str) -> str:
        """Return a five-minute token for ARC that maps the subject to a local account."""
        expiry = int(time.time()) + 300
        claims = {"iss": GATE_ID, "sub": f"{account}/{subject}", "scope": account, "exp": expiry}
        return str(jwt.encode(claims, self._key, "RS256", {"kid": GATE_ID}))

    def _verified_claims(self, token: str) -> "dict[str, Any]":
        """Verify a token's issuer, signature and expiry, and return its claims."""
        url = jwt.decode(token, options={"verify_signature": False})["iss"]
        if url not in self.issuers:
            raise ValueError("the issuer is unknown")
        key = self.issuers[url].key(jwt.get_unverified_header(token)["kid"])
        # Each account has its own audience.
        options = {"require": ["exp", "sub", "aud"], "verify_aud": False}
        return dict(jwt.decode(token, key, algorithms=ALGORITHMS, options=options, leeway=60))


class Server(socketserver.ThreadingUnixStreamServer):
    """The Unix socket server that answers nginx's auth requests."""

    daemon_threads = True
    request_queue_size = 512
    gate: Gate


class AuthRequestHandler(http.server.BaseHTTPRequestHandler):
    """Handles an auth_request subrequest of nginx."""

    server: Server

    def do_GET(self) -> None:
        """Answer with the token for ARC, or with an error."""
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        try:
            local_token = self.server.gate.exchange(token if scheme.lower() == "bearer" else "")
        except (jwt.PyJWTError, *_BAD_DATA_ERRORS) as error:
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
    """Run the command from the arguments. It needs root, to read the signing key."""
    command = " ".join(sys.argv[1:])
    if command not in ("serve", "trust", "issuers", "header"):
        sys.exit(__doc__)
    rsa = jwt.get_algorithm_by_name("RS256")
    key = rsa.prepare_key(KEY_FILE.read_bytes())
    settings = json.loads(SETTINGS.read_text(encoding="utf-8"))
    gate = Gate(settings, key)
    if command == "trust":
        public_jwk = {**rsa.to_jwk(key.public_key(), as_dict=True), "kid": GATE_ID}
        ARC_TRUST_DIR.mkdir(parents=True, exist_ok=True)
        (ARC_TRUST_DIR / "issuer").write_text(GATE_ID)
        (ARC_TRUST_DIR / "metadata").write_text(json.dumps({"issuer": GATE_ID}))
        (ARC_TRUST_DIR / "keys").write_text(json.dumps({"keys": [public_jwk]}))
    elif command == "issuers":
        for issuer in gate.issuers.values():
            issuer.fetch()
    elif command == "header":
        print("Authorization: Bearer", gate.sign(settings["accounts"][0]["name"], "b2ct-verify"))
    else:
        server = Server(SOCKET, AuthRequestHandler)
        server.gate = gate
        os.setgroups([])
        os.setuid(pwd.getpwnam("b2ct-grid-gate").pw_uid)
        server.serve_forever()

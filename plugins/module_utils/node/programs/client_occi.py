"""Use rOCCI-server as an ordinary user. It refuses oneadmin, who sees several groups.

Arguments: those of ``WebClient``; the server's socket, or empty to use nginx; oned's endpoint.
"""

import http.client
import socket
import sys

from ..client import Client, OneError
from ..temporary_user import temporary_user
from ..web_client import Response, WebClient, basic_auth, basic_token

_TIMEOUT_S = 40


class _UnixConnection(http.client.HTTPConnection):
    """An HTTP connection over a Unix socket."""

    socket_path = ""

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(_TIMEOUT_S)
        self.sock.connect(self.socket_path)


class _OcciClient(WebClient):
    """A client of rOCCI-server, through nginx or directly over the server's Unix socket."""

    def __init__(self, socket_path: str) -> None:
        super().__init__()
        self._socket_path = socket_path
        if socket_path:
            self.url = self.url._replace(scheme="http")

    def connection(self) -> http.client.HTTPConnection:
        if not self._socket_path:
            return super().connection()
        connection = _UnixConnection(self.url.hostname or "", self.url.port or 80)
        connection.socket_path = self._socket_path
        return connection

    def get(self, path: str, credentials: str, *expected: int) -> Response:
        """Send an authenticated GET request; ``expected`` are the acceptable statuses.

        A request over the Unix socket bypasses nginx, so it needs the headers that nginx would set.
        """
        if self._socket_path:
            headers = {"X-Auth-Token": basic_token(credentials), "X-Forwarded-Proto": "https"}
        else:
            headers = basic_auth(credentials)
        headers["Accept"] = "text/plain"
        return self.request("GET", path, expected, headers=headers)


def _check_login(occi: _OcciClient, credentials: str) -> None:
    """Check that the credentials can list categories and VMs, and a wrong password cannot."""
    categories = occi.get("/-/", credentials, 200)
    if "Category: compute" not in categories.text:
        categories.reject()
    occi.get("/compute/", credentials, 200, 204)
    user = credentials.partition(":")[0]
    if occi.get("/-/", f"{user}:wrong", 200, 401).status == 200:
        sys.exit("rOCCI-server accepts a wrong password")


def main() -> None:
    """Log in to rOCCI-server as a temporary user, and list the VMs."""
    socket_path, endpoint = sys.argv[4:6]
    occi = _OcciClient(socket_path)
    try:
        with temporary_user(Client(endpoint, occi.auth_file)) as credentials:
            _check_login(occi, credentials)
    except OneError as error:
        sys.exit(f"cannot create or delete the temporary user: {error.reason}")

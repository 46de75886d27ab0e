"""An HTTP client for the checks that use the front-end's services as real clients do.

It reads oneadmin's password from a file on the node, so that no password is on a command line. It
exits with a message if a response is not what the real client needs.
"""

import base64
import http.client
import json
import re
import socket
import ssl
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple, NoReturn
from urllib.parse import urlsplit

from .client import Client, OneError, RefusedError

_TIMEOUT_S = 40
#: nginx rate-limits logins per address, so retry a request that gets status 429.
_ATTEMPTS = 15
_RETRY_S = 3


class Response(NamedTuple):
    """An HTTP response. ``request`` is the method and path, for messages."""

    request: str
    status: int
    headers: http.client.HTTPMessage
    text: str

    def header(self, name: str) -> str:
        """Return the values of a header, separated by commas; an empty text if it is missing."""
        return ", ".join(self.headers.get_all(name, ()))

    def reject(self) -> NoReturn:
        """Exit with an error that shows the status and the start of the body."""
        plain_text = " ".join(re.sub("<[^>]*>", " ", self.text).split())
        sys.exit(f"{self.request} answers {self.status}: {plain_text[:100]}")

    def json_at(self, *keys: str) -> Any:  # noqa: ANN401 - JSON
        """Return the value below these keys of the JSON body; exit if there is none."""
        try:
            value = json.loads(self.text)
            for key in keys:
                value = value[key]
        except (ValueError, LookupError, TypeError):
            self.reject()
        return value

    def search(self, pattern: str) -> str:
        """Return the first group of a pattern in the text; exit if it is not found."""
        match = re.search(pattern, self.text)
        if not match:
            self.reject()
        return match.group(1)

    def exit_if_second_factor(self) -> None:
        """Exit successfully if this response to a login asks for a second factor."""
        if self.status == 202:
            print("oneadmin needs a second factor to log in")
            sys.exit()


class WebClient:
    """Send requests to the front-end, and keep its cookies.

    The program's first arguments are a URL, the address to connect to instead of the URL's host,
    and oneadmin's home directory.
    """

    def __init__(self) -> None:
        self.url = urlsplit(sys.argv[1])
        self._address = sys.argv[2]
        self.home = sys.argv[3]
        self.auth_file = f"{self.home}/.one/one_auth"
        with Path(self.auth_file).open() as file:
            self.login = file.readline().strip()
        self.tls = ssl.create_default_context()
        self.cookies: dict[str, str] = {}  # novermin

    def request(
        self,
        method: str,
        path: str,
        expected: "tuple[int, ...]" = (200,),
        body: "str | None" = None,
        headers: "dict[str, str] | None" = None,
    ) -> Response:
        """Send a request, and exit unless the response has an expected status.

        Status 429 is retried, because nginx rate-limits logins. Cookies are kept for later
        requests.
        """
        headers = dict(headers or {})
        if self.cookies:
            headers["Cookie"] = "; ".join(self.cookies.values())
        for _attempt in range(_ATTEMPTS):
            response = self._send(method, path, body, headers)
            if response.status != 429:
                break
            time.sleep(_RETRY_S)
        if response.status not in expected:
            response.reject()
        for cookie in response.headers.get_all("Set-Cookie", ()):
            name = cookie.partition("=")[0]
            self.cookies[name] = cookie.partition(";")[0]
        return response

    def connection(self) -> http.client.HTTPConnection:
        """Return a connection to the configured address, which stands in for the URL's host.

        The ``Host`` header and the TLS verification still use the URL's host name.
        """
        host = self.url.hostname or ""
        connection: http.client.HTTPConnection
        if self.url.scheme == "https":
            connection = http.client.HTTPSConnection(host, self.url.port or 443, context=self.tls)
        else:
            connection = http.client.HTTPConnection(host, self.url.port or 80)
        connection._create_connection = self._connect  # type: ignore[attr-defined]
        return connection

    def host_names(self) -> "list[str]":
        """Return the sorted names of oned's hosts, queried through the web server."""
        try:
            pool = ProxiedClient(self, self.login).info("one.hostpool.info")
        except RefusedError as error:
            sys.exit(f"oned refuses oneadmin: {error.reason}")
        except OneError as error:
            sys.exit(error.reason)
        return sorted(name.text or "" for name in pool.findall("HOST/NAME"))

    def compare_hosts(self, host_pool: "dict[str, Any] | None") -> None:
        """Exit unless the host pool that a web interface shows has the same hosts as oned."""
        hosts = (host_pool or {}).get("HOST", [])
        if not isinstance(hosts, list):
            hosts = [hosts]
        web_hosts = sorted(str(host["NAME"]) for host in hosts)
        oned_hosts = self.host_names()
        if web_hosts != oned_hosts:
            sys.exit(f"it shows the hosts {web_hosts}, but oned has {oned_hosts}")

    def _connect(self, target: "tuple[str, int]", *_options: object) -> socket.socket:
        """Connect to the configured address instead of the target's host, on the same port."""
        port = target[1]
        return socket.create_connection((self._address, port), _TIMEOUT_S)

    def _send(
        self, method: str, path: str, body: "str | None", headers: "dict[str, str]"
    ) -> Response:
        """Send one request on a new connection. Exit if the server does not answer."""
        connection = self.connection()
        try:
            connection.request(method, path, body and body.encode(), headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            sys.exit(f"{self.url.scheme}://{self.url.netloc}{path} gives no answer: {error}")
        finally:
            connection.close()
        resource = path.partition("?")[0]
        return Response(f"{method} {resource}", response.status, response.headers, text)


class ProxiedClient(Client):
    """A client of oned whose calls go through the web server."""

    def __init__(self, web: WebClient, login: str) -> None:
        super().__init__(login=login)
        self._web = web

    def exchange(self, method: str, body: bytes, is_read_only: bool) -> bytes:
        """POST an XML-RPC request to the web server's /RPC2, and return the response body."""
        headers = {"Content-Type": "text/xml"}
        response = self._web.request("POST", "/RPC2", body=body.decode(), headers=headers)
        return response.text.encode()


def basic_token(credentials: str) -> str:
    """Encode ``user:password`` for HTTP basic authentication."""
    return base64.b64encode(credentials.encode()).decode()


def basic_auth(credentials: str) -> "dict[str, str]":
    """Return the header for HTTP basic authentication with ``user:password``."""
    return {"Authorization": f"Basic {basic_token(credentials)}"}

"""Open a URL with verified TLS, and connect only to addresses that have been checked."""

import base64
import http.client
import socket
import ssl
from urllib.parse import SplitResult, quote, unquote, urljoin, urlsplit
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]

from .download_rules import DEFAULT_PORTS, DownloadRules, is_in_subnets, port_of, resolve
from .hosts import StepError

_MAX_REDIRECTS = 10
_REDIRECTS = (301, 302, 303, 307, 308)
_TIMEOUT_S = 60


def open_url(text: str, rules: DownloadRules) -> http.client.HTTPResponse:
    """Return the response with a URL's content. Each redirect is checked like the first URL."""
    for _redirect in range(_MAX_REDIRECTS):
        url = urlsplit(text)
        if url.scheme not in DEFAULT_PORTS or not url.hostname:
            raise StepError("a download needs an HTTP or HTTPS address")
        try:
            response = _get(url, rules)
        except ssl.SSLError as error:
            raise StepError(
                f"TLS with {url.hostname} has failed: {error}. The front-end must trust the"
                " server's certificate"
            ) from None
        if response.status == 200:
            return response
        response.close()
        if response.status not in _REDIRECTS:
            raise StepError(f"{url.hostname} answers with status {response.status}")
        text = urljoin(text, response.getheader("Location", ""))
        if url.scheme == "https" and urlsplit(text).scheme != "https":
            raise StepError(f"{url.hostname} redirects from HTTPS to an address without TLS")
    raise StepError("the server redirects too often")


def _get(url: SplitResult, rules: DownloadRules) -> http.client.HTTPResponse:
    """Send one request, directly or through the site's proxy."""
    host = url.hostname or ""
    proxy = _proxy_for(host)
    is_named = rules.names(url)
    # The certificate shows whom a proxy has reached. Plain HTTP has no such proof.
    proxy_resolves = bool(proxy) and (is_named or url.scheme == "https")
    try:
        addresses = resolve(host)
    except socket.gaierror:
        if not proxy_resolves:
            raise StepError(f"the front-end cannot resolve the name {host}") from None
        addresses = []
    if not is_named and not all(map(rules.admits, addresses)):
        raise StepError(
            f"{host} is not a public address outside the site. An admin can list it in"
            " opennebula.image_sources"
        )
    target = quote(url.path or "/", safe="/%:@!$&'()*+,;=~") + (url.query and f"?{url.query}")
    headers = {"Host": url.netloc.rpartition("@")[2], "User-Agent": "b2ct"}
    headers.update(_login("Authorization", url))
    if not proxy:
        connection = _connection(url, host, port_of(url))
        connection._create_connection = lambda *_: _connect(addresses, port_of(url))  # type: ignore[attr-defined]
    else:
        connection = _connection(url, proxy.hostname or "", port_of(proxy))
        proxy_login = _login("Proxy-Authorization", proxy)
        if url.scheme == "https":
            connection.set_tunnel(host, port_of(url), proxy_login)
        else:
            server = host if proxy_resolves else addresses[0]
            server = f"[{server}]" if ":" in server else server
            target = f"http://{server}:{port_of(url)}{target}"
            headers.update(proxy_login)
    connection.request("GET", target, headers=headers)
    return connection.getresponse()


def _proxy_for(host: str) -> "SplitResult | None":
    """Return the proxy that oned's environment sets for a host."""
    proxies = getproxies_environment()
    is_direct = is_in_subnets(host, proxies.get("no", "").split(","))
    if "http" not in proxies or is_direct or proxy_bypass_environment(host):
        return None
    return urlsplit(proxies["http"])


def _connection(url: SplitResult, host: str, port: int) -> http.client.HTTPConnection:
    if url.scheme == "http":
        return http.client.HTTPConnection(host, port, _TIMEOUT_S)
    context = ssl.create_default_context()
    return http.client.HTTPSConnection(host, port, timeout=_TIMEOUT_S, context=context)


def _connect(addresses: "list[str]", port: int) -> socket.socket:
    """Connect to the first address that answers, without asking DNS again."""
    for address in addresses[:-1]:
        try:
            return socket.create_connection((address, port), _TIMEOUT_S)
        except OSError:
            continue
    return socket.create_connection((addresses[-1], port), _TIMEOUT_S)


def _login(header: str, url: SplitResult) -> "dict[str, str]":
    """Return the header for the user and password in a URL, if it has them."""
    if url.username is None:
        return {}
    login = unquote(f"{url.username}:{url.password or ''}")
    return {header: f"Basic {base64.b64encode(login.encode()).decode()}"}

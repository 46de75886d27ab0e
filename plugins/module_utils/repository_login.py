"""HTTP requests to package repositories that may need credentials."""

from __future__ import annotations

import urllib.request
from http.client import HTTPException, HTTPResponse
from urllib.parse import unquote, urlsplit, urlunsplit

from ansible.module_utils.basic import AnsibleModule

from . import no_log
from .package_access import (
    Settings,
    handlers,
    node_settings,
)

_MAX_KEY_BYTES = 1 << 20


def split_login(url: str) -> tuple[str, str]:
    """Split a URL into the URL without its ``user:password@``, and those credentials."""
    parts = urlsplit(url)
    credentials, _, host = parts.netloc.rpartition("@")
    return urlunsplit(parts._replace(netloc=host)), unquote(credentials)


def key_login(key_url: str, url: str, login: str) -> str:
    """Return the repository's credentials if its signing key is on the same server, or ""."""
    repository_url, url_login = split_login(url)
    is_same_server = urlsplit(split_login(key_url)[0])[:2] == urlsplit(repository_url)[:2]
    return (login or url_login) if is_same_server else ""


def hide_logins(module: AnsibleModule, *urls: str) -> None:
    """Mask the credentials of these URLs in a module's output."""
    no_log.hide(module, filter(None, (urlsplit(url).netloc.rpartition("@")[0] for url in urls)))


class _PreemptiveAuthHandler(urllib.request.HTTPBasicAuthHandler):
    """Sends the credentials with the first request, and does not retry after a 401."""

    def http_error_401(self, *_: object) -> None:
        return None


def open_url(url: str, login: str, timeout: float, access: Settings | None = None) -> HTTPResponse:
    """Open a URL. Only its own server gets the credentials, even after a redirect.

    :param access: the proxy and extra CAs; by default, those configured on the node.

    :raises OSError: there is no response, or it is an error (``HTTPError``).
    """
    bare_url, url_login = split_login(url)
    passwords = urllib.request.HTTPPasswordMgrWithPriorAuth()
    if url_login or login:
        user, _, password = (url_login or login.strip()).partition(":")
        server = urlunsplit((*urlsplit(bare_url)[:2], "/", "", ""))
        passwords.add_password(None, server, user, password, is_authenticated=True)
    access_handlers = handlers(node_settings() if access is None else access)
    opener = urllib.request.build_opener(_PreemptiveAuthHandler(passwords), *access_handlers)
    # Use the user agent of Ansible's modules: some content delivery networks reject urllib's.
    opener.addheaders = [("User-Agent", "ansible-httpget")]
    response: HTTPResponse = opener.open(bare_url, timeout=timeout)
    return response


def fetch_key(module: AnsibleModule, url: str, login: str) -> bytes:
    """Download a signing key over HTTPS and return it, or fail the module."""
    bare_url = split_login(url)[0]
    if not url.startswith("https://"):
        module.fail_json(msg=f"{bare_url} is not encrypted; give an https:// address")
    try:
        with open_url(url, login, 30) as response:
            if not response.url.startswith("https://"):
                raise OSError("it leads to an address that is not encrypted")
            return response.read(_MAX_KEY_BYTES)
    except (OSError, HTTPException) as error:
        module.fail_json(msg=f"the key cannot be fetched from {bare_url}: {error}")
        raise

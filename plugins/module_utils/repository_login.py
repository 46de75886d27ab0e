"""Requests to package repositories that may need a login."""

from __future__ import annotations

import urllib.request
from http.client import HTTPException, HTTPResponse
from urllib.parse import unquote, urlsplit, urlunsplit

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils import no_log
from ansible_collections.b2ct.cloud.plugins.module_utils.package_access import (
    Settings,
    handlers,
    node_settings,
)

_KEY_BYTES = 1 << 20


def split_login(url: str) -> tuple[str, str]:
    """Return an address without its ``user:password@``, and that login."""
    parts = urlsplit(url)
    login, _, host = parts.netloc.rpartition("@")
    return urlunsplit(parts._replace(netloc=host)), unquote(login)


def key_login(key_url: str, url: str, login: str) -> str:
    """Return the login for a repository's key: the repository's, but only on the same server."""
    address, own = split_login(url)
    same = urlsplit(split_login(key_url)[0])[:2] == urlsplit(address)[:2]
    return (login or own) if same else ""


def hide_logins(module: AnsibleModule, *urls: str) -> None:
    """Keep the logins in some addresses out of a module's result."""
    no_log.hide(module, filter(None, (urlsplit(u).netloc.rpartition("@")[0] for u in urls)))


class _Login(urllib.request.HTTPBasicAuthHandler):
    """Sends the login with the first request, and does not repeat one that was refused."""

    def http_error_401(self, *_: object) -> None:
        return None


def open_address(
    url: str, login: str, timeout: float, access: Settings | None = None
) -> HTTPResponse:
    """Request an address. Only its own server gets the login, also after a redirection.

    :param access: the proxy and further authorities, if not those that the node has.
    :raises OSError: there is no answer, or it is an error (``HTTPError``).
    """
    address, own = split_login(url)
    passwords = urllib.request.HTTPPasswordMgrWithPriorAuth()
    if own or login:
        user, _, password = (own or login.strip()).partition(":")
        server = urlunsplit((*urlsplit(address)[:2], "/", "", ""))
        passwords.add_password(None, server, user, password, is_authenticated=True)
    way = handlers(node_settings() if access is None else access)
    opener = urllib.request.build_opener(_Login(passwords), *way)
    # As Ansible's modules: some content delivery networks refuse urllib's own name.
    opener.addheaders = [("User-Agent", "ansible-httpget")]
    response: HTTPResponse = opener.open(address, timeout=timeout)
    return response


def fetch_key(module: AnsibleModule, url: str, login: str) -> bytes:
    """Return the file of a signing key, or let the module fail."""
    address = split_login(url)[0]
    if not url.startswith("https://"):
        module.fail_json(msg=f"{address} is not encrypted; give an https:// address")
    try:
        with open_address(url, login, 30) as response:
            if not response.url.startswith("https://"):
                raise OSError("it leads to an address that is not encrypted")
            return response.read(_KEY_BYTES)
    except (OSError, HTTPException) as error:
        module.fail_json(msg=f"the key cannot be fetched from {address}: {error}")
        raise

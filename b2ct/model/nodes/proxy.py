"""The keys ``site.proxy`` and ``site.trust``: how the site reaches servers outside."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.types import Model

#: The line that begins a certificate, by which its text is told from the name of a file.
PEM_BEGIN: Final = "-----BEGIN "
_EXAMPLE: Final = "http://squid.example.org:3128"
_NO_LOGIN: Final = (
    "a proxy with credentials is not supported: install media would carry the password, and"
    " OpenNebula's marketplaces send none; have the proxy admit the addresses of the nodes"
)
_NAME: Final = r"[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*"


def _proxy_url(value: str) -> str:
    if "@" in value:
        raise ValueError(_NO_LOGIN)
    url = value.lower().rstrip("/")
    found = re.fullmatch(rf"http://(?:{_NAME}|\[([0-9a-f:]+)\])(?::(\d{{1,5}}))?", url)
    if found is None:
        raise ValueError(f"{value!r} is not the address of an HTTP proxy; write it like {_EXAMPLE}")
    ipv6_host, port = found.groups()
    if ipv6_host:
        ip_address(ipv6_host)  # raises ValueError if it is malformed
    # The port is required: without one, apt uses port 80, and dnf 1080.
    if not 0 < int(port or 0) < 1 << 16:
        raise ValueError(f"{value!r} has no valid port; write it like {_EXAMPLE}")
    return url


def _destination(value: str) -> str:
    with suppress(ValueError):
        return str(ip_network(value) if "/" in value else ip_address(value))
    if not re.fullmatch(rf"\.?{_NAME}", value.lower()) or re.fullmatch(r"[\d.]+", value):
        raise ValueError(
            f"{value!r} is not a domain, host or subnet;"
            " write it like .example.org, mirror.example.org or 10.0.0.0/8"
        )
    return value.lower()


class Proxy(Model):
    """The HTTP proxy for reaching external servers."""

    url: Annotated[str, AfterValidator(_proxy_url)] = Field(
        description=f"Proxy URL without credentials, such as {_EXAMPLE}"
    )
    direct: tuple[Annotated[str, AfterValidator(_destination)], ...] = Field(
        (),
        description="Domains, hosts and subnets that bypass the proxy, besides the site's own",
    )


def _proxy(value: Any) -> Any:  # noqa: ANN401 - raw YAML
    if isinstance(value, dict) and {"login", "user", "username", "password"} & value.keys():
        raise ValueError(_NO_LOGIN)
    return {"url": value} if isinstance(value, str) else value


#: A proxy, or only its address.
AnyProxy = Annotated[Proxy, BeforeValidator(_proxy, json_schema_input_type=str | Proxy)]


def _authorities(text: str) -> str:
    """Return the certificates of a text in PEM form, without what stands between them."""
    # Few sites need this library, which is slow to load.
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    if "PRIVATE KEY" in text:
        raise ValueError("this has a private key; give only the CA certificate")
    try:
        certificates = x509.load_pem_x509_certificates(text.encode())
    except ValueError:
        raise ValueError(
            "this is not a certificate in PEM form;"
            " convert a binary one with: openssl x509 -inform der -in FILE -out ca.pem"
        ) from None
    return "".join(one.public_bytes(Encoding.PEM).decode() for one in certificates)


#: Certificates in PEM form. The loader puts the text of a file in place of its name.
Authorities = Annotated[str, AfterValidator(_authorities)]


def is_among(url: str, destinations: Iterable[str]) -> bool:
    """Return whether the server of an address is among some domains, hosts and subnets.

    Nothing is looked up: a name never matches a subnet. ``is_direct`` of
    ``plugins/module_utils/package_access.py`` decides the same on the nodes.
    """
    host = (urlsplit(url).hostname or "").rstrip(".")
    try:
        address = ip_address(host)
    except ValueError:
        below = (f".{host}".endswith(f".{one.lstrip('.')}") for one in destinations)
        return "." not in host or any(below)
    subnets = (one for one in destinations if re.fullmatch(r"[\d./]+|.*:.*", one))
    return any(address in ip_network(one) for one in subnets)

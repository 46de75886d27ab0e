"""Settings ``site.proxy`` and ``site.trust``: how the site reaches external servers."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.types import Model

#: The start of a PEM certificate; it distinguishes PEM text from a file name.
PEM_BEGIN: Final = "-----BEGIN "
_EXAMPLE_URL: Final = "http://squid.example.org:3128"
_NO_CREDENTIALS_MESSAGE: Final = (
    "a proxy with credentials is not supported: install media would carry the password, and"
    " OpenNebula's marketplaces send none; have the proxy admit the addresses of the nodes"
)
_HOST_PATTERN: Final = r"[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*"


def _validate_proxy_url(value: str) -> str:
    """Validate ``http://HOST:PORT`` without credentials, and return it normalized."""
    if "@" in value:
        raise ValueError(_NO_CREDENTIALS_MESSAGE)
    url = value.lower().rstrip("/")
    match = re.fullmatch(rf"http://(?:{_HOST_PATTERN}|\[([0-9a-f:]+)\])(?::(\d{{1,5}}))?", url)
    if match is None:
        raise ValueError(
            f"{value!r} is not the address of an HTTP proxy; write it like {_EXAMPLE_URL}"
        )
    ipv6_host, port = match.groups()
    if ipv6_host:
        ip_address(ipv6_host)  # raises ValueError if it is malformed
    # The port is required: without one, apt uses port 80, and dnf 1080.
    if not 0 < int(port or 0) < 1 << 16:
        raise ValueError(f"{value!r} has no valid port; write it like {_EXAMPLE_URL}")
    return url


def _validate_destination(value: str) -> str:
    """Validate and normalize a domain, host, address or subnet that bypasses the proxy."""
    with suppress(ValueError):
        return str(ip_network(value) if "/" in value else ip_address(value))
    if not re.fullmatch(rf"\.?{_HOST_PATTERN}", value.lower()) or re.fullmatch(r"[\d.]+", value):
        raise ValueError(
            f"{value!r} is not a domain, host or subnet;"
            " write it like .example.org, mirror.example.org or 10.0.0.0/8"
        )
    return value.lower()


class Proxy(Model):
    """The HTTP proxy for reaching external servers."""

    url: Annotated[str, AfterValidator(_validate_proxy_url)] = Field(
        description=f"Proxy URL without credentials, such as {_EXAMPLE_URL}"
    )
    direct: tuple[Annotated[str, AfterValidator(_validate_destination)], ...] = Field(
        (),
        description="Domains, hosts and subnets that bypass the proxy, besides the site's own",
    )


def _expand_proxy(value: Any) -> Any:  # noqa: ANN401 - raw YAML
    """Expand a plain proxy URL to ``{url: URL}``; refuse settings with credentials."""
    if isinstance(value, dict) and {"login", "user", "username", "password"} & value.keys():
        raise ValueError(_NO_CREDENTIALS_MESSAGE)
    return {"url": value} if isinstance(value, str) else value


#: A proxy section, or only its URL.
AnyProxy = Annotated[Proxy, BeforeValidator(_expand_proxy, json_schema_input_type=str | Proxy)]


def _validate_ca_pem(text: str) -> str:
    """Validate PEM text, and return only its certificates, without the text between them."""
    # Imported late: this library is slow to load, and few sites need it.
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
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)


#: CA certificates in PEM form. The loader replaces a file's name with the file's text.
CaCertificates = Annotated[str, AfterValidator(_validate_ca_pem)]


def matches_destination(url: str, destinations: Iterable[str]) -> bool:
    """Return whether a URL's host matches one of some domains, hosts and subnets.

    A host name without a dot always matches. There are no DNS lookups, so a name never matches a
    subnet. ``is_direct`` in ``plugins/module_utils/package_access.py`` makes the same decision on
    the nodes.
    """
    host = (urlsplit(url).hostname or "").rstrip(".")
    try:
        address = ip_address(host)
    except ValueError:
        domain_matches = (f".{host}".endswith(f".{domain.lstrip('.')}") for domain in destinations)
        return "." not in host or any(domain_matches)
    subnets = (
        destination for destination in destinations if re.fullmatch(r"[\d./]+|.*:.*", destination)
    )
    return any(address in ip_network(subnet) for subnet in subnets)

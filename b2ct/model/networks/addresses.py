"""The address and subnet types of site.yml, with error messages written for admins.

pydantic's own types accept numbers as addresses (``10`` becomes 0.0.0.10), and report only "not a
valid address". These types accept only text, and say what is wrong.
"""

from __future__ import annotations

import ipaddress
import re
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Annotated, Any, Final, Literal

from pydantic import BeforeValidator

from b2ct.model.marks import NO_PREFIX_LENGTH
from b2ct.model.types import matching

_EXAMPLE_ADDRESSES: Final = {4: "10.20.0.11", 6: "2001:db8::11"}
_EXAMPLE_RANGES: Final = {4: "10.20.0.200-10.20.0.249", 6: "2001:db8::100-2001:db8::1ff"}
_EXAMPLE_SUBNETS: Final = {4: "10.20.0.0/24", 6: "2001:db8:20::/64"}


def _as_text(value: Any, example: str) -> str:  # noqa: ANN401 - raw YAML value
    """Return a YAML scalar as text; refuse a list, a mapping or an empty value.

    ``example`` is a valid value to show in the error message.
    """
    if isinstance(value, str):
        return value.strip()
    if isinstance(value, dict | list):
        raise ValueError(f"this must be one address; write it like {example}")
    if value is None:
        raise ValueError(f"this is empty; give an address such as {example} or remove the line")
    return str(value)


def _parse_address(value: Any, version: int | None = None) -> IPv4Address | IPv6Address:  # noqa: ANN401
    """Parse an IP address, of the given IP version if there is one."""
    if isinstance(value, IPv4Address | IPv6Address):
        return value
    example = _EXAMPLE_ADDRESSES[version or 4]
    text = _as_text(value, example)
    if "/" in text:
        raise ValueError(
            f"{text!r} has a prefix length; write the address alone, the network defines the length"
        )
    if "%" in text:
        raise ValueError(f"{text!r} has a zone index; write the address alone")
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        kind = f"IPv{version}" if version else "IP"
        raise ValueError(f"{text!r} is not an {kind} address; write it like {example}") from None
    if version and address.version != version:
        raise ValueError(f"{text} is an IPv{address.version} address; write one like {example}")
    return address


def parse_bare_address(value: Any) -> IPv4Address | IPv6Address:  # noqa: ANN401 - raw YAML value
    """Parse a node's address on a network, written without ``ipv4:`` or ``ipv6:``."""
    if isinstance(value, str) and value.strip().isalpha():
        raise ValueError(
            f"{value.strip()!r} is not an address; write one like {_EXAMPLE_ADDRESSES[4]}, or dhcp"
        )
    return _parse_address(value)


def expand_range(value: Any, version: int) -> Any:  # noqa: ANN401 - raw YAML value
    """Expand ``first-last`` to a mapping; for IPv4, ``last`` may be only the last octet."""
    if not isinstance(value, str):
        return value
    ends = re.split(r"\s*[-\u2013\u2014]\s*", value.strip())
    if len(ends) != 2:
        raise ValueError(f"{value!r} is not a range; write it like {_EXAMPLE_RANGES[version]}")
    first, last = ends
    if version == 4 and last.isdecimal():
        last = f"{first.rpartition('.')[0]}.{last}"
    return {
        "first": str(_parse_address(first, version)),
        "last": str(_parse_address(last, version)),
    }


def _keyword_or_address(value: Any, version: int, keyword: str) -> Any:  # noqa: ANN401 - validator
    """Parse an IP address, or pass a keyword such as ``dhcp`` through."""
    if value == keyword:
        return keyword
    if isinstance(value, str) and value.strip().isalpha():
        raise ValueError(
            f"{value.strip()!r} is not an address; write one like {_EXAMPLE_ADDRESSES[version]},"
            f" or {keyword}"
        )
    return _parse_address(value, version)


def _parse_subnet(value: Any, version: int) -> Any:  # noqa: ANN401 - validator
    """Parse a subnet of one IP version; it needs a prefix length, and no host bits."""
    if isinstance(value, IPv4Network | IPv6Network):
        return value
    text = _as_text(value, _EXAMPLE_SUBNETS[version])
    example = _EXAMPLE_SUBNETS[version]
    if "/" not in text:
        raise ValueError(f"{text!r} has no prefix length; write a subnet like {example}")
    try:
        network = ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise ValueError(f"{text!r} is not a subnet; write it like {example}") from None
    if network.version != version:
        raise ValueError(f"{text} is an IPv{network.version} subnet; write one like {example}")
    if ipaddress.ip_interface(text).ip != network.network_address:
        raise ValueError(f"{text} has host bits set; the subnet is {network}")
    return network


def _parse_subnet_or_address(value: Any) -> Any:  # noqa: ANN401 - validator
    """Parse a subnet of either IP version; a bare address becomes a one-address subnet."""
    if isinstance(value, IPv4Network | IPv6Network):
        return value
    text = _as_text(value, _EXAMPLE_SUBNETS[4])
    version = 6 if ":" in text else 4
    if "/" not in text:
        return ipaddress.ip_network(_parse_address(text))
    return _parse_subnet(text, version)


Address4 = Annotated[IPv4Address, BeforeValidator(partial(_parse_address, version=4))]
Address6 = Annotated[IPv6Address, BeforeValidator(partial(_parse_address, version=6))]
AnyAddress = Annotated[IPv4Address | IPv6Address, BeforeValidator(_parse_address)]
Address4OrDhcp = Annotated[
    IPv4Address | Literal["dhcp"],
    BeforeValidator(partial(_keyword_or_address, version=4, keyword="dhcp")),
]
Address6OrAuto = Annotated[
    IPv6Address | Literal["auto"],
    BeforeValidator(partial(_keyword_or_address, version=6, keyword="auto")),
]
Subnet4 = Annotated[
    IPv4Network,
    BeforeValidator(
        partial(_parse_subnet, version=4),
        json_schema_input_type=Annotated[
            str, matching(r"^\d+(\.\d+){3}/\d{1,2}$", "a subnet such as 10.20.0.0/24")
        ],
    ),
]
Subnet6 = Annotated[
    IPv6Network,
    BeforeValidator(
        partial(_parse_subnet, version=6),
        json_schema_input_type=Annotated[
            str, matching(r"^[0-9A-Fa-f:.]+/\d{1,3}$", "a subnet such as 2001:db8:20::/64")
        ],
    ),
]
AnySubnet = Annotated[
    IPv4Network | IPv6Network,
    BeforeValidator(
        _parse_subnet_or_address,
        json_schema_input_type=Annotated[
            str,
            matching(
                r"^[0-9A-Fa-f:.]+(/\d{1,3})?$", "an address, or a subnet such as 10.20.0.0/24"
            ),
        ],
    ),
    NO_PREFIX_LENGTH,
]

"""Addresses and subnets of the site file, each with the error text its admin will read.

pydantic's own types take numbers for addresses (``10`` becomes 0.0.0.10) and tell nothing
but "not a valid address"; these take text only and say what is wrong.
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

_EXAMPLES: Final = {4: "10.20.0.11", 6: "2001:db8::11"}
_RANGES: Final = {4: "10.20.0.200-10.20.0.249", 6: "2001:db8::100-2001:db8::1ff"}
_SUBNETS: Final = {4: "10.20.0.0/24", 6: "2001:db8:20::/64"}


def _as_text(value: Any, example: str) -> str:  # noqa: ANN401 - raw YAML value
    if isinstance(value, str):
        return value.strip()
    if isinstance(value, dict | list):
        raise ValueError(f"this must be one address; write it like {example}")
    if value is None:
        raise ValueError(f"this is empty; give an address such as {example} or remove the line")
    return str(value)


def _address(value: Any, version: int | None = None) -> IPv4Address | IPv6Address:  # noqa: ANN401
    if isinstance(value, IPv4Address | IPv6Address):
        return value
    example = _EXAMPLES[version or 4]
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


def bare_address(value: Any) -> IPv4Address | IPv6Address:  # noqa: ANN401 - raw YAML value
    """Read a node's address on a network, given without ``ipv4:`` or ``ipv6:`` before it."""
    if isinstance(value, str) and value.strip().isalpha():
        raise ValueError(
            f"{value.strip()!r} is not an address; write one like {_EXAMPLES[4]}, or dhcp"
        )
    return _address(value)


def range_ends(value: Any, version: int) -> Any:  # noqa: ANN401 - raw YAML value
    """Return the long form of ``first-last``; of an IPv4 address, the last number is enough."""
    if not isinstance(value, str):
        return value
    ends = re.split(r"\s*[-\u2013\u2014]\s*", value.strip())
    if len(ends) != 2:
        raise ValueError(f"{value!r} is not a range; write it like {_RANGES[version]}")
    first, last = ends
    if version == 4 and last.isdecimal():
        last = f"{first.rpartition('.')[0]}.{last}"
    return {"first": str(_address(first, version)), "last": str(_address(last, version))}


def _word_or_address(value: Any, version: int, word: str) -> Any:  # noqa: ANN401 - validator
    if value == word:
        return word
    if isinstance(value, str) and value.strip().isalpha():
        raise ValueError(
            f"{value.strip()!r} is not an address; write one like {_EXAMPLES[version]}, or {word}"
        )
    return _address(value, version)


def _subnet(value: Any, version: int) -> Any:  # noqa: ANN401 - validator
    if isinstance(value, IPv4Network | IPv6Network):
        return value
    text = _as_text(value, _SUBNETS[version])
    example = _SUBNETS[version]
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


def _any_subnet(value: Any) -> Any:  # noqa: ANN401 - validator
    """Take a bare address for the subnet of this one address."""
    if isinstance(value, IPv4Network | IPv6Network):
        return value
    text = _as_text(value, _SUBNETS[4])
    version = 6 if ":" in text else 4
    if "/" not in text:
        return ipaddress.ip_network(_address(text))
    return _subnet(text, version)


Address4 = Annotated[IPv4Address, BeforeValidator(partial(_address, version=4))]
Address6 = Annotated[IPv6Address, BeforeValidator(partial(_address, version=6))]
AnyAddress = Annotated[IPv4Address | IPv6Address, BeforeValidator(_address)]
Address4OrDhcp = Annotated[
    IPv4Address | Literal["dhcp"],
    BeforeValidator(partial(_word_or_address, version=4, word="dhcp")),
]
Address6OrAuto = Annotated[
    IPv6Address | Literal["auto"],
    BeforeValidator(partial(_word_or_address, version=6, word="auto")),
]
Subnet4 = Annotated[
    IPv4Network,
    BeforeValidator(
        partial(_subnet, version=4),
        json_schema_input_type=Annotated[
            str, matching(r"^\d+(\.\d+){3}/\d{1,2}$", "a subnet such as 10.20.0.0/24")
        ],
    ),
]
Subnet6 = Annotated[
    IPv6Network,
    BeforeValidator(
        partial(_subnet, version=6),
        json_schema_input_type=Annotated[
            str, matching(r"^[0-9A-Fa-f:.]+/\d{1,3}$", "a subnet such as 2001:db8:20::/64")
        ],
    ),
]
AnySubnet = Annotated[
    IPv4Network | IPv6Network,
    BeforeValidator(
        _any_subnet,
        json_schema_input_type=Annotated[
            str,
            matching(
                r"^[0-9A-Fa-f:.]+(/\d{1,3})?$", "an address, or a subnet such as 10.20.0.0/24"
            ),
        ],
    ),
    NO_PREFIX_LENGTH,
]

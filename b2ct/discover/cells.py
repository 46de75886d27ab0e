"""Parse single cells of a server list. An invalid cell raises a ValueError with the reason."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_interface
from typing import Final

from b2ct.model import Role
from b2ct.model.types import HostName, Mac
from b2ct.new.field import fits_type
from b2ct.new.nics import MAX_VLAN_ID
from b2ct.shared.node.user_text import printable

#: Placeholder for a formula whose result is not stored in the workbook.
NOT_CALCULATED: Final = "#NOT CALCULATED"
_FORMULA_ERROR: Final = re.compile(r"#(?:N/A|NV|N/D|[A-Z/0]+[!?]|##+)")
_EMPTY_MARKER: Final = re.compile(r"-*|\?+|n/a|n\.a\.|none|null|tbd", re.IGNORECASE)
_SCIENTIFIC_NUMBER: Final = re.compile(r"\d(?:[.,]\d+)?E\+\d+|\d[.,]\d+E\d+", re.IGNORECASE)
_DATE_OR_DECIMAL: Final = re.compile(r"\d{4}-\d\d-\d\d \d\d:.*|\d+[.,]0+|\d{1,3}(?:,\d{3})+")
_RETYPE_HINT: Final = "format the column as text, and enter the value again"
#: MAC notations: pairs (BSD omits leading zeros), fours (Cisco), halves (HPE), or no separators.
_MAC: Final = re.compile(
    r"(?<![\w:-])(?:X{1,2}(?::X{1,2}){5}|XX([. -])XX(?:\1XX){4}|X{4}([.: -])X{4}\2X{4}"
    r"|X{6}[:-]X{6}|(?:0x)?X{12})(?![\w:-])".replace("X", "[0-9A-Fa-f]")
)
#: The factory names of BMCs, which management consoles show for a server without a host name.
_BMC_HOST_NAME: Final = re.compile(
    r"(idrac|xcc|ilo)-.+|ilo[a-z]{2}(?=\w*\d)\w{8}(\..+)?", re.IGNORECASE
)
_check_mac: Final = fits_type(Mac)
_check_host_name: Final = fits_type(HostName)
_ROLE_SYNONYMS: Final = {
    (Role.CONTROL,): "control(ler| ?plane)?|ctrl|(opennebula )?front ?end|head|master|manager",
    (Role.HYPERVISOR,): "(kvm )?hypervisor|hv|(gpu )?(comput(e|ing)|worker)|kvm|virtuali[sz]ation"
    "|rechenknoten",
    (Role.CACHE,): "((squid|web|http|caching) )?(cache|proxy)|squid",
    (Role.CONTROL, Role.HYPERVISOR, Role.CACHE): "all ?in ?one|aio",
}


def any_parses(parse: Callable[[str], object], values: Iterable[str]) -> bool:
    """Return whether ``parse`` accepts at least one of the values."""
    for value in values:
        try:
            parse(value)
        except ValueError:
            continue
        return True
    return False


def clean_cell(cell: str) -> str:
    """Return a cell without typographic characters, extra spaces and spreadsheet quoting.

    Invisible characters are removed, and dashes become hyphens. Quoting such as ``="0123"`` or
    ``'0123``, which keeps a spreadsheet from converting a value, is stripped.
    """
    text = re.sub("[\u00ad\u200b-\u200f\u202a-\u202e\u2060\ufeff]", "", cell)
    text = re.sub("[\u2010-\u2015\u2212]", "-", unicodedata.normalize("NFKC", text))
    text = printable(" ".join(text.split()), len(text))
    quoted = re.fullmatch(r"""="(.*)"|'(.*?)'?|[“„](.*)[”“]""", text)
    return (quoted[1] or quoted[2] or quoted[3] or "").strip() if quoted else text


def is_empty(cell: str) -> bool:
    """Return whether a cell is empty, or a placeholder such as ``-``, ``n/a`` or ``tbd``."""
    return _EMPTY_MARKER.fullmatch(cell) is not None


def is_addresses(cell: str) -> bool:
    """Return whether a cell has one or more IP addresses, and nothing else."""
    return any_parses(read_addresses, [cell])


def is_roles(cell: str) -> bool:
    """Return whether a cell names one or more roles, and nothing else."""
    return any_parses(read_roles, [cell])


def is_bmc_host_name(cell: str) -> bool:
    """Return whether a cell is the name of a BMC, such as ``idrac-7QX5KM3``."""
    return _BMC_HOST_NAME.fullmatch(cell) is not None


def has_mac(text: str) -> bool:
    """Return whether there is a MAC address somewhere in a text."""
    return _MAC.search(text) is not None


def is_mac(cell: str) -> bool:
    """Return whether a cell is a MAC address, in any usual spelling."""
    return _MAC.fullmatch(cell) is not None


def split_macs(cell: str) -> list[str]:
    """Return the MAC addresses of a cell that has nothing else; otherwise the whole cell."""
    macs = [match[0] for match in _MAC.finditer(cell)]
    return macs if macs and re.fullmatch(r"[ ,;/|+]*", _MAC.sub("", cell)) else [cell]


def is_surely_mac(cell: str) -> bool:
    """Return whether a cell is a MAC address, and cannot be a serial or order number."""
    return is_mac(cell) and not re.fullmatch(r"[0-9A-Fa-f]{12}|\d{4,}(?:[ -]\d+)+", cell)


def may_be_mac(cell: str) -> bool:
    """Return whether a cell contains a MAC address, or looks like a damaged one.

    A damaged one has been converted to a number by a spreadsheet, or has wrong or missing digits.
    """
    damaged = _SCIENTIFIC_NUMBER.fullmatch(cell) or re.fullmatch(
        r"\d{9,11}|\w\w(?:[:-]\w*){4,6}", cell
    )
    return has_mac(cell) or damaged is not None


def read_text(cell: str) -> str:
    """Return a cell unchanged; raise ValueError if it holds a formula error."""
    if cell == NOT_CALCULATED:
        raise ValueError("this formula has no result; open the workbook and save it again")
    if _FORMULA_ERROR.fullmatch(cell):
        raise ValueError(f"{cell} is an error of the spreadsheet; correct the cell")
    return cell


def read_mac(cell: str) -> str:
    """Return the MAC address in a cell, in lower case with colons.

    Raise ValueError if the cell has several, if it is all zeros or invalid, or if a spreadsheet has
    converted it to a number.
    """
    if _SCIENTIFIC_NUMBER.fullmatch(read_text(cell)) or re.fullmatch(r"\d{8,11}", cell):
        raise ValueError(
            f"{cell!r} is not a MAC address: the spreadsheet has converted it to a "
            f"number; {_RETYPE_HINT}"
        )
    if len(_MAC.findall(cell)) > 1:
        raise ValueError("this cell has several MAC addresses; give each NIC a column or a row")
    padded = ":".join(pair.zfill(2) for pair in cell.split(":")) if is_mac(cell) else cell
    digits = re.sub(r"^0x|[:. -]", "", padded)
    if re.fullmatch(r"[0-9A-Fa-f]{12}", digits):
        cell = ":".join(re.findall("..", digits))
    if set(cell) == {"0", ":"}:
        raise ValueError(f"{cell} is not the MAC address of a NIC; enter it, or empty the cell")
    return _check_mac(cell)


def read_serial(cell: str) -> str:
    """Return a serial number; fail if a spreadsheet has turned it into a number or a date."""
    if _SCIENTIFIC_NUMBER.fullmatch(read_text(cell)) or _DATE_OR_DECIMAL.fullmatch(cell):
        raise ValueError(f"the spreadsheet has damaged the serial number {cell!r}; {_RETYPE_HINT}")
    if is_surely_mac(cell) and ":" in cell:
        raise ValueError(f"{cell} is a MAC address; look for a missing cell in this line")
    return cell


def read_node(cell: str, domain: str | None) -> str:
    """Return the short name of a host in lower case; without a ``domain``, it may have any."""
    name = read_text(cell).lower().rstrip(".")
    if is_addresses(name):
        raise ValueError(f"{cell} is an address, not a host name")
    if is_bmc_host_name(name):
        raise ValueError(f"{cell} is the name of a BMC; write that of the server")
    return _check_host_name(name.removesuffix(f".{domain or read_domain(cell)}"))


def read_domain(cell: str) -> str:
    """Return the domain of a full host name; empty for a short name."""
    return cell.lower().rstrip(".").partition(".")[2]


def read_address(cell: str) -> IPv4Address | IPv6Address:
    """Return the only IP address of a cell."""
    address, *others = read_addresses(cell)
    if others:
        raise ValueError(f"{cell!r} has several addresses; write one")
    return address


def read_subnets(cell: str) -> tuple[IPv4Network | IPv6Network, ...]:
    """Return the subnets of those addresses in a cell that have a prefix length."""
    return tuple(ip_interface(text).network for text in re.split(r"[,; ]+", cell) if "/" in text)


def read_prefix_length(cell: str) -> int:
    """Return the prefix length in ``255.255.255.0``, ``24``, ``/24`` or ``10.20.0.0/24``."""
    try:
        return IPv4Network(f"0.0.0.0/{cell.rpartition('/')[2]}").prefixlen
    except ValueError:
        raise ValueError(f"{cell!r} is not a netmask; write it like 255.255.255.0 or 24") from None


def read_vlan(cell: str) -> int:
    """Return the tag in ``408`` or ``VLAN 408``."""
    match = re.fullmatch(r"(?:vlan ?)?([0-9]{1,4})", cell, re.IGNORECASE)
    if not match or not 1 <= int(match[1]) <= MAX_VLAN_ID:
        raise ValueError(f"{cell!r} is not a VLAN tag; write one from 1 to {MAX_VLAN_ID}")
    return int(match[1])


def read_addresses(cell: str) -> tuple[IPv4Address | IPv6Address, ...]:
    """Return the IP addresses of a cell, without their prefix lengths."""
    try:
        return tuple(ip_interface(address).ip for address in re.split(r"[,; ]+", cell))
    except ValueError:
        raise ValueError(f"{cell!r} is not an IP address; write it like 10.20.0.21") from None


def read_roles(cell: str) -> tuple[Role, ...]:
    """Return the roles that a cell names, by any synonym; fail if it has other words."""
    unparsed = re.sub(r"[_ -]+", " ", cell.lower())
    roles: set[Role] = set()
    for named_roles, synonyms in _ROLE_SYNONYMS.items():
        unparsed, match_count = re.subn(rf"\b({synonyms})( ?(node|host|server))?s?\b", "", unparsed)
        if match_count:
            roles.update(named_roles)
    if not roles or re.search(r"\w", unparsed.replace(" and ", "")):
        raise ValueError(f"{cell!r} is not a role; write {', '.join(Role)}, or several of them")
    return tuple(role for role in Role if role in roles)

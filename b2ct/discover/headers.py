"""The columns that a server list can have, and the headers and NIC names that people use."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from ipaddress import ip_network
from typing import Final

from b2ct.discover import cells
from b2ct.discover.choices import Choose
from b2ct.errors import B2ctError
from b2ct.model import Site


class ColumnUse(StrEnum):
    """The meaning of a column. The last four occur only in lists with one row per NIC."""

    NODE = "node"
    SERIAL = "serial"
    MODEL = "model"
    HARDWARE = "hardware"
    ADDRESS = "address"
    NETMASK = "netmask"
    GATEWAY = "gateway"
    DNS = "dns"
    VLAN = "vlan"
    ROLE = "role"
    BMC = "board"
    MAC = "mac"
    IGNORE = "ignore"
    NIC = "card"
    NIC_TYPE = "card-type"
    MANAGEMENT_ONLY = "management-only"
    PRIMARY = "primary"


@dataclass(frozen=True)
class Column:
    """A column of a server list; ``index`` counts from 0.

    ``nic`` names the NIC whose MAC addresses the column holds. ``why`` is the reason if it is
    ignored.
    """

    index: int
    header: str
    use: ColumnUse = ColumnUse.IGNORE
    nic: str = ""
    why: str = ""
    #: If several columns have the same use, the lowest rank wins; -1 means set by ``--column``.
    rank: int = 0
    #: Whether the column lists BMCs, even if another BMC column is the one used.
    has_bmcs: bool = False
    #: The cells that are not empty.
    values: tuple[str, ...] = ()
    #: Which of the MAC addresses in each cell is that of ``nic``; None if a cell may have only one.
    mac_index: int | None = None

    @property
    def label(self) -> str:
        """The column's name in messages: its header, or else its number."""
        return self.header or f"column {self.index + 1}"

    def option(self, meaning: str) -> str:
        """Return the ``--column`` option that assigns ``meaning`` to this column."""
        return f"--column '{self.header or self.index + 1}={meaning}'"


#: The patterns of each use, matched against :func:`header_key`: the usual headers, then fallbacks.
#: NetBox's headers come from DeviceTable, InterfaceTable and MACAddressTable in
#: dcim/tables/devices.py, and from its import forms.
HEADER_PATTERNS: Final = {
    ColumnUse.NODE: (
        r"(host|node|server|device|machine|computer|system|rechner|knoten)?name(fqdn)?|host|device"
        r"|nome(host)?|nodo|nom(dhote)?",  # codespell:ignore nome
        r"server|machine|system|computer|fqdn|dnsname|parent|nodes|hosts|rechner|knoten",
    ),
    ColumnUse.SERIAL: (
        r"(system|server|device|product|machine)?(serial(number|num|no|nr)?|sn|(service|svc)tag)"
        r"|seriale|serien(nummer|nr)|numero(di|de)?serie"  # codespell:ignore serie
        r"|serial(number|no)?(or)?servicetag|servicetag(or)?(serial(number|no)?|sn)",
        r"chassis(serial(number|num|no|nr)?|sn)",
    ),
    ColumnUse.MODEL: (
        r"(system|server|device|hardware|hw|(make|brand|vendor|manufacturer|hersteller)(and)?)?"
        r"model(name|lo|l|e|o)?",
        r"product(name)?|devicetype|serverhardwaretype|machinetype(model)?|mtm",
        r"(system|server|device|hardware|hw)?model(number|no|nr)",
    ),
    ColumnUse.HARDWARE: (r"(hardware|hw)(profile|type|kind|class)?", r"(?!)"),
    ColumnUse.ROLE: (
        r"(device|node|server|host)?roles?|ruol[oi]|rollen?|rol",
        r"function|purpose|usage|use|group|(node|server|host)?type"
        r"|funzione|funktion|fonction",  # codespell:ignore
    ),
}
#: Delivery lists name a server's model under these headers, which other lists use for remarks.
ARTICLE_HEADER: Final = re.compile(
    r"(item|product)?description|(part|item|article|artikel)(number|nummer|no|nr)?|sku|pn"
    r"|bezeichnung|beschreibung|descrizione|designation"
)
DNS_HEADER: Final = re.compile(
    r"(primary|secondary|preferred|alternate)?(dns(servers?)?|nameservers?|resolvers?)(ip)?\d?"
)
VLAN_HEADER: Final = re.compile(r"vlan(id|tag|number|no|nr)?|vid")
SECRET_WORD: Final = re.compile(r"\w*(passw(or[dt]|d)|kennwort)s?|pass|passe|pwd?|secret|token|key")
#: These headers count only in a list with one row per NIC.
PER_NIC_HEADERS: Final = {
    ColumnUse.NIC: r"(network)?(interface|card|nic|adapter|port|if|iface)(name)?|name|fqdd",
    ColumnUse.NIC_TYPE: r"type",
    ColumnUse.MANAGEMENT_ONLY: r"(management|mgmt)only",
    ColumnUse.PRIMARY: r"(is)?primary",
}
BMC_WORD: Final = re.compile(
    r"(bmc|i?drac|ilo|ilom|ipmi|xcc|imm|irmc|cimc|oob|redfish|management|mgmt|board)"
    r"\d*(mac|ip)?(address)?"
)
MAC_WORDS: Final = re.compile(
    r"(?<![a-z])(mac(add?resse?)?|hwaddr|add?ress(es?)?|addr|indirizzo|permanent|current)(?![a-z])",
    re.IGNORECASE,
)
_IP_WORDS: Final = re.compile(r"ip(v?[46])?(addr|address)?|add?ress(es?)?|addr|indirizzo")
NETMASK_WORDS: Final = frozenset(
    {"netmask", "mask", "subnet", "subnetmask", "prefix", "cidr"}
    | {"netzmaske", "subnetzmaske", "subnetz", "maske", "masque", "maschera"}
)
GATEWAY_WORDS: Final = frozenset({"gateway", "gw", "router", "standardgateway", "passerelle"})
#: Dell's names for NIC ports (FQDD): NIC.Embedded.PORT-1-1, and NIC.Integrated or NIC.Slot with
#: CARD-PORT-PARTITION.
_DELL_NIC: Final = re.compile(r"NIC\.(Embedded|Integrated|Slot)\.(\d+)-(\d+)(?:-1)?", re.IGNORECASE)
#: HPE's name for an onboard port.
_HPE_NIC: Final = re.compile(r"Embedded LOM ?1?\W+Port (\d+)", re.IGNORECASE)
#: The header of a MAC address column that does not name a specific NIC.
_GENERIC_MAC_HEADER: Final = re.compile(
    r"|mac|primary|hardware|hw|physical|ethernet|nic|lan|pxe|boot|host|node|server"
)
#: Onboard NIC ports as server manufacturers number them, from 1.
_NUMBERED_PORT: Final = re.compile(
    r"(?:nic|lan|lom|port|mac|integrated|(?:embedded|onboard)(?:nic|lan|lom)?(?:port)?)(\d+)"
)
_KERNEL_NIC_NAME: Final = re.compile(r"(eth|em|ib)\d+|en[ops]\d\w*|p\d+p\d+")


def split_words(text: str) -> list[str]:
    """Split a text into lower-case words, without accents or punctuation."""
    unaccented = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", text))
    return re.findall(r"[^\W_]+", unaccented.casefold())


def header_key(text: str) -> str:
    """Return a header in lower case, without spaces, accents or punctuation."""
    return "".join(split_words(text))


def is_serial_header(text: str) -> bool:
    """Return whether a text is a usual header for serial numbers or service tags."""
    return re.fullmatch(HEADER_PATTERNS[ColumnUse.SERIAL][0], header_key(text)) is not None


def is_bmc_name(name: str) -> bool:
    """Return whether a header or port name refers to the BMC, such as ``iDRAC MAC``."""
    return any(
        BMC_WORD.fullmatch(word) for word in split_words(name.lower().replace("on-board", ""))
    )


def is_management_name(name: str) -> bool:
    """Return whether only "management" or "mgmt" makes a name that of a BMC.

    Many admins use these words for the address at which they reach the operating system.
    """
    bmc_words = [word for word in split_words(name) if BMC_WORD.fullmatch(word)]
    return bool(bmc_words) and all(word.startswith(("management", "mgmt")) for word in bmc_words)


def qualifiers(header: str) -> set[str]:
    """Return the words of a header other than "IP" and "address"."""
    return {word for word in split_words(header) if not _IP_WORDS.fullmatch(word)}


def port_number(nic: str) -> int | None:
    """Return the number in a NIC name such as ``NIC2``; None for other names."""
    match = _NUMBERED_PORT.fullmatch(header_key(nic))
    return int(match[1]) if match else None


def is_kernel_nic_name(nic: str) -> bool:
    """Return whether Linux gives such names to NICs."""
    return _KERNEL_NIC_NAME.fullmatch(nic) is not None


def is_predictable_nic_name(nic: str) -> bool:
    """Return whether a NIC has this name after an installation; eth0 and em1 are renamed."""
    return is_kernel_nic_name(nic) and nic.startswith("en")


def is_generic_nic_name(nic: str) -> bool:
    """Return whether a name is a usual one for a server's only NIC, such as ``MAC``."""
    return (
        bool(_GENERIC_MAC_HEADER.fullmatch(header_key(nic)))
        or port_number(nic) == 1
        or nic == "eth0"
    )


class NameResolver:
    """Resolves headers and NIC names in a list, using site.yml and the ``--column`` options.

    ``site`` is None for a list from which a site is yet to be written. ``choose`` is None if there
    is nobody to ask.
    """

    def __init__(
        self, site: Site | None, column_options: Mapping[str, str], choose: Choose | None
    ) -> None:
        self.site = site
        self.choose = choose
        self.domain = site.site.domain if site else None
        self.networks = set(site.networks if site else ())
        self._subnets = [ip_network(subnet) for subnet in site.subnets] if site else None
        nodes = site.resolved.values() if site else ()
        nics = [nic for node in nodes for nic in (*node.nics, *node.used_nics)]
        if site:
            nics += [nic for hardware in site.hardware.values() for nic in hardware.nics]
        else:
            nics += filter(_KERNEL_NIC_NAME.fullmatch, column_options.values())
        self.site_nics = {nic.casefold(): nic for nic in nics}
        self._column_options = column_options
        #: The keys of the ``--column`` options that have matched nothing in the list so far.
        self.unused_options = list(column_options)
        for text, meaning in column_options.items():
            if not self.is_column_meaning(meaning) and not cells.is_roles(meaning):
                raise B2ctError(
                    f"--column {text}={meaning}: {meaning!r} is neither a meaning nor a NIC"
                    " of site.yml",
                    "after the = write one of:"
                    f" {', '.join([*ColumnUse, *self.site_nics.values()])}",
                )

    def is_column_meaning(self, meaning: str) -> bool:
        """Return whether ``--column`` can give this meaning to a column: a use, or a NIC."""
        return meaning in list(ColumnUse) or meaning.casefold() in self.site_nics

    def may_be_of_nodes(self, values: Iterable[str]) -> bool:
        """Return whether a cell is an address in a subnet of the site; without a site, in any."""
        address_cells = [value for value in values if cells.is_addresses(value)]
        if self._subnets is None:
            return bool(address_cells)
        addresses = (address for cell in address_cells for address in cells.read_addresses(cell))
        return any(address in subnet for address in addresses for subnet in self._subnets)

    def assigned_meaning(self, *texts: str) -> str | None:
        """Return the meaning that ``--column`` gives to one of the texts, or None.

        A text is a header, a column number or a listed NIC name, and the first match wins. Matching
        options are removed from ``unused_options``.
        """
        matched_keys: list[str] = []
        for text in texts:
            matched_keys += [
                key for key in self._column_options if key.casefold() == text.casefold()
            ]
        self.unused_options = [key for key in self.unused_options if key not in matched_keys]
        return self._column_options[matched_keys[0]] if matched_keys else None

    def is_assigned(self, text: str) -> bool:
        """Return whether a ``--column`` option names this text."""
        return text.casefold() in map(str.casefold, self._column_options)

    def nic_name(self, text: str, fallback: str) -> str:
        """Return the NIC name in a text such as ``ENO1 MAC address``.

        A NIC of site.yml keeps its spelling there. Dell's ``NIC.Embedded.2-1-1`` becomes ``NIC2``,
        and ``MAC 2`` becomes ``MAC2``. Return ``fallback`` if the result is not a valid interface
        name.
        """
        stripped = re.sub(r"^[\W_]+|[\W_]+$", "", MAC_WORDS.sub("", text))
        if site_nic := self.site_nics.get(text.casefold()) or self.site_nics.get(
            stripped.casefold()
        ):
            return site_nic
        if dell_match := _DELL_NIC.search(text):
            place, first, second = dell_match.groups()
            return {
                "embedded": f"NIC{first}",
                "integrated": f"integrated{second}",
                "slot": f"ens{first}f{int(second) - 1}",
            }[place.lower()]
        if hpe_match := _HPE_NIC.search(text):
            return f"NIC{hpe_match[1]}"
        if stripped.isdecimal() and stripped != text:
            stripped = f"MAC{stripped}"
        name = stripped.replace(" ", "") or (text if text.casefold() == "mac" else "mac")
        return name if re.fullmatch(r"[A-Za-z][\w.-]{0,14}", name, re.ASCII) else fallback

    def is_nic(self, text: str) -> bool:
        """Return whether a text names a NIC of the site, a kernel NIC or a numbered port."""
        name = self.nic_name(text, "?").casefold()
        return bool(name in self.site_nics or _KERNEL_NIC_NAME.fullmatch(name) or port_number(name))

    def is_about_macs(self, header: str) -> bool:
        """Return whether a header suggests that its column holds MAC addresses."""
        is_generic = header_key(header) and _GENERIC_MAC_HEADER.fullmatch(header_key(header))
        return bool(
            is_generic or re.search(r"mac(?!h)|hwaddr", header_key(header)) or self.is_nic(header)
        )

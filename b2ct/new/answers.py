"""The questions of `b2ct new`, and the validation of the answers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from b2ct.check.nodes.general import keyboards, locales
from b2ct.check.nodes.time_zones import current_time_zone
from b2ct.errors import Problem, ProblemsError
from b2ct.model import RELEASES, ReleaseId
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.nodes.public_keys import SshKey
from b2ct.model.nodes.releases import release_hint
from b2ct.model.types import DomainName, HostName, HostOrAddress, UserName
from b2ct.new.addresses import (
    AddressPlan,
    PrivateNetwork,
    VmRange,
    bmc_address_problem,
    free_ha_subnet,
    gateway_problem,
    overlap_problem,
    parse_range,
    private_network,
    require_address_plan,
    vm_range_problem,
)
from b2ct.new.defaults import WorkstationDefaults
from b2ct.new.disk import MIRROR, ONLY_DISK, check_system_disk, has_space_for_cache
from b2ct.new.field import (
    NONE,
    AnswerCheck,
    Condition,
    Field,
    answer_values,
    check_user_name,
    fits_type,
    list_of,
    number_between,
    or_none,
)
from b2ct.new.nics import NIC_FIELDS, Uplink, check_nic, taken_nic_problem, uplink
from b2ct.new.san import HAS_SAN, SAN_FIELDS, NewSan, new_san
from b2ct.shared.suggest import did_you_mean
from b2ct.text.decoding import decode_text

_MIN_ADDRESSES: Final = 16
#: The answer for the number of control nodes that makes an HA pair.
_HA_CONTROL_COUNT: Final = "2"
_SERVICES: Final = frozenset({"squid", "rocci"})
DEFAULT_RELEASE: Final = ReleaseId.DEBIAN_13.value
#: The limits of the other releases, according to docs/test-evidence.md.
OTHER_RELEASES: Final = (
    "debian-12 was installed, but never ran with the real OpenNebula.",
    "Enterprise Linux (almalinux-9, rocky-9 and others) was never installed, and b2ct rehearse"
    " cannot try it.",
)


@dataclass(frozen=True)
class HaLink:
    """A direct cable between the nodes of an HA pair."""

    nic: str
    subnet: IPv4Network


@dataclass(frozen=True)
class Answers:
    """The validated answers, from which the new site.yml is written.

    ``board_user`` is the user name on the BMCs. VMs get either ``vm_range`` on the service network,
    or the NAT network ``private``. ``plan`` has the nodes with their addresses.
    """

    name: str
    domain: str
    admin: str
    ssh_key: str
    release: str
    subnet: IPv4Network
    gateway: IPv4Address
    dns: tuple[str, ...]
    ntp: tuple[str, ...]
    timezone: str
    keyboard: str
    language: str
    uplink: Uplink
    disk: str
    controls: int
    #: The BMC address of each node of an HA pair; empty without HA.
    bmcs: Mapping[str, str]
    board_user: str
    ha_link: HaLink | None
    hypervisors: int
    san: NewSan | None
    services: tuple[str, ...]
    vm_range: VmRange | None
    private: PrivateNetwork | None
    plan: AddressPlan

    @property
    def vm_network_name(self) -> str:
        """The name of the network for VMs; empty without hypervisors.

        VMs use the service network if they have a range on it, and otherwise the private NAT
        network "machines".
        """
        return "service" if self.vm_range else "machines" if self.private else ""


def _check_bmc_addresses(text: str) -> str:
    """Validate the answer with the two BMC addresses of an HA pair."""
    addresses = list_of(fits_type(HostOrAddress))(text)
    if len(addresses.split()) != 2:
        raise ValueError(
            f"{text!r} is not two BMC addresses; write that of control1, then of control2"
        )
    return addresses


def _check_ssh_key(text: str) -> str:
    """Validate an SSH public key, given directly or as the path of its file.

    The base64 text of every SSH key starts with "AAAA", so a text that contains this is no path.
    """
    if "AAAA" not in text and ("/" in text or text.endswith(".pub") or Path(text[:255]).is_file()):
        try:
            text = decode_text(Path(text).expanduser().read_bytes())
        except (OSError, RuntimeError) as error:
            reason = getattr(error, "strerror", None) or error
            raise ValueError(f"cannot read {text}: {reason}; give an id_*.pub file") from None
    return fits_type(SshKey)(text)


def _check_release(text: str) -> str:
    """Validate the ID of an OS release; refuse releases without security updates."""
    release_ids = [release_id.value for release_id in ReleaseId]
    if text not in release_ids:
        raise ValueError(f"{text!r} is not a release; {release_hint(text)}")
    if RELEASES[ReleaseId(text)].legacy:
        raise ValueError(
            f"{text} gets no security updates; start with a current release (a legacy one needs "
            "your consent in site.yml)"
        )
    return text


def _check_subnet(text: str) -> str:
    """Validate an IPv4 subnet, and refuse one that is too small for a site."""
    subnet = IPv4Network(fits_type(Subnet4)(text))
    if subnet.num_addresses < _MIN_ADDRESSES:
        raise ValueError(
            f"{subnet} is too small; give a subnet with {_MIN_ADDRESSES} addresses or more"
        )
    return str(subnet)


def _check_timezone(text: str) -> str:
    """Return the current name of an IANA time zone, such as ``Europe/Rome``."""
    zone = current_time_zone(text)
    if zone is None:
        raise ValueError(f"{text!r} is not a time zone; write one like Europe/Rome")
    return zone


def _one_of(noun: str, get_choices: Callable[[], frozenset[str]], suffix: str = "") -> AnswerCheck:
    """Return a check that accepts only one of ``get_choices()``, with an optional suffix.

    ``noun`` names the kind of value in the error message.
    """

    def check(text: str) -> str:
        if text.removesuffix(suffix) not in get_choices():
            raise ValueError(
                f"{text!r} is not a known {noun}; {did_you_mean(text, get_choices())}".rstrip("; ")
            )
        return text

    return check


def _check_vm_range(text: str) -> str:
    """Validate and normalize an address range for VMs, or ``none``."""
    return str(parse_range(text) or NONE)


def _default_gateway(workstation: WorkstationDefaults, answers: Mapping[str, str]) -> str:
    """Return the first host address of the service network, as the default gateway."""
    subnet = IPv4Network(answers["subnet"])
    return str(subnet.network_address + 1)


def _cache_problem(answers: Mapping[str, str]) -> str:
    """Return a message if Squid is selected but the disk is too small for it, else ""."""
    if "squid" not in answer_values(answers, "services") or has_space_for_cache(answers["disk"]):
        return ""
    return "the disk has no room for Squid's cache; give a larger disk, or leave out squid"


_IS_HA_PAIR: Final = Condition(
    lambda answers: answers["controls"] == _HA_CONTROL_COUNT, "an HA pair", "--controls 2"
)
_BMC_USER_FIELD: Final = Field(
    "board_user",
    "User name on these BMCs",
    "For an HA pair or a SAN: user name on the BMCs. Default: b2ct.",
    check_user_name,
    lambda workstation, answers: "b2ct",
    only=replace(_IS_HA_PAIR, subject="an HA pair or a SAN"),
)

#: The questions in order. A key that appears twice is asked at the first place where it applies.
FIELDS: Final[tuple[Field, ...]] = (
    Field(
        "domain",
        "DNS domain of the nodes",
        "DNS domain of the nodes, such as cloud.example.org.",
        fits_type(DomainName),
        lambda workstation, answers: workstation.domain,
    ),
    Field(
        "admin",
        "Login name of the first admin",
        "Login name of the first admin.",
        fits_type(UserName),
        lambda workstation, answers: workstation.login or "admin",
    ),
    Field(
        "ssh_key",
        "The admin's ssh public key, or its file",
        "The admin's ssh public key, or the file that holds it.",
        _check_ssh_key,
        lambda workstation, answers: workstation.ssh_key,
    ),
    Field(
        "release",
        "Release to install",
        f"Release to install. Default: {DEFAULT_RELEASE}, which is the best tested.",
        _check_release,
        lambda workstation, answers: DEFAULT_RELEASE,
        preface=(f"{DEFAULT_RELEASE} is the best tested release.", *OTHER_RELEASES),
    ),
    Field(
        "subnet",
        "Subnet of the service network",
        "IPv4 subnet of the service network: installation, ssh and storage run there.",
        _check_subnet,
        lambda workstation, answers: FIRST_ANSWERS["subnet"],
    ),
    Field(
        "gateway",
        "Gateway of the service network",
        "Gateway of the service network. Default: its first address.",
        fits_type(Address4),
        _default_gateway,
        gateway_problem,
    ),
    Field(
        "dns",
        "DNS servers, separated by commas",
        "IPv4 addresses of the DNS servers, separated by commas. Default: this workstation's, or"
        " else the gateway.",
        list_of(fits_type(Address4)),
        lambda workstation, answers: ", ".join(workstation.name_servers) or answers["gateway"],
    ),
    Field(
        "ntp",
        "NTP servers, separated by commas",
        "Names or addresses of the NTP servers, separated by commas.",
        list_of(fits_type(HostOrAddress)),
        lambda workstation, answers: "pool.ntp.org",
    ),
    Field(
        "timezone",
        "Time zone",
        "Time zone, such as Europe/Rome. Default: this workstation's.",
        _check_timezone,
        lambda workstation, answers: workstation.timezone,
    ),
    Field(
        "keyboard",
        "Console keyboard",
        "Console keyboard, such as us or it. Default: this workstation's.",
        _one_of("keyboard", keyboards),
        lambda workstation, answers: workstation.keyboard,
    ),
    Field(
        "language",
        "Language",
        "System locale, such as en_US.UTF-8. Default: this workstation's.",
        _one_of("locale", locales, ".UTF-8"),
        lambda workstation, answers: workstation.language,
    ),
    *NIC_FIELDS,
    Field(
        "disk",
        f"Disk to install on: '{ONLY_DISK}' if the servers have one, else type and size, such as"
        " 'ssd 480GB'",
        f"Install disk: '{ONLY_DISK}' if each server has a single disk, otherwise its type and"
        " size, such as 'ssd 480GB'. Among identical disks, use its name in /dev/disk/by-path."
        f" For RAID 1 on two disks, begin with '{MIRROR}', as in '{MIRROR} ssd 480GB'.",
        check_system_disk,
        # This default is safe: the installer refuses a server that has several disks.
        lambda workstation, answers: ONLY_DISK,
        preface=(f"For RAID 1 on two disks, begin with '{MIRROR}', as in '{MIRROR} ssd 480GB'.",),
    ),
    Field(
        "controls",
        "Number of control nodes (1, or 2 for an HA pair)",
        "Number of control nodes: 1, or 2 for an HA pair.",
        number_between(1),
        lambda workstation, answers: FIRST_ANSWERS["controls"],
        preface=("If a direct cable joins an HA pair, add its NIC to the number: '2 eno2'.",),
        second_word="ha_card",
    ),
    Field(
        "ha_card",
        "",
        "For an HA pair: NIC of a direct cable between its nodes, for DRBD and as a second"
        " heartbeat link. Default: none.",
        or_none(check_nic),
        lambda workstation, answers: NONE,
        lambda answers: taken_nic_problem(answers, "ha_card"),
        only=_IS_HA_PAIR,
    ),
    Field(
        "ha_subnet",
        "Subnet for this cable, which your site does not use",
        "IPv4 subnet for that cable, which your site does not use. Default: 10.21.0.0/24, if free.",
        _check_subnet,
        lambda workstation, answers: free_ha_subnet(answers),
        lambda answers: overlap_problem(answers, "ha_subnet"),
        only=Condition(
            lambda answers: bool(answer_values(answers, "ha_card")),
            "a direct cable",
            "--ha-card eno2",
        ),
    ),
    Field(
        "boards",
        "BMC addresses of control1 and control2, separated by a comma",
        "For an HA pair: names or addresses of the two BMCs, separated by a comma. Default:"
        " bmc-control1 and bmc-control2 in the nodes' domain.",
        _check_bmc_addresses,
        lambda workstation, answers: ", ".join(
            f"bmc-control{number}.{answers.get('domain') or 'example.org'}" for number in (1, 2)
        ),
        bmc_address_problem,
        preface=("In an HA pair, a node fences its failed peer: it powers it off over IPMI.",),
        only=_IS_HA_PAIR,
    ),
    _BMC_USER_FIELD,
    Field(
        "hypervisors",
        "Number of hypervisors",
        "Number of hypervisors.",
        number_between(0),
        lambda workstation, answers: FIRST_ANSWERS["hypervisors"],
        preface=("If the KVM hosts share a SAN, add its kind to the number: '4 fc' or '4 iscsi'.",),
        second_word="san",
    ),
    *SAN_FIELDS,
    replace(_BMC_USER_FIELD, only=HAS_SAN),
    Field(
        "vm_range",
        "Address range for VMs, which no host or DHCP server uses;"
        f" or '{NONE}' for a private network with NAT",
        "Address range for VMs on the service network, such as 10.20.0.200-10.20.0.249."
        " Nothing else may use it, including DHCP servers. Default:"
        f" {NONE}, which gives VMs a private network behind a control node.",
        _check_vm_range,
        lambda workstation, answers: NONE,
        vm_range_problem,
    ),
    Field(
        "services",
        "",
        "Further services for the control nodes, separated by commas: squid, rocci. Default: none.",
        or_none(list_of(_one_of("service", lambda: _SERVICES))),
        lambda workstation, answers: NONE,
        _cache_problem,
    ),
)
#: The fields by key, one for each command-line option.
OPTIONS: Final[Mapping[str, Field]] = {
    field.key: _BMC_USER_FIELD if field.key == _BMC_USER_FIELD.key else field for field in FIELDS
}


#: Fallback answers, from which other defaults are derived if an answer is missing or invalid.
FIRST_ANSWERS: Final[Mapping[str, str]] = {
    "subnet": "10.20.0.0/24",
    "gateway": "10.20.0.1",
    "controls": "1",
    "hypervisors": "2",
}


def _missing_option_problem(field: Field) -> Problem:
    """Return the problem for a required option that has neither a value nor a default.

    If only some sites need the option (``field.only``), the message says which, such as "an HA
    pair".
    """
    if field.only is not None:
        return Problem(field.option, 0, f"is needed for {field.only.subject}", "add this option")
    message = "is needed, and this workstation has no value for it"
    return Problem(field.option, 0, message, "add this option")


def _inapplicable_options(fields: Iterable[Field], refused: Collection[str]) -> Iterator[Problem]:
    """Yield a problem for each given option that does not apply to this kind of site.

    ``field.only`` describes the sites that it is for, and its ``remedy`` starts with the option
    that makes such a site. If that option was itself ``refused``, it is the real cause, and nothing
    is yielded.
    """
    for field in fields:
        if field.only is not None and field.only.remedy.split()[0] not in refused:
            yield Problem(
                field.option, 0, f"is for {field.only.subject}", f"add {field.only.remedy}"
            )


def check_answers(
    name: str, values: Mapping[str, str | None], workstation: WorkstationDefaults
) -> Answers:
    """Validate all answers at once; missing answers get their defaults.

    ``values`` has each option's text, or None if it was not given. Conflicts between answers are
    checked only once each is valid by itself. A problem's ``file`` holds the name of its option.

    :raises ProblemsError: with every answer that is invalid or missing.
    """
    problems: list[Problem] = []
    answers = dict(FIRST_ANSWERS)

    def validate(label: str, check: AnswerCheck, text: str) -> str:
        """Return a checked answer; if it is invalid, record the problem and return ""."""
        try:
            return check(text)
        except ValueError as error:
            message, _, hint = str(error).partition("; ")
            problems.append(Problem(label, 0, message, hint))
            return ""

    site_name = validate("the site's name", fits_type(HostName), name)
    applicable: dict[str, Field] = {}
    for field in FIELDS:
        if field.key in applicable or not field.applies(answers):
            continue
        applicable[field.key] = field
        text = values.get(field.key)
        if text is None:
            text = field.default(workstation, answers)
            if not text:
                problems.append(_missing_option_problem(field))
                continue
        answer = validate(field.option, field.check, text)
        answers[field.key] = answer or answers.get(field.key, "")
    inapplicable = [
        OPTIONS[key] for key in OPTIONS.keys() - applicable if values.get(key) is not None
    ]
    problems += _inapplicable_options(inapplicable, {problem.file for problem in problems})
    if not problems:
        for field in applicable.values():
            message, _, hint = field.conflict(answers).partition("; ")
            if message:
                problems.append(Problem(field.option, 0, message, hint))
    if problems:
        raise ProblemsError(problems)
    return Answers(
        name=site_name,
        domain=answers["domain"],
        admin=answers["admin"],
        ssh_key=answers["ssh_key"],
        release=answers["release"],
        subnet=IPv4Network(answers["subnet"]),
        gateway=IPv4Address(answers["gateway"]),
        dns=tuple(answers["dns"].split()),
        ntp=tuple(answers["ntp"].split()),
        timezone=answers["timezone"],
        keyboard=answers["keyboard"],
        language=answers["language"],
        uplink=uplink(answers),
        disk=answers["disk"],
        controls=int(answers["controls"]),
        bmcs={
            f"control{index}": address
            for index, address in enumerate(answers.get("boards", "").split(), 1)
        },
        board_user=answers.get("board_user", ""),
        ha_link=HaLink(answers["ha_card"], IPv4Network(answers["ha_subnet"]))
        if "ha_subnet" in answers
        else None,
        hypervisors=int(answers["hypervisors"]),
        san=new_san(answers),
        services=answer_values(answers, "services"),
        vm_range=parse_range(answers["vm_range"]),
        private=private_network(answers),
        plan=require_address_plan(answers),
    )

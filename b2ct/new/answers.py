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
from b2ct.model import RELEASES, Erase, ReleaseId, Role
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.nodes.public_keys import SshKey
from b2ct.model.nodes.releases import release_hint
from b2ct.model.types import DomainName, HostName, HostOrAddress, UserName
from b2ct.new.addresses import (
    LISTED_BMCS,
    PrivateNetwork,
    VmRange,
    bmc_address_problem,
    free_addresses,
    free_ha_subnet,
    gateway_problem,
    overlap_problem,
    parse_range,
    private_network,
    taken_address_problem,
    vm_range_problem,
)
from b2ct.new.defaults import WorkstationDefaults
from b2ct.new.disk import MIRROR, ONLY_DISK, check_system_disk, has_space_for_cache
from b2ct.new.field import (
    NO,
    NONE,
    YES,
    AnswerCheck,
    Condition,
    Field,
    answer_values,
    check_user_name,
    check_yes_or_no,
    fits_type,
    list_of,
    number_between,
    or_none,
)
from b2ct.new.nics import NIC_FIELDS, Uplink, check_nic, taken_nic_problem, uplink
from b2ct.new.nodes import FIRST_CONTROL_OFFSET, Plan, plan_nodes
from b2ct.new.san import HAS_SAN, SAN_FIELDS, NewSan, new_san
from b2ct.new.servers import UNLISTED_SERVER, Preset
from b2ct.shared.suggest import did_you_mean
from b2ct.text.decoding import decode_text

#: One server and its gateway fit into a /30; an HA pair gets .11 and .12 on their cable.
_MIN_ADDRESSES: Final = 4
_MIN_CABLE_ADDRESSES: Final = 16
_VIP_OFFSET: Final = 5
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
    erase: Erase
    #: The virtual IP of an HA pair; None without HA.
    vip: IPv4Address | None
    board_user: str
    ha_link: HaLink | None
    san: NewSan | None
    services: tuple[str, ...]
    vm_range: VmRange | None
    private: PrivateNetwork | None
    plan: Plan
    #: The text of each answer, by key.
    texts: Mapping[str, str]

    @property
    def keeps_installed_networks(self) -> bool:
        """Whether installed servers can keep their network settings: they need no new device."""
        return not (self.vm_range or (self.san and self.san.networks))

    @property
    def vm_network_name(self) -> str:
        """The name of the network for VMs.

        VMs use the service network if they have a range on it, and otherwise the private NAT
        network "machines".
        """
        return "service" if self.vm_range else "machines"


def _check_bmc_addresses(text: str) -> str:
    """Validate the answer with the two BMC addresses of an HA pair."""
    addresses = list_of(fits_type(HostOrAddress))(text)
    if len(addresses.split()) != 2:
        raise ValueError(
            f"{text!r} is not two BMC addresses; write that of each control node, in their order"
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


def _check_subnet(text: str, min_addresses: int = _MIN_ADDRESSES) -> str:
    """Validate an IPv4 subnet, and refuse one that is too small for a site."""
    subnet = IPv4Network(fits_type(Subnet4)(text))
    if subnet.num_addresses < min_addresses:
        raise ValueError(
            f"{subnet} is too small; give a subnet with {min_addresses} addresses or more"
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


def _first_free(offset: int) -> Callable[[WorkstationDefaults, Mapping[str, str]], str]:
    """Return a default: the first free address of the service network from an offset on."""
    return lambda workstation, answers: str(next(free_addresses(answers, offset), ""))


def _is_one_server(answers: Mapping[str, str]) -> bool:
    return (answers["controls"], answers["hypervisors"]) == ("1", "0")


def _default_services(workstation: WorkstationDefaults, answers: Mapping[str, str]) -> str:
    """Return Squid for a single server that has room for it."""
    has_room = bool(answers["disk"]) and has_space_for_cache(answers["disk"])
    return "squid" if _is_one_server(answers) and has_room else NONE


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
    "For an HA pair, a SAN or a list with BMCs: user name on the BMCs. Default: b2ct.",
    check_user_name,
    lambda workstation, answers: "b2ct",
    only=replace(_IS_HA_PAIR, subject="an HA pair or a SAN"),
)
_HAS_LISTED_BMCS: Final = Condition(lambda answers: LISTED_BMCS in answers, "BMCs", "--servers")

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
    Field(
        "address",
        "Address of the server",
        "For --all-in-one: IPv4 address of the server. Default: .11 in the subnet.",
        fits_type(Address4),
        _first_free(FIRST_CONTROL_OFFSET),
        lambda answers: taken_address_problem(answers, "address"),
        only=Condition(
            lambda answers: UNLISTED_SERVER in answers, "one server without a list", "--all-in-one"
        ),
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
        "used_disks",
        "Are these disks used, and may the installer erase all that is on them? (yes or no)",
        "Let the installer erase whatever is on the install disks. By default, it accepts only"
        " blank disks.",
        check_yes_or_no,
        lambda workstation, answers: NO,
        is_flag=True,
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
        lambda text: _check_subnet(text, _MIN_CABLE_ADDRESSES),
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
        "BMC addresses of the two control nodes, separated by a comma",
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
        "Number of hypervisors. With 0, the control nodes run the VMs.",
        number_between(0),
        lambda workstation, answers: FIRST_ANSWERS["hypervisors"],
        preface=("If the KVM hosts share a SAN, add its kind to the number: '4 fc' or '4 iscsi'.",),
        second_word="san",
    ),
    *SAN_FIELDS,
    replace(_BMC_USER_FIELD, only=HAS_SAN),
    replace(_BMC_USER_FIELD, question="User name on the servers' BMCs", only=_HAS_LISTED_BMCS),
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
        "vip",
        "Free address for the HA pair's virtual IP",
        "For an HA pair: its virtual IP, a free address of the subnet. Default: .5, if free.",
        fits_type(Address4),
        _first_free(_VIP_OFFSET),
        lambda answers: taken_address_problem(answers, "vip"),
        only=_IS_HA_PAIR,
    ),
    Field(
        "services",
        "",
        "Further services for the control nodes, separated by commas: squid, rocci. Default:"
        " none. A single server gets squid, unless you give none.",
        or_none(list_of(_one_of("service", lambda: _SERVICES))),
        _default_services,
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


def suggestion(
    field: Field, preset: Preset, workstation: WorkstationDefaults, answers: Mapping[str, str]
) -> str:
    """Return the answer that applies unless the admin gives one; "" if there is none."""
    if field.key in preset.suggested:
        return preset.suggested[field.key]
    return field.default(workstation, answers)


def _missing_option_problem(field: Field, preset: Preset) -> Problem:
    """Return the problem for a required option that has neither a value nor a default.

    If only some sites need the option (``field.only``), the message says which, such as "an HA
    pair".
    """
    if field.only is not None:
        return Problem(field.option, 0, f"is needed for {field.only.subject}", "add this option")
    if field.key in preset.suggested:
        message = "is needed, because the list does not give it"
        return Problem(field.option, 0, message, f"add this option: {field.question}")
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


def _conflicts(
    fields: Iterable[Field], answers: Mapping[str, str], preset: Preset
) -> Iterator[Problem]:
    """Yield a problem for each answer that contradicts another, at its option or list."""
    for field in fields:
        message, _, hint = field.conflict(answers).partition("; ")
        if message:
            is_listed = preset.servers and field.key in preset.known
            yield Problem(preset.servers[0].file if is_listed else field.option, 0, message, hint)


def check_answers(
    name: str,
    values: Mapping[str, str | None],
    workstation: WorkstationDefaults,
    preset: Preset,
    disks: Mapping[str, str],
) -> Answers:
    """Validate all answers at once; missing answers get their defaults.

    ``values`` has each option's text, or None if it was not given. Conflicts between answers are
    checked only once each is valid by itself. A problem's ``file`` holds the name of its option.
    ``disks`` are validated answers for single kinds of hardware.

    :raises ProblemsError: with every answer that is invalid or missing.
    """
    problems: list[Problem] = []
    answers = {**FIRST_ANSWERS, **preset.known}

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
        if field.key in preset.known:
            known = preset.known[field.key]
            if text is not None and validate(field.option, field.check, text) not in ("", known):
                message = f"{text} contradicts the servers, which give {known}"
                problems.append(Problem(field.option, 0, message, "leave this option out"))
            continue
        if text is None:
            text = suggestion(field, preset, workstation, answers)
            if not text:
                problems.append(_missing_option_problem(field, preset))
                answers.setdefault(field.key, "")
                continue
        answer = validate(field.option, field.check, text)
        answers[field.key] = answer or answers.get(field.key, "")
    inapplicable = [
        OPTIONS[key] for key in OPTIONS.keys() - applicable if values.get(key) is not None
    ]
    problems += _inapplicable_options(inapplicable, {problem.file for problem in problems})
    problems = problems or list(_conflicts(applicable.values(), answers, preset))
    if problems:
        raise ProblemsError(problems)
    if values.get("services") is not None:
        answers["services"] = _with_implied_squid(answers, workstation)
    elif any(Role.CACHE in server.roles for server in preset.servers):
        answers["services"] = "squid"
    san = new_san(answers)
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
        erase=Erase.ANYTHING if answers["used_disks"] == YES else Erase.BLANK,
        vip=IPv4Address(answers["vip"]) if "vip" in answers else None,
        board_user=answers.get("board_user", ""),
        ha_link=HaLink(answers["ha_card"], IPv4Network(answers["ha_subnet"]))
        if "ha_subnet" in answers
        else None,
        san=san,
        services=answer_values(answers, "services"),
        vm_range=parse_range(answers["vm_range"]),
        private=private_network(answers),
        plan=plan_nodes(
            answers, preset.servers, san, disks, has_card=values.get("card") is not None
        ),
        texts={key: answers[key] for key in applicable},
    )


def _with_implied_squid(answers: Mapping[str, str], workstation: WorkstationDefaults) -> str:
    """Return the admin's services, and the default one unless the admin wants none."""
    if answers["services"] == NONE or _default_services(workstation, answers) == NONE:
        return answers["services"]
    return f"{answers['services']} squid"

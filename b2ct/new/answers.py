"""The questions for a new site file, and the checks of the answers."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from b2ct.check.machines.general import keyboards, locales
from b2ct.errors import Problem, ProblemsError
from b2ct.model import RELEASES, ReleaseId
from b2ct.model.machines.public_keys import SshKey
from b2ct.model.machines.releases import release_hint
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.types import (
    PATTERNS,
    DeviceName,
    DomainName,
    HostName,
    HostOrAddress,
    UserName,
)
from b2ct.new.addresses import (
    NO_RANGE,
    Plan,
    PrivateNetwork,
    VmRange,
    boards_problem,
    free_range,
    gateway_problem,
    parse_range,
    planned,
    private_network,
    range_problem,
)
from b2ct.new.defaults import MachineDefaults, read_text
from b2ct.new.disk import ONLY, check_disk
from b2ct.text.suggest import did_you_mean

AnswerCheck = Callable[[str], str]

_MIN_ADDRESSES: Final = 16
#: The number of control nodes that are a failover pair.
_PAIR: Final = "2"
BEST_TESTED: Final = ReleaseId.DEBIAN_13.value
#: What the other releases lack, as docs/test-evidence.md has it.
OTHER_RELEASES: Final = (
    "debian-12 was installed, but never ran with the real OpenNebula.",
    "Enterprise Linux (almalinux-9, rocky-9 and others) was never installed, and b2ct rehearse"
    " cannot try it.",
)


@dataclass(frozen=True)
class Answers:
    """The checked answers, from which the new site file is written."""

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
    card: str
    disk: str
    controls: int
    #: The management board of each node of a failover pair; empty without a pair.
    boards: Mapping[str, str]
    board_user: str
    hypervisors: int
    vm_range: VmRange | None
    private: PrivateNetwork | None
    plan: Plan

    @property
    def machines(self) -> str:
        """The network of virtual machines; empty without hypervisors."""
        return "service" if self.vm_range else "machines" if self.private else ""


def _fits_type(kind: Any) -> AnswerCheck:  # noqa: ANN401 - a type
    adapter = TypeAdapter(kind)

    def check(text: str) -> str:
        try:
            return str(adapter.validate_python(text))
        except ValidationError as error:
            first = error.errors()[0]
            context = first.get("ctx", {})
            if "error" in context:
                raise ValueError(str(context["error"])) from None
            fitting = PATTERNS.get(context.get("pattern", ""), "something else")
            raise ValueError(f"{text!r} is not valid; write {fitting}") from None

    return check


def _several(check: AnswerCheck) -> AnswerCheck:
    """Take values that commas or blanks separate, each once; the answer has blanks."""

    def each(text: str) -> str:
        return " ".join(dict.fromkeys(map(check, re.findall(r"[^\s,]+", text) or [text])))

    return each


def _boards(text: str) -> str:
    boards = _several(_fits_type(HostOrAddress))(text)
    if len(boards.split()) != 2:
        raise ValueError(
            f"{text!r} is not two BMC addresses; write that of control1, then of control2"
        )
    return boards


def _board_user(text: str) -> str:
    if not re.fullmatch(r"[\w.@-]+", text, re.ASCII):
        raise ValueError(f"{text!r} is not a user name; write letters, digits and . _ - @")
    return text


def _ssh_key(text: str) -> str:
    """Take a key, or the file that holds one."""
    if "AAAA" not in text and ("/" in text or text.endswith(".pub") or Path(text[:255]).is_file()):
        try:
            text = read_text(Path(text).expanduser())
        except (OSError, RuntimeError) as error:
            reason = getattr(error, "strerror", None) or error
            raise ValueError(f"cannot read {text}: {reason}; give an id_*.pub file") from None
    return _fits_type(SshKey)(text)


def _release(text: str) -> str:
    known = [ident.value for ident in ReleaseId]
    if text not in known:
        raise ValueError(f"{text!r} is not a release; {release_hint(text)}")
    if RELEASES[ReleaseId(text)].legacy:
        raise ValueError(
            f"{text} gets no security updates; start with a current release (a legacy one needs "
            "your consent in site.yml)"
        )
    return text


def _subnet(text: str) -> str:
    subnet = IPv4Network(_fits_type(Subnet4)(text))
    if subnet.num_addresses < _MIN_ADDRESSES:
        raise ValueError(
            f"{subnet} is too small; give a subnet with {_MIN_ADDRESSES} addresses or more"
        )
    return str(subnet)


def _timezone(text: str) -> str:
    import zoneinfo

    try:
        zoneinfo.ZoneInfo(text)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        raise ValueError(f"{text!r} is not a time zone; write one like Europe/Rome") from None
    return text


def _among(what: str, known: Callable[[], frozenset[str]], suffix: str = "") -> AnswerCheck:
    def check(text: str) -> str:
        if text.removesuffix(suffix) not in known():
            raise ValueError(
                f"{text!r} is not a known {what}; {did_you_mean(text, known())}".rstrip("; ")
            )
        return text

    return check


def _number(least: int) -> AnswerCheck:
    def check(text: str) -> str:
        if not text.isdigit() or not least <= int(text) <= 200:
            raise ValueError(f"{text!r} is not valid; write a number from {least} to 200")
        return str(int(text))

    return check


@dataclass(frozen=True)
class Field:
    """A question.

    ``default`` returns the proposed answer, empty if there is none. ``conflict`` returns why a
    valid answer does not go together with those before it, empty if it does. ``suggestion``
    replaces the default at a terminal, where ``preface`` stands above the question. A question
    ``of_pair`` is only for a failover pair.
    """

    key: str
    question: str
    help: str
    check: AnswerCheck
    default: Callable[[MachineDefaults, Mapping[str, str]], str]
    conflict: Callable[[Mapping[str, str]], str] = lambda answers: ""
    suggestion: Callable[[MachineDefaults], str] = lambda machine: ""
    preface: tuple[str, ...] = ()
    of_pair: bool = False

    def applies(self, answers: Mapping[str, str]) -> bool:
        """Return whether a site with the answers before it needs this one."""
        return not self.of_pair or answers["controls"] == _PAIR

    @property
    def option(self) -> str:
        """The command line option."""
        return f"--{self.key.replace('_', '-')}"


def _vm_range(text: str) -> str:
    return str(parse_range(text) or NO_RANGE)


def _first_host(machine: MachineDefaults, answers: Mapping[str, str]) -> str:
    subnet = IPv4Network(answers["subnet"])
    return str(subnet.network_address + 1)


FIELDS: Final[tuple[Field, ...]] = (
    Field(
        "domain",
        "DNS domain of the nodes",
        "DNS domain of the nodes, such as cloud.example.org.",
        _fits_type(DomainName),
        lambda machine, answers: machine.domain,
    ),
    Field(
        "admin",
        "Login name of the first admin",
        "Login name of the first admin.",
        _fits_type(UserName),
        lambda machine, answers: machine.login or "admin",
    ),
    Field(
        "ssh_key",
        "The admin's ssh public key, or its file",
        "The admin's ssh public key, or the file that holds it.",
        _ssh_key,
        lambda machine, answers: machine.ssh_key,
    ),
    Field(
        "release",
        "Release to install",
        f"Release to install. The prompt suggests {BEST_TESTED}, which is the best tested. Without"
        " a prompt, the default is almalinux-9.",
        _release,
        lambda machine, answers: ReleaseId.ALMALINUX_9.value,
        suggestion=lambda machine: BEST_TESTED,
        preface=(f"{BEST_TESTED} is the best tested release.", *OTHER_RELEASES),
    ),
    Field(
        "subnet",
        "Subnet of the service network",
        "IPv4 subnet of the service network: installation, ssh and storage run there.",
        _subnet,
        lambda machine, answers: FIRST_ANSWERS["subnet"],
    ),
    Field(
        "gateway",
        "Gateway of the service network",
        "Gateway of the service network. Default: its first address.",
        _fits_type(Address4),
        _first_host,
        gateway_problem,
    ),
    Field(
        "dns",
        "DNS servers, separated by commas",
        "IPv4 addresses of the DNS servers, separated by commas.",
        _several(_fits_type(Address4)),
        lambda machine, answers: next(iter(machine.name_servers), answers["gateway"]),
        suggestion=lambda machine: ", ".join(machine.name_servers),
    ),
    Field(
        "ntp",
        "NTP servers, separated by commas",
        "Names or addresses of the NTP servers, separated by commas.",
        _several(_fits_type(HostOrAddress)),
        lambda machine, answers: "pool.ntp.org",
    ),
    Field(
        "timezone",
        "Time zone",
        "Time zone, such as Europe/Rome. Default: this workstation's.",
        _timezone,
        lambda machine, answers: machine.timezone,
    ),
    Field(
        "keyboard",
        "Console keyboard",
        "Console keyboard, such as us or it. Default: this workstation's.",
        _among("keyboard", keyboards),
        lambda machine, answers: machine.keyboard,
    ),
    Field(
        "language",
        "Language",
        "System locale, such as en_US.UTF-8. Default: this workstation's.",
        _among("locale", locales, ".UTF-8"),
        lambda machine, answers: machine.language,
    ),
    Field(
        "card",
        "NIC on the service network, as `ip link` names it on the servers",
        "NIC on the service network, as `ip link` names it on the servers. Default: eno1.",
        _fits_type(DeviceName),
        lambda machine, answers: "eno1",
    ),
    Field(
        "disk",
        f"Disk to install on: '{ONLY}' if the servers have one, else type and size, such as"
        " 'ssd 480GB'",
        f"Install disk: '{ONLY}' if each server has a single disk, otherwise its type and size,"
        " such as 'ssd 480GB'. Among identical disks, use its name in /dev/disk/by-path.",
        check_disk,
        lambda machine, answers: "",
    ),
    Field(
        "controls",
        "Number of control nodes (1, or 2 for an HA pair)",
        "Number of control nodes: 1, or 2 for an HA pair.",
        _number(1),
        lambda machine, answers: FIRST_ANSWERS["controls"],
    ),
    Field(
        "boards",
        "BMC addresses of control1 and control2, separated by a comma",
        "For an HA pair: names or addresses of the two BMCs, separated by a comma. Default:"
        " bmc-control1 and bmc-control2 in the nodes' domain.",
        _boards,
        lambda machine, answers: ", ".join(
            f"bmc-control{number}.{answers.get('domain') or 'example.org'}" for number in (1, 2)
        ),
        boards_problem,
        preface=("In an HA pair, a node fences its failed peer: it powers it off over IPMI.",),
        of_pair=True,
    ),
    Field(
        "board_user",
        "User name on these BMCs",
        "For an HA pair: user name on the BMCs. Default: b2ct.",
        _board_user,
        lambda machine, answers: "b2ct",
        of_pair=True,
    ),
    Field(
        "hypervisors",
        "Number of hypervisors",
        "Number of hypervisors.",
        _number(0),
        lambda machine, answers: FIRST_ANSWERS["hypervisors"],
    ),
    Field(
        "vm_range",
        "Address range for VMs, which no host or DHCP server uses;"
        f" or '{NO_RANGE}' for a private network with NAT",
        "Address range for VMs on the service network, such as 10.20.0.200-10.20.0.249."
        " Nothing else may use it, including DHCP servers. With"
        f" '{NO_RANGE}', VMs get a private network behind a control node.",
        _vm_range,
        lambda machine, answers: free_range(answers),
        range_problem,
    ),
)


#: From these the defaults of other answers follow, where an answer is missing or refused.
FIRST_ANSWERS: Final[Mapping[str, str]] = {
    "subnet": "10.20.0.0/24",
    "gateway": "10.20.0.1",
    "controls": "1",
    "hypervisors": "2",
}


def check_answers(name: str, values: Mapping[str, str | None], machine: MachineDefaults) -> Answers:
    """Check all answers at once; missing ones get their defaults.

    :raises ProblemsError: with every answer that is invalid or missing.
    """
    problems: list[Problem] = []
    answers = dict(FIRST_ANSWERS)

    def take(where: str, check: AnswerCheck, text: str) -> str:
        try:
            return check(text)
        except ValueError as error:
            message, _, hint = str(error).partition("; ")
            problems.append(Problem(where, 0, message, hint))
            return ""

    site = take("the site's name", _fits_type(HostName), name)
    for field in FIELDS:
        text = values.get(field.key)
        if not field.applies(answers):
            if text is not None:
                problems.append(Problem(field.option, 0, "is for an HA pair", "add --controls 2"))
            continue
        if text is None:
            text = field.default(machine, answers)
            if not text:
                problems.append(
                    Problem(
                        field.option,
                        0,
                        "is needed, and this workstation has no value for it",
                        "add this option",
                    )
                )
                continue
        answer = take(field.option, field.check, text)
        answers[field.key] = answer or answers.get(field.key, "")
    if not problems:
        conflicts = {field.option: field.conflict(answers).partition("; ") for field in FIELDS}
        problems = [
            Problem(option, 0, message, hint)
            for option, (message, _, hint) in conflicts.items()
            if message
        ]
    if problems:
        raise ProblemsError(problems)
    return Answers(
        name=site,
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
        card=answers["card"],
        disk=answers["disk"],
        controls=int(answers["controls"]),
        boards={f"control{n}": one for n, one in enumerate(answers.get("boards", "").split(), 1)},
        board_user=answers.get("board_user", ""),
        hypervisors=int(answers["hypervisors"]),
        vm_range=parse_range(answers["vm_range"]),
        private=private_network(answers),
        plan=planned(answers),
    )

"""Plan which nodes the new servers become; all follows the pattern of the nodes that exist."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from b2ct.check.report import short_list
from b2ct.console import human_count
from b2ct.discover.addresses import FreeAddresses
from b2ct.discover.listed import MisfitError, listed_addresses, listed_cards, may_be
from b2ct.discover.record import ListedServer, RecordedDisk, ServerRecord
from b2ct.errors import ProblemsError
from b2ct.load.document import parse
from b2ct.model import Disk, DiskType, Erase, ResolvedNode, Role, Site, as_addresses
from b2ct.new.disk import disk_lines

#: Chooses one of several options: question, options, and the position of the suggested one.
Choose = Callable[[str, Sequence[str], int], int]

#: What a node's own description can say of the machine, in place of a description of hardware.
_MACHINE: Final = ("nics", "bonds", "attach", "disk", "volumes")


@dataclass(frozen=True)
class Wishes:
    """What the admin has decided: names by number, the node to copy, and the disk to install on."""

    nodes: Mapping[int, str] = field(default_factory=dict)
    like: str | None = None
    disk: str | None = None


@dataclass(frozen=True)
class Placement:
    """The node that a server becomes, and what site.yml says of it.

    ``is_new`` is False for a node that is in site.yml already: without MAC address, or with those
    of a server that this one replaces. ``erase`` is what the installer may erase on the server;
    None if site.yml has no consent that it could get.
    """

    record: ServerRecord
    node: str
    is_new: bool
    entries: Mapping[str, Any]
    erase: Erase | None = None


@dataclass(frozen=True)
class Plan:
    """The nodes of new servers, and the descriptions of hardware that they need."""

    placements: tuple[Placement, ...]
    hardware: Mapping[str, Any]


def plan_nodes(
    site: Site,
    data: Mapping[str, Any],
    servers: Sequence[ServerRecord],
    wishes: Wishes,
    choose: Choose,
) -> Plan:
    """Return the nodes for new servers, in the order of their numbers.

    Nodes that have neither MAC addresses nor a serial number get the first servers; others are
    added. ``data`` is the site file as it is written.

    :raises ProblemsError: each server that cannot become a node, and why.
    """
    planner = _Planner(site, data, wishes, choose, servers)
    placements, problems = [], []
    for record in servers:
        try:
            placements.append(planner.place(record))
        except MisfitError as misfit:
            problems.append(record.problem(str(misfit), misfit.hint))
    if problems:
        raise ProblemsError(problems)
    return Plan(tuple(placements), planner.hardware)


class _Planner:
    def __init__(
        self,
        site: Site,
        data: Mapping[str, Any],
        wishes: Wishes,
        choose: Choose,
        servers: Sequence[ServerRecord],
    ) -> None:
        self.site = site
        self.data = data
        self.wishes = wishes
        self.hardware: dict[str, Any] = {}
        self._choose = choose
        self._answers: dict[tuple[Any, ...], int] = {}
        listed = [one for one in servers if isinstance(one, ListedServer)]
        self._free = FreeAddresses(site, (address for one in listed for address in one.addresses))
        # A server without a name must not take that of a later one.
        self._named = {wishes.nodes.get(one.number) or one.node or "" for one in servers}
        self._placed: set[str] = set()
        self._vacant = [
            name
            for name, node in site.nodes.items()
            if not node.macs and not node.serial and name not in self._named
        ]
        self._listed = short_list(self._vacant)

    def place(self, record: ServerRecord) -> Placement:
        """Return the node for a server."""
        name = self.wishes.nodes.get(record.number) or record.node
        vacant = [one for one in self._vacant if may_be(record, self.site.nodes[one])]
        if name is None and self.wishes.like is None and vacant and self._is_vacant(record):
            name = vacant[0]
            self._vacant.remove(name)
        if name in self._placed:
            raise MisfitError(f"{name} is another new server", "give each a name of its own")
        if name in self.site.nodes:
            self._placed.add(name)
            return self._existing(record, name)
        like = self.site.resolved[self._like(record, name)]
        name = name or self._next_name(like.name)
        self._placed.add(name)
        raw = self.data["nodes"][like.name]
        entries: dict[str, Any] = {"roles": raw["roles"], "hardware": self._hardware(record, like)}
        if _roles(record) and set(_roles(record)) != set(like.roles):
            entries["roles"] = [role.value for role in _roles(record)]
        if "release" in raw:
            entries["release"] = raw["release"]
        erase = self._consent(record, entries["hardware"])
        if erase is Erase.BLANK:
            entries["disk"] = {"erase": erase.value}
        entries |= self._identity(record, like)
        entries["addresses"] = self._addresses(like.name, listed_addresses(record, like, self.site))
        return Placement(record, name, True, entries, erase)

    def _consent(self, record: ServerRecord, hardware: str) -> Erase | None:
        """Ask whether the consent to erase of some hardware holds for a new server, too."""
        described = self.hardware.get(hardware) or self.data["hardware"][hardware]
        erase = Erase((described.get("disk") or {}).get("erase", Erase.BLANK))
        if erase is Erase.BLANK:
            return None
        question = "May the installer erase data on {}, and on equal servers, without a question?"
        options = ("no, it uses only a blank disk", f"yes, erase: {erase}, as on the copied node")
        return erase if self._ask(record, question, options, 0) else Erase.BLANK

    def _is_vacant(self, record: ServerRecord) -> bool:
        """Ask whether a server is one of the nodes without MAC address: they may run already."""
        question = f"site.yml has nodes without MAC address: {self._listed}. Is {{}} one of them?"
        return (
            self._ask(record, question, ("yes, the next one", "no, it is a further node"), 0) == 0
        )

    def _existing(self, record: ServerRecord, name: str) -> Placement:
        node = self.site.resolved[name]
        entries = self._identity(record, node)
        old = [f"macs.{card}" for card in node.macs if card not in entries["macs"]]
        old += ["serial"] if node.serial and "serial" not in entries else []
        if old:
            raise MisfitError(
                f"it has nothing that replaces {', '.join(old)} of {name}",
                "remove that from site.yml first",
            )
        fits = self.wishes.disk is None and _fits(record, node.disk)
        if self.site.nodes[name].hardware and self.site.nodes[name].disk is None and not fits:
            entries = {"hardware": self._hardware(record, node), **entries}
        erase = node.disk.erase if node.disk and node.disk.erase is not Erase.BLANK else None
        return Placement(record, name, False, entries, erase)

    # -- what the new node is like

    def _like(self, record: ServerRecord, name: str | None) -> str:
        """Return the node that a new one copies: of the same series, or one that is chosen."""
        if self.wishes.like:
            return self.wishes.like
        series: dict[str, list[str]] = {}
        same = [n for n, node in self.site.nodes.items() if set(node.roles) == set(_roles(record))]
        for node in same or self.site.nodes:
            series.setdefault(_stem(node), []).append(node)
        # The plainest node of a series is its pattern: others have settings of their own.
        raw = self.data["nodes"]
        patterns = {stem: min(names, key=lambda n: len(raw[n])) for stem, names in series.items()}
        if name is not None and _stem(name) in patterns:
            return patterns[_stem(name)]
        nodes = list(patterns.values())
        roles = [self.site.nodes[node].roles for node in nodes]
        options = [
            f"{node} ({', '.join(its)}; hardware {self.site.nodes[node].hardware or 'of its own'})"
            for node, its in zip(nodes, roles, strict=True)
        ]
        # A cloud grows by hypervisors.
        sizes = [
            (set(its) == {Role.HYPERVISOR}, len(series[_stem(node)]))
            for node, its in zip(nodes, roles, strict=True)
        ]
        return nodes[self._ask(record, "Which node is {} like?", options, sizes.index(max(sizes)))]

    def _next_name(self, like: str) -> str:
        stem = _stem(like)
        digits = like.removeprefix(stem)
        used = [
            int(name.removeprefix(stem))
            for name in {*self.site.nodes, *self._placed}
            if re.fullmatch(rf"{re.escape(stem)}\d+", name)
        ]
        numbers = itertools.count(max(used, default=1) + 1)
        names = (f"{stem}{number:0{len(digits)}}" for number in numbers)
        return next(name for name in names if name not in self._named)

    def _addresses(self, like: str, listed: Mapping[str, Mapping[int, str]]) -> dict[str, Any]:
        """Return the listed addresses, and others where the copied node has some."""
        series = [name for name in self.site.nodes if _stem(name) == _stem(like)]
        found: dict[str, Any] = {}
        copied = self.site.nodes[like].addresses
        for network in dict.fromkeys([*copied, *listed]):
            given = as_addresses(copied[network]) if network in copied else None
            both: dict[str, str] = {}
            for version, address in ((4, given and given.ipv4), (6, given and given.ipv6)):
                if version in listed.get(network, ()):
                    both[f"ipv{version}"] = listed[network][version]
                elif isinstance(address, str):
                    both[f"ipv{version}"] = address
                elif address is not None:
                    both[f"ipv{version}"] = str(self._free.after(series, network, version))
            plain = len(both) == 1 and both.get("ipv6") != "auto"
            found[network] = next(iter(both.values())) if plain else both
        return found

    # -- the machine

    def _identity(self, record: ServerRecord, node: ResolvedNode) -> dict[str, Any]:
        """Return serial number and MAC addresses, by the names that the node's cards have.

        The site file's names need not be the kernel's: where MAC addresses are given, those count.
        """
        used = node.used_cards
        macs = {card: record.macs[card] for card in (*used, *node.nics) if card in record.macs}
        if isinstance(record, ListedServer):
            macs |= listed_cards(record, node)
        rest = sorted(
            (c for c in record.cards if c.name not in macs), key=lambda card: not card.link
        )
        missing = [card for card in used if card not in macs]
        if len(missing) > len(rest):
            raise MisfitError(
                f"it has {human_count(len(record.cards), 'network card')}, and {node.name} needs"
                f" {len(used)}: {', '.join(used)}",
                "name another node to copy with --like, or describe its hardware in site.yml",
            )
        for card in missing:
            options = [f"{one.name}, {'link up' if one.link else 'no link'}" for one in rest]
            chosen = self._ask(
                record, f"Which network card of {{}} is {card} of site.yml?", options, 0
            )
            macs[card] = rest.pop(chosen).mac
        serial = record.usable_serial
        return {"serial": serial, "macs": macs} if serial else {"macs": macs}

    def _hardware(self, record: ServerRecord, like: ResolvedNode) -> str:
        """Return the description of hardware that fits: the copied node's, or a new one."""
        raw = self.data["nodes"][like.name]
        own = {key: raw[key] for key in _MACHINE if key in raw}
        if set(own.get("disk") or ()) == {"erase"}:
            del own["disk"]  # a consent describes no hardware
        described = self.site.nodes[like.name].hardware
        if described and not own and self.wishes.disk is None and _fits(record, like.disk):
            return described
        description = dict(self.data["hardware"][described]) if described else {}
        for section, value in own.items():
            if section == "nics":
                description[section] = list(dict.fromkeys([*description.get(section, ()), *value]))
            elif section != "disk":
                description[section] = {**description.get(section, {}), **value}
            else:
                description[section] = value
        volumes = description.get("volumes", {})
        description["volumes"] = {name: v for name, v in volumes.items() if v != "none"}
        description["disk"] = self._disk(record, like, description.get("disk", {}))
        for name, known in self.hardware.items():
            if known == description:
                return name
        name = _section_name(record.model, {*self.site.hardware, *self.hardware})
        self.hardware[name] = description
        return name

    def _disk(
        self, record: ServerRecord, like: ResolvedNode, before: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the selector of the disk to install on; it fits all servers of this kind."""
        kept = {"erase": before["erase"]} if "erase" in before else {}
        if self.wishes.disk is not None:
            return {**_selector(self.wishes.disk), **kept}
        if not record.disks and like.disk is not None and (like.disk.rule or like.disk.by_path):
            return dict(before)
        needed = sum(volume.size for volume in like.volumes.values() if volume.size != "rest")
        kinds: dict[str, list[RecordedDisk]] = {}
        for disk in sorted(record.own_disks, key=lambda disk: disk.size):
            if disk.size > needed:
                kinds.setdefault(f"{disk.type} {disk.size / 10**9:.0f}GB", []).append(disk)
        if not kinds:
            raise MisfitError(
                "no disk to install on is known",
                "say which one the servers have, such as --disk 'ssd 480GB'",
            )
        question = "On which disk of {} is the system installed?"
        kind = list(kinds)[self._ask(record, question, list(kinds), 0)]
        selector = _selector(kind)
        if _fits(record, Disk.model_validate(selector)):
            return {**selector, **kept}
        by_path = next((disk.by_path for disk in kinds[kind] if disk.by_path), "")
        if not by_path:
            raise MisfitError(
                f"it has several disks like {kind}",
                "name one of them with --disk, as below /dev/disk/by-path",
            )
        return {"by_path": by_path, "size": selector["size"], **kept}

    def _ask(
        self, record: ServerRecord, question: str, options: Sequence[str], suggested: int
    ) -> int:
        """Ask once for all servers of a kind, and only where there is a choice."""
        if len(options) == 1:
            return 0
        key = (question, *_kind(record), *options)
        if key not in self._answers:
            what = f"server {record.number}" + (f" ({record.model})" if record.model else "")
            self._answers[key] = self._choose(question.format(what), options, suggested)
        return self._answers[key]


def _section_name(model: str, taken: Container[str]) -> str:
    """Return a new name for a description of hardware, such as ``proliant_dl380_gen10``."""
    words = re.sub(r"[^a-z0-9]+", "_", model.lower()).strip("_")[:28].rstrip("_")
    name = words if words[:1].isalpha() else f"server_{words}".rstrip("_")
    numbered = (f"{name}_{number}" for number in itertools.count(2))
    return next(one for one in itertools.chain([name], numbered) if one not in taken)


def _roles(record: ServerRecord) -> tuple[Role, ...]:
    return record.roles if isinstance(record, ListedServer) else ()


def _stem(name: str) -> str:
    return name.rstrip("0123456789")


def _kind(record: ServerRecord) -> tuple[Any, ...]:
    """Return what equal machines share."""
    disks = tuple((disk.type, disk.size, disk.by_path) for disk in record.own_disks)
    return record.model, tuple(card.name for card in record.cards), disks


def _fits(record: ServerRecord, disk: Disk | None) -> bool:
    """Return whether a selector finds one disk on this server, as far as its disks are known."""
    if disk is None or not (disk.rule or disk.by_path):
        return False  # it names the drive of one server
    if not record.disks:
        return True
    if disk.by_path:
        return disk.by_path in {one.by_path for one in record.disks}
    return len([one for one in record.own_disks if _matches(one, disk)]) == 1


def _matches(one: RecordedDisk, disk: Disk) -> bool:
    rule = disk.rule
    assert rule is not None
    return (
        rule.type in (DiskType.ANY, one.type)
        and one.size >= (rule.min_size or 0)
        and (rule.max_size is None or one.size <= rule.max_size)
    )


def _selector(text: str) -> dict[str, Any]:
    """Return the selector for a disk described as in ``b2ct new --disk``."""
    data: dict[str, Any] = parse("\n".join(disk_lines(text)), "disk").data
    return data

"""Plan which nodes the new servers become; all follows the pattern of the nodes that exist."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from b2ct.check.networks.networks import Address
from b2ct.check.report import short_list
from b2ct.discover import disks, fencing
from b2ct.discover.addresses import FreeAddresses
from b2ct.discover.bmc import addresses_in
from b2ct.discover.compare import Comparison
from b2ct.discover.listed import MisfitError, listed_addresses, listed_cards, may_be
from b2ct.discover.record import ListedServer, RecordedDisk, ServerRecord
from b2ct.errors import ProblemsError
from b2ct.model import Disk, Erase, ResolvedNode, Role, Site, as_addresses
from b2ct.text.console import human_count

#: Chooses one of several options: question, options, and the position of the suggested one.
Choose = Callable[[str, Sequence[str], int], int]

#: What a node's own description can say of the machine, in place of a description of hardware.
_MACHINE: Final = ("nics", "bonds", "attach", "disk", "volumes")


@dataclass(frozen=True)
class Wishes:
    """What the admin has decided: names by number, the node to copy, and the disk to install on.

    ``boards`` are the addresses that the admin has given to management boards.
    """

    nodes: Mapping[int, str] = field(default_factory=dict)
    like: str | None = None
    disk: str | None = None
    boards: frozenset[Address] = frozenset()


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
    compared: Comparison,
    wishes: Wishes,
    choose: Choose,
) -> Plan:
    """Return the nodes for new servers, in the order of their numbers.

    Nodes that have neither MAC addresses nor a serial number get the first servers; others are
    added. ``data`` is the site file as it is written.

    :raises ProblemsError: each server that cannot become a node, and why.
    """
    planner = _Planner(site, data, wishes, choose, compared)
    placements = []
    problems = []
    for record in planner.new:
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
        compared: Comparison,
    ) -> None:
        self.new = servers = [one.record for one in compared.findings if one.node is None]
        self._servers = [one.record for one in compared.findings]
        self._shared = compared.shared
        self._replaced: set[str] = set()
        self.site = site
        self.data = data
        self.wishes = wishes
        self.hardware: dict[str, Any] = {}
        self._choose = choose
        self._answers: dict[tuple[Any, ...], int] = {}
        listed = [one for one in servers if isinstance(one, ListedServer)]
        reserved = wishes.boards.union(*(one.addresses for one in listed))
        self._free = FreeAddresses(site, reserved.union(_device_addresses(site)))
        self._by_bmc = {} if wishes.like else _vacant_by_bmc(site, servers, wishes.nodes)
        # A server without a name must not take that of a later one.
        self._named = {wishes.nodes.get(one.number) or one.node or "" for one in servers}
        self._named.update(self._by_bmc.values())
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
        name = name or self._by_bmc.get(record.number)
        vacant = [node for node in self._vacant if self._may_be(record, node)]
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
        own_disk = self._own_disk(record, like)
        hardware = self.site.nodes[like.name].hardware
        copied = self._own(like, bool(own_disk))
        fits = not own_disk and self.wishes.disk is None and self._fits(record, like, like.disk)
        if not hardware or not (own_disk or fits):
            hardware = self._hardware(record, like, has_disk=bool(own_disk))
            copied = {}
        planned = like if "disk" in copied else self._with_disk(like, hardware, own_disk)
        listed_roles = _roles(record)
        has_other_roles = bool(listed_roles) and set(listed_roles) != set(like.roles)
        roles = listed_roles if has_other_roles else like.roles
        entries: dict[str, Any] = {"roles": [role.value for role in roles], "hardware": hardware}
        if "release" in raw:
            entries["release"] = raw["release"]
        own_disk = own_disk or dict(copied.pop("disk", {}))
        entries |= copied
        erase = self._consent(record, hardware, own_disk)
        if erase is Erase.BLANK:
            own_disk["erase"] = erase.value
        if own_disk:
            entries["disk"] = own_disk
        if further := self._further_disks(like):
            entries["disks"] = further
        self._check_further_disks(record, planned)
        entries |= self._bmc(record, like.name, name, roles)
        entries |= self._identity(record, like)
        listed = listed_addresses(record, like, self.site, self.wishes.boards)
        entries["addresses"] = self._addresses(like.name, listed)
        return Placement(record, name, True, entries, erase)

    def _may_be(self, record: ServerRecord, name: str) -> bool:
        has_other_bmc = fencing.has_other_bmc(self.site.resolved[name], record)
        return may_be(record, self.site.nodes[name]) and not has_other_bmc

    def _bmc(
        self, record: ServerRecord, like: str, name: str, roles: tuple[Role, ...]
    ) -> dict[str, Any]:
        """Return ``fence`` and ``board`` of a new node, where those of its hardware do not fit."""
        bmc = fencing.bmc_host(record.board)
        copied = self.site.nodes[like]
        devices = fencing.fence_devices(self.site, like, name, bmc)
        inherited = self.site.hardware[copied.hardware].fence if copied.hardware else ()
        if not devices and not inherited and fencing.must_be_fenced(self.site, roles):
            raise self._no_fencing(record, like, name)
        entries: dict[str, Any] = {}
        if devices and devices != inherited:
            entries["fence"] = [device.model_dump(exclude_defaults=True) for device in devices]
        if board := fencing.board_settings(copied, bmc):
            entries["board"] = board
        return entries

    def _no_fencing(self, record: ServerRecord, like: str, name: str) -> MisfitError:
        if fencing.fenced_at(self.site.resolved[like]) and not fencing.bmc_host(record.board):
            return MisfitError(
                f"{name} needs fencing for the SAN, but the address of its BMC is not known",
                f"add --board {record.number}=ADDRESS, or a list with a column BMC",
            )
        return MisfitError(
            f"{name} needs fencing for the SAN, but {like} has none that fits another server",
            f"copy another node with --like, or add {name} to site.yml with fence:, without macs:",
        )

    def _consent(self, record: ServerRecord, hardware: str, own: Mapping[str, Any]) -> Erase | None:
        """Ask whether the consent to erase of some hardware or disk holds for a new server, too."""
        described = self.hardware.get(hardware) or self.data["hardware"][hardware]
        disk_settings = {**(described.get("disk") or {}), **own}
        erase = Erase(disk_settings.get("erase", Erase.BLANK))
        if erase is Erase.BLANK:
            return None
        question = "May the installer erase data on {}, and on equal servers, without a question?"
        options = ("no, it uses only a blank disk", f"yes, erase: {erase}, as on the copied node")
        return erase if self._ask(record, question, options, 0) else Erase.BLANK

    def _is_vacant(self, record: ServerRecord) -> bool:
        """Ask whether a server is one of the nodes without MAC address: they may run already."""
        question = f"site.yml has nodes without MAC address: {self._listed}. Is {{}} one of them?"
        answer = self._ask(record, question, ("yes, the next one", "no, it is a further node"), 0)
        return answer == 0

    def _existing(self, record: ServerRecord, name: str) -> Placement:
        node = self.site.resolved[name]
        entries = self._identity(record, node)
        old = [f"macs.{card}" for card in node.macs if card not in entries["macs"]]
        if node.serial and "serial" not in entries and node.serial not in self._shared:
            old.append("serial")
        if old:
            raise MisfitError(
                f"it has nothing that replaces {', '.join(old)} of {name}",
                "remove that from site.yml first",
            )
        self._replaced.add(name)
        erase: Erase | None = None
        if node.disk and node.disk.erase is not Erase.BLANK:
            erase = node.disk.erase
        written = self.site.nodes[name]
        if not written.hardware or set(self.data["nodes"][name].get("disk") or ()) - {"erase"}:
            if node.disk and not _finds(record, node, node.disk):
                raise MisfitError(
                    f"disk: of {name} does not match its disks; {_has(record)}",
                    "correct that in site.yml first",
                )
        elif own_disk := self._own_disk(record, node):
            # The consent was not given for a disk that other machines may be using.
            erase = erase and Erase.BLANK
            entries["disk"] = {**own_disk, "erase": erase.value} if erase else own_disk
            node = self._with_disk(node, written.hardware, own_disk)
        elif self.wishes.disk is not None or not self._fits(record, node, node.disk):
            entries = {"hardware": self._hardware(record, node), **entries}
            node = self._with_disk(node, entries["hardware"], {})
        self._check_further_disks(record, node)
        return Placement(record, name, False, entries, erase)

    def _with_disk(self, node: ResolvedNode, hardware: str, own: Mapping[str, Any]) -> ResolvedNode:
        """Return a node with the system's disk that is planned for a server."""
        described = self.hardware.get(hardware) or self.data["hardware"][hardware]
        disk = own if set(own) - {"erase"} else described.get("disk")
        return replace(node, disk=Disk.model_validate(disk)) if disk else node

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
        suggested = sizes.index(max(sizes))
        return nodes[self._ask(record, "Which node is {} like?", options, suggested)]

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
            setting = as_addresses(copied[network]) if network in copied else None
            template_ipv4 = setting.ipv4 if setting else None
            template_ipv6 = setting.ipv6 if setting else None
            both: dict[str, str] = {}
            for version, address in ((4, template_ipv4), (6, template_ipv6)):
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
            chosen = self._ask(record, f"Which NIC of {{}} is {card} of site.yml?", options, 0)
            macs[card] = rest.pop(chosen).mac
        serial = "" if record.serial in self._shared else record.usable_serial
        return {"serial": serial, "macs": macs} if serial else {"macs": macs}

    def _own(self, like: ResolvedNode, has_disk: bool) -> dict[str, Any]:
        """Return what a copied node itself says of its machine, on top of its hardware."""
        raw = self.data["nodes"][like.name]
        own = {key: raw[key] for key in _MACHINE if raw.get(key)}
        if has_disk or set(own.get("disk", ())) == {"erase"}:
            own.pop("disk", None)  # a consent describes no hardware
        return own

    def _hardware(self, record: ServerRecord, like: ResolvedNode, *, has_disk: bool = False) -> str:
        """Return the name of a new description of hardware: the copied node's, with another disk.

        :param has_disk: the new node names its disk itself.
        """
        own = self._own(like, has_disk)
        described = self.site.nodes[like.name].hardware
        description = dict(self.data["hardware"][described]) if described else {}
        for section, value in own.items():
            if section == "nics":
                description[section] = list(dict.fromkeys([*description.get(section, ()), *value]))
            elif section != "disk":
                description[section] = {**description.get(section, {}), **value}
            else:
                description[section] = value
        if "attach" in own:  # its own service network replaces that of its hardware
            attach = description["attach"]
            description["attach"] = {name: attach[name] for name in attach if like.link_on(name)}
        volumes = description.get("volumes", {})
        description["volumes"] = {name: v for name, v in volumes.items() if v != "none"}
        if not has_disk:
            description["disk"] = self._disk(record, like, description.get("disk", {}))
        for name, known in self.hardware.items():
            if known == description:
                return name
        name = _section_name(record.model, {*self.site.hardware, *self.hardware})
        self.hardware[name] = description
        return name

    def _fits(self, record: ServerRecord, node: ResolvedNode, disk: Disk | None) -> bool:
        """Return whether a selector is one for this and for equal servers."""
        return disk is not None and disks.is_general(disk) and _finds(record, node, disk)

    def _wished(self, like: ResolvedNode) -> dict[str, Any] | None:
        """Return the selector that ``--disk`` stands for."""
        if self.wishes.disk is None:
            return None
        wished = disks.selector(self.wishes.disk, like.disk)
        if "raid" in wished and "rule" not in wished:
            raise MisfitError(
                f"--disk names one disk, and {like.name} is installed on a mirror",
                "give type and size of its disks, such as --disk 'ssd 480GB'",
            )
        return wished

    def _own_disk(self, record: ServerRecord, like: ResolvedNode) -> dict[str, Any]:
        """Offer the disks that the installer uses only by name; empty if none is chosen."""
        wished = self._wished(like)
        wanted = Disk.model_validate(wished) if wished else like.disk
        if self._fits(record, like, wanted):
            return {}
        taken = [
            group.disk
            for name, node in self.site.resolved.items()
            for group in node.groups
            if group.disk and name not in self._replaced
        ]
        least = _needed(like)
        free = [one for one in disks.nameable(record, self._servers, taken) if one.size > least]
        drives = wanted.drives if wanted else ()
        fitting = [one for one in free if any(disks.matches(one, drive) for drive in drives)]
        has_others = not wished and any(one.size > least for one in record.own_disks)
        offered = fitting if fitting or wished or has_others else free
        count = len(drives) or 1
        if len(offered) < count:
            return {}
        is_plain = len(offered) == count and all(map(disks.is_usually_own, offered))
        question = "Which disk of {} is its system disk, which no other server uses?"
        chosen: list[RecordedDisk] = []
        while len(chosen) < count:
            options = [*map(disks.described, offered), "none of them"]
            suggested = 0 if is_plain and not has_others else len(offered)
            answer = self._ask(record, question, options, suggested)
            if answer == len(offered):
                return {}
            chosen.append(offered.pop(answer))
        return dict(disks.by_key("serial", chosen, like.disk))

    def _disk(
        self, record: ServerRecord, like: ResolvedNode, before: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the selector of the disk to install on; it fits all servers of this kind."""
        kept = {"erase": before["erase"]} if "erase" in before else {}
        wished = self._wished(like)
        wanted = Disk.model_validate(wished) if wished else None
        if wished and self._fits(record, like, wanted):
            return {**wished, **kept}
        if not record.disks and disks.is_general(like.disk):
            return dict(before)
        count = len(like.disk.drives) if like.disk else 1
        further = [drive for disk in like.disks.values() for drive in disk.drives]
        kinds: dict[str, list[RecordedDisk]] = {}
        for one in sorted(record.own_disks, key=lambda one: one.size):
            is_wanted = wanted is None or disks.matches(one, wanted)
            is_free = not any(disks.matches(one, drive) for drive in further if not drive.rule)
            if one.size > _needed(like) and is_wanted and is_free:
                kinds.setdefault(disks.kind_of(one), []).append(one)
        kinds = {kind: equal for kind, equal in kinds.items() if len(equal) >= count}
        if not kinds:
            raise self._no_disk(record, count)
        question = "On which disk of {} is the system installed?"
        kind_names = list(kinds)
        kind = kind_names[self._ask(record, question, kind_names, 0)]
        selector = disks.selector(kind, like.disk)
        if self._fits(record, like, Disk.model_validate(selector)):
            return {**selector, **kept}
        placed = [one for one in kinds[kind] if one.by_path][:count]
        if len(placed) < count:
            raise MisfitError(
                f"it has several disks like {kind}, and their places are not known",
                "add the node to site.yml, without macs:, and name its disk there with serial:",
            )
        return {**disks.by_key("by_path", placed, like.disk), **kept}

    def _no_disk(self, record: ServerRecord, count: int) -> MisfitError:
        if not record.disks:
            return MisfitError(
                "no disk to install on is known",
                "say which one the servers have, such as --disk 'ssd 480GB'",
            )
        what = "no disk" if count == 1 else f"no {count} equal disks"
        wish = f" like {self.wishes.disk!r}" if self.wishes.disk else ""
        hint = "correct --disk" if wish else "copy a node with smaller volumes with --like"
        if any(one.shared for one in record.disks):
            hint = (
                "if no other server uses one of these, choose it when b2ct asks (in a terminal,"
                " without --yes), or name it at the node with serial: or by_id:"
            )
        return MisfitError(
            f"it has {what}{wish} of its own large enough for the volumes; {_has(record)}", hint
        )

    def _further_disks(self, like: ResolvedNode) -> dict[str, Any]:
        """Return the further disks of a copied node, without any consent to erase them."""
        further = dict(self.data["nodes"][like.name].get("disks") or {})
        for key, disk in like.disks.items():
            if not disks.is_general(disk):
                raise MisfitError(
                    f"disks.{key} of {like.name} names drives of that server",
                    "copy another node with --like, or add this one to site.yml without macs:",
                )
            if disk.erase is not Erase.BLANK:
                further[key] = {**further.get(key, {}), "erase": Erase.BLANK.value}
        return further

    def _check_further_disks(self, record: ServerRecord, node: ResolvedNode) -> None:
        """Refuse a server on which the installer would not find the further disks of a node."""
        for key, disk in node.disks.items():
            others = [one for other, one in node.disks.items() if other != key]
            if not disks.finds(record, disk, filter(None, [node.disk, *others])):
                raise MisfitError(
                    f"disks.{key} of {node.name} does not match its disks; {_has(record)}",
                    "copy another node with --like, or describe its disks in site.yml",
                )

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


def _device_addresses(site: Site) -> list[Address]:
    """Return the addresses of the iSCSI portals and the fence devices."""
    portals = site.san.iscsi.portals if site.san and site.san.iscsi else ()
    fences = [
        device.options.get("ip", "") for node in site.resolved.values() for device in node.fence
    ]
    return list(addresses_in(" ".join([*portals, *fences])))


def _vacant_by_bmc(
    site: Site, servers: Sequence[ServerRecord], names: Mapping[int, str]
) -> dict[int, str]:
    """Return the nodes without MAC address that are fenced at a server's BMC, by its number."""
    named = {*names.values(), *(server.node for server in servers)}
    vacant = {
        bmc: name
        for name, node in site.resolved.items()
        if not node.macs and not node.serial and name not in named
        for bmc in fencing.fenced_at(node)
    }
    unnamed = [server for server in servers if not server.node and server.number not in names]
    bmcs = {server.number: fencing.bmc_host(server.board) for server in unnamed}
    return {number: vacant[bmc] for number, bmc in bmcs.items() if bmc in vacant}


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
    own = tuple((disk.type, disk.size, disk.by_path) for disk in record.own_disks)
    return record.model, tuple(card.name for card in record.cards), own


def _needed(node: ResolvedNode) -> int:
    """Return the size of the volumes on the system's disk."""
    system_group = node.groups[0]
    return sum(volume.size for volume in system_group.volumes.values() if volume.size != "rest")


def _finds(record: ServerRecord, node: ResolvedNode, disk: Disk) -> bool:
    return disks.finds(record, disk, node.disks.values(), _needed(node))


def _has(record: ServerRecord) -> str:
    return f"it has: {' | '.join(map(disks.described, record.disks))}"

"""Decide which disks join the degraded RAIDs of a node. Nothing is changed here."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

from b2ct.errors import B2ctError
from b2ct.model import Erase, VolumeGroup
from b2ct.raid.arrays import Array, Member
from b2ct.raid.node import REPLACING, Content, NodeDisk, RunningNode, Survey
from b2ct.text.console import human_size

#: What a GPT needs at the end of a disk, in bytes, with sectors of any size.
_GPT_END = 20 << 10
#: The type of an EFI system partition.
_ESP = "C12A7328-F81F-11D2-BA4B-00A0C93EC93B"


@dataclass(frozen=True)
class Joining:
    """A disk that joins a group's arrays. Numbers are those of its partitions.

    ``main`` is the array with the volume group, ``small`` are those of /boot and of the EFI system
    partition. ``table`` is sfdisk's input. Without it the disk is in ``main`` already, and stays as
    it is. ``leaving`` are pairs of array and device: members that make room.
    """

    group: VolumeGroup
    disk: NodeDisk
    content: str
    table: str
    main: tuple[str, int]
    small: tuple[tuple[str, int], ...]
    leaving: tuple[tuple[str, str], ...]
    #: The disks of ``main`` afterwards, and the number of their EFI system partition.
    members: tuple[str, ...]
    esp: int


@dataclass
class Plan:
    """``problems`` say which RAIDs stay degraded, and why. ``arrays`` are all of site.yml."""

    joining: list[Joining] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    arrays: list[Array] = field(default_factory=list)
    #: The members of the arrays with the volume groups, each with its group's name.
    members: list[tuple[Member, str]] = field(default_factory=list)


def plan(node: RunningNode) -> Plan:
    """Return what is to be done on a node.

    :raises B2ctError: a disk must not be used, or it is not clear which one is meant.
    """
    survey = node.survey()
    result = Plan()
    for group in node.node.groups:
        if group.raid:
            _Group(node, survey, group).add_to(result)
    names = [one.disk.name for one in result.joining]
    for name in names:
        if names.count(name) > 1:
            raise B2ctError(
                f"{node.node.name}: {survey.disks[name]} could join several RAIDs",
                "make their rules in site.yml narrower, or name the members",
            )
    return result


class _Group:
    """A volume group on a RAID, with the small arrays that share its disks."""

    def __init__(self, node: RunningNode, survey: Survey, group: VolumeGroup) -> None:
        self.node = node
        self.survey = survey
        self.group = group
        self.place = f"disks.{group.key}" if group.key else "disk"
        self.title = f"{node.node.name}: {self.place}"
        devices = {device for name, device in survey.groups if name == group.name}
        running = [survey.arrays[name] for name in sorted(devices & survey.arrays.keys())]
        if len(running) != 1:
            raise B2ctError(
                f"{self.title} is a RAID in site.yml, but its volume group {group.name} lies on"
                f" {', '.join(sorted(devices)) or 'nothing that runs'}",
                "if the node was installed without this RAID, install it again; if the RAID has"
                " lost too many disks,"
                " see docs/guides/replace-and-remove-nodes.md, If the command refuses",
            )
        (self.main,) = running
        self.own = {member.disk for member in self.main.members if member.works}
        self.small = [
            array
            for array in survey.arrays.values()
            if array is not self.main and any(one.disk in self.own for one in array.members)
        ]

    def add_to(self, result: Plan) -> None:
        result.arrays += [self.main, *self.small]
        result.members += [(one, self.group.name) for one in self.main.members if one.works]
        if self.main.vacant:
            disks, reasons = self._new_disks()
            result.joining += [self._joining(disk, content, disks) for disk, content in disks]
            if len(disks) < self.main.vacant:
                result.problems.append(
                    f"{self.title}: {self.main.describe()}; there is no new disk for it"
                    + "".join(f"\n    {reason}" for reason in reasons)
                )
        for name in sorted(self.own):
            # After a loose cable, the kernel takes a disk back only into the array with a bitmap.
            left = [one for one in self.small if name not in {m.disk for m in one.members}]
            if left := [one for one in left if one.vacant]:
                result.joining.append(self._rejoining(self.survey.disks[name], left))
        result.problems += [
            f"{self.title}: {member.device} has failed in {array.name}; replace the disk"
            f" {self.survey.disks[member.disk]}"
            for array in self.small
            for member in array.members
            if member.disk in self.own and not member.works
        ]

    def _selected(self) -> Iterator[tuple[str, NodeDisk]]:
        """Yield the disks that site.yml selects and the RAID lacks, with the kind of selector."""
        selected = self.survey.selected
        named = {name for _, kind, hits in selected if kind != "rule" for name in hits}
        seen = set(self.own)
        for group, kind, hits in selected:
            if group != self.group.name:
                continue
            if kind != "rule" and len(hits) > 1:
                raise B2ctError(
                    f"{self.title}: one {kind} matches several disks: {', '.join(hits)}",
                    "name the new disk with by_id or by_path",
                )
            for name in hits:
                if name not in seen and (kind != "rule" or name not in named):
                    seen.add(name)
                    if name in self.survey.disks:
                        yield kind, self.survey.disks[name]

    def _objection(self, kind: str, disk: NodeDisk) -> str:
        """Say why a disk cannot join, whatever is on it."""
        if self.main.name in disk.held_by:
            return "it has failed, and is still in the server"
        if others := set(disk.held_by) - {array.name for array in self.small}:
            return f"it belongs to {', '.join(sorted(others))}"
        if disk.shared and not disk.refusal and kind not in {"by_id", "serial"}:
            return f"{disk.shared}; only by_id or serial selects such a disk"
        return disk.refusal or (disk.busy and f"it is in use: {disk.busy}")

    def _new_disks(self) -> tuple[list[tuple[NodeDisk, Content]], list[str]]:
        """Return the disks that join, and what there is to say about the others."""
        disks = []
        reasons = []
        for kind, disk in self._selected():
            if objection := self._objection(kind, disk):
                reasons.append(f"not {disk}: {objection}")
            else:
                disks.append((disk, self.node.examine(self.group.name, disk.name)))
        chosen = {name for *_, hits in self.survey.selected for name in hits}
        reasons += [
            f"not {disk}: site.yml does not select it"
            for disk in self.survey.disks.values()
            if disk.name not in chosen and not (disk.refusal or disk.busy or disk.held_by)
        ]
        if len(disks) > self.main.vacant:
            begun = [one for one in disks if one[1].kind == "begun"]
            if len(begun) != self.main.vacant:
                raise B2ctError(
                    f"{self.title}: the RAID lacks {self.main.vacant}, but site.yml selects"
                    f" {len(disks)} other disks: {', '.join(str(disk) for disk, _ in disks)}",
                    "take the others out, or name the members in site.yml",
                )
            disks = begun
        for disk, content in disks:
            self._demand_consent(disk, content)
        return disks, reasons

    def _demand_consent(self, disk: NodeDisk, content: Content) -> None:
        assert self.group.disk is not None
        erase = self.group.disk.erase
        if content.kind in {"blank", "begun"}:
            return
        if content.kept:
            raise B2ctError(
                f"{self.title}: {disk} has data to keep on: {content.kept}",
                "no value of erase: allows that. If nobody needs this copy, erase the disk"
                " yourself: see docs/guides/replace-and-remove-nodes.md, If the command refuses",
            )
        if erase is not Erase.ANYTHING and (erase, content.kind) != (Erase.OWN, "own"):
            consent = Erase.OWN if content.kind == "own" else Erase.ANYTHING
            raise B2ctError(
                f"{self.title}: {disk} is not blank, and site.yml has erase: {erase.value}."
                f" On it: {content.text}",
                f"if nobody needs that, write erase: {consent.value} under {self.place} for now",
            )

    def _complete(self, array: Array) -> Member:
        """Return a member from which an array is rebuilt; it is on a disk that stays."""
        for member in array.members:
            if member.is_complete and member.disk in self.own and member.number:
                return member
        raise B2ctError(
            f"{self.title}: {array.describe()}, and none of the disks that stay has its data",
            "save the data now;"
            " see docs/guides/replace-and-remove-nodes.md, If the command refuses",
        )

    def _numbers(self, arrays: list[Array]) -> tuple[tuple[str, int], ...]:
        return tuple((array.name, self._complete(array).number) for array in arrays)

    def _partitions(self, disk: str) -> dict[int, dict[str, str | int]]:
        text = self.node.run(f"read the partitions of {disk}", f"sfdisk --json /dev/{disk}")
        table = json.loads(text)["partitiontable"]
        if table["label"] != "gpt":
            raise B2ctError(f"{self.title}: {disk} has no GPT, so b2ct has not installed it")
        prefix = len(partition(disk, 0)) - 1
        return {int(one["node"][prefix:]): one for one in table["partitions"]}

    def _rejoining(self, disk: NodeDisk, arrays: list[Array]) -> Joining:
        own = self._partitions(disk.name)
        small = self._numbers(arrays)
        for array, (_, number) in zip(arrays, small, strict=True):
            model = self._partitions(self._complete(array).disk)[number]
            if any(own.get(number, {}).get(key) != model[key] for key in ("size", "type")):
                raise B2ctError(f"{self.title}: {disk} has no partition {number} for {array.name}")
        main = (self.main.name, self._complete(self.main).number)
        content = f"a member of {self.main.name}"
        members = tuple(sorted(self.own))
        return Joining(self.group, disk, content, "", main, small, (), members, self._esp(own))

    def _joining(
        self, disk: NodeDisk, content: Content, all_new: list[tuple[NodeDisk, Content]]
    ) -> Joining:
        model = self._complete(self.main)
        sector = self.survey.disks[model.disk].sector
        if disk.sector != sector:
            raise B2ctError(
                f"{self.title}: {disk} has sectors of {disk.sector} bytes, the RAID of {sector}",
                "use a disk with the same size of sectors",
            )
        partitions = self._partitions(model.disk)
        lines = ["label: gpt"]
        needed = 0
        for number, one in partitions.items():
            start = int(one["start"]) * sector
            size = int(one["size"]) * sector
            least = size
            name = ""
            if number == model.number:
                # The member that stays may be larger than the array needs.
                least = model.offset + self.main.share
                name = f', name="{REPLACING}"'
                size = min(size, disk.size - _GPT_END - start)
            needed = max(needed, start + least + _GPT_END)
            place = f"start={start // sector}, size={size // sector}"
            lines.append(f"{partition(disk.name, number)} : {place}, type={one['type']}{name}")
        if disk.size < needed:
            raise B2ctError(
                f"{self.title}: {disk} is too small: it has {disk.size} bytes, {needed} are needed",
                f"use a disk of at least {human_size(needed)}",
            )
        first = disk is all_new[0][0]
        return Joining(
            group=self.group,
            disk=disk,
            content="an interrupted replacement" if content.kind == "begun" else content.text,
            table="\n".join(lines),
            main=(self.main.name, model.number),
            small=self._numbers(self.small),
            # A failed disk stays in the arrays that nobody has read or written since.
            leaving=tuple(
                (array.name, member.device)
                for array in self.small
                for member in array.members
                if first and member.disk and member.disk not in self.own
            ),
            members=tuple(sorted({*self.own, *(new.name for new, _ in all_new)})),
            esp=self._esp(partitions),
        )

    def _esp(self, partitions: dict[int, dict[str, str | int]]) -> int:
        """Return the number of the EFI system partition. Anaconda gives it the type of a RAID."""
        for array in self.small:
            if array.name == self.survey.efi:
                return self._complete(array).number
        return next((number for number, one in partitions.items() if one["type"] == _ESP), 0)


def partition(disk: str, number: int) -> str:
    """Return the device of a partition."""
    return f"/dev/{disk}{'p' if disk[-1].isdigit() else ''}{number}"

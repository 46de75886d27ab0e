"""Decide which disks join the degraded RAIDs of a node. Nothing is changed here."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

from b2ct.errors import B2ctError
from b2ct.model import Erase, VolumeGroup
from b2ct.raid.arrays import Array, Member
from b2ct.raid.node import REPLACING, DiskContent, DiskSurvey, NodeDisk, RunningNode
from b2ct.text.console import human_size

#: The bytes that a GPT needs at the end of a disk, for any sector size.
_BACKUP_GPT_BYTES = 20 << 10
#: The type of an EFI system partition.
_ESP_TYPE_GUID = "C12A7328-F81F-11D2-BA4B-00A0C93EC93B"


@dataclass(frozen=True)
class JoiningDisk:
    """A disk that is to join a volume group's arrays.

    ``main`` is the array that holds the volume group, and ``small`` are the arrays of /boot and the
    EFI system partition. Each is a pair of array name and partition number.

    ``content`` describes what is on the disk now. ``table`` is the input for sfdisk. If it is
    empty, the disk is already in ``main`` and is not repartitioned. ``leaving`` has the array and
    device of each old member to remove first.
    """

    group: VolumeGroup
    disk: NodeDisk
    content: str
    table: str
    main: tuple[str, int]
    small: tuple[tuple[str, int], ...]
    leaving: tuple[tuple[str, str], ...]
    #: The disks of ``main`` afterwards, and the partition number of their EFI system partition.
    members: tuple[str, ...]
    esp: int


@dataclass
class RaidPlan:
    """The disks to add to a node's RAIDs. ``problems`` say which RAIDs stay degraded, and why.

    ``arrays`` are all the arrays that site.yml defines.
    """

    joining: list[JoiningDisk] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    arrays: list[Array] = field(default_factory=list)
    #: The members of the arrays that hold volume groups, each with the name of its group.
    members: list[tuple[Member, str]] = field(default_factory=list)


def plan_repair(node: RunningNode) -> RaidPlan:
    """Return which disks should join which of a node's RAIDs.

    :raises B2ctError: a disk must not be used, or the choice of disk is ambiguous.
    """
    survey = node.survey()
    result = RaidPlan()
    for group in node.node.groups:
        if group.raid:
            _GroupPlanner(node, survey, group).add_to(result)
    disk_names = [joining.disk.name for joining in result.joining]
    for name in disk_names:
        if disk_names.count(name) > 1:
            raise B2ctError(
                f"{node.node.name}: {survey.disks[name]} could join several RAIDs",
                "make their rules in site.yml narrower, or name the members",
            )
    return result


class _GroupPlanner:
    """Plans the repair of one volume group's RAID.

    ``main`` is the array that holds the volume group. ``small`` are the other arrays on the same
    disks, those of /boot and the EFI system partition.
    """

    def __init__(self, node: RunningNode, survey: DiskSurvey, group: VolumeGroup) -> None:
        self.node = node
        self.survey = survey
        self.group = group
        self.setting_path = f"disks.{group.key}" if group.key else "disk"
        self.error_prefix = f"{node.node.name}: {self.setting_path}"
        devices = {device for name, device in survey.groups if name == group.name}
        group_arrays = [survey.arrays[name] for name in sorted(devices & survey.arrays.keys())]
        if len(group_arrays) != 1:
            raise B2ctError(
                f"{self.error_prefix} is a RAID in site.yml, but its volume group {group.name}"
                f" lies on {', '.join(sorted(devices)) or 'nothing that runs'}",
                "if the node was installed without this RAID, install it again; if the RAID has"
                " lost too many disks,"
                " see docs/guides/replace-and-remove-nodes.md, If the command refuses",
            )
        (self.main,) = group_arrays
        self.working_disks = {member.disk for member in self.main.members if member.works}
        self.small = [
            array
            for array in survey.arrays.values()
            if array is not self.main
            and any(member.disk in self.working_disks for member in array.members)
        ]

    def add_to(self, raid_plan: RaidPlan) -> None:
        """Add this volume group's arrays, the disks that can repair them, and problems to the plan.

        New disks fill the main array's vacant slots. A disk that works in the main array rejoins
        the smaller arrays (/boot, EFI) that have lost it. If it has failed in one of those, that is
        reported as a problem.
        """
        raid_plan.arrays += [self.main, *self.small]
        raid_plan.members += [
            (member, self.group.name) for member in self.main.members if member.works
        ]
        if self.main.vacant:
            disks, reasons = self._new_disks()
            raid_plan.joining += [
                self._plan_new_disk(disk, content, disks) for disk, content in disks
            ]
            if len(disks) < self.main.vacant:
                raid_plan.problems.append(
                    f"{self.error_prefix}: {self.main.describe()}; there is no new disk for it"
                    + "".join(f"\n    {reason}" for reason in reasons)
                )
        for disk_name in sorted(self.working_disks):
            # After a loose cable, the kernel re-adds the disk only to the array that has a bitmap.
            arrays_without_disk = [
                array
                for array in self.small
                if disk_name not in {member.disk for member in array.members}
            ]
            if arrays_without_disk := [array for array in arrays_without_disk if array.vacant]:
                raid_plan.joining.append(
                    self._plan_rejoin(self.survey.disks[disk_name], arrays_without_disk)
                )
        raid_plan.problems += [
            f"{self.error_prefix}: {member.device} has failed in {array.name}; replace the disk"
            f" {self.survey.disks[member.disk]}"
            for array in self.small
            for member in array.members
            if member.disk in self.working_disks and not member.works
        ]

    def _candidate_disks(self) -> Iterator[tuple[str, NodeDisk]]:
        """Yield ``(selector kind, disk)`` for each disk that site.yml selects and the RAID lacks.

        A ``rule`` selector may match several disks, but does not get those that another selector
        names explicitly. Any other kind must match at most one disk.
        """
        selected = self.survey.selected
        explicitly_named = {
            name for _, kind, matches in selected if kind != "rule" for name in matches
        }
        handled_names = set(self.working_disks)
        for group, kind, matches in selected:
            if group != self.group.name:
                continue
            if kind != "rule" and len(matches) > 1:
                raise B2ctError(
                    f"{self.error_prefix}: one {kind} matches several disks: {', '.join(matches)}",
                    "name the new disk with by_id or by_path",
                )
            for name in matches:
                if name not in handled_names and (kind != "rule" or name not in explicitly_named):
                    handled_names.add(name)
                    if name in self.survey.disks:
                        yield kind, self.survey.disks[name]

    def _rejection(self, selector_kind: str, disk: NodeDisk) -> str:
        """Return why a disk cannot join, regardless of its content; empty if it can."""
        if self.main.name in disk.held_by:
            return "it has failed, and is still in the server"
        if other_arrays := set(disk.held_by) - {array.name for array in self.small}:
            return f"it belongs to {', '.join(sorted(other_arrays))}"
        if disk.shared and not disk.refusal and selector_kind not in {"by_id", "serial"}:
            return f"{disk.shared}; only by_id or serial selects such a disk"
        return disk.refusal or (disk.busy and f"it is in use: {disk.busy}")

    def _new_disks(self) -> tuple[list[tuple[NodeDisk, DiskContent]], list[str]]:
        """Return the disks that will join, with their content, and why each other disk will not.

        With more candidates than vacant slots, the choice is ambiguous and raises B2ctError. The
        exception is when those that an interrupted replacement has partitioned (``begun``) fill the
        slots exactly.
        """
        disks = []
        reasons = []
        for kind, disk in self._candidate_disks():
            if rejection := self._rejection(kind, disk):
                reasons.append(f"not {disk}: {rejection}")
            else:
                disks.append((disk, self.node.examine(self.group.name, disk.name)))
        selected_names = {name for *_, matches in self.survey.selected for name in matches}
        reasons += [
            f"not {disk}: site.yml does not select it"
            for disk in self.survey.disks.values()
            if disk.name not in selected_names and not (disk.refusal or disk.busy or disk.held_by)
        ]
        if len(disks) > self.main.vacant:
            interrupted = [candidate for candidate in disks if candidate[1].kind == "begun"]
            if len(interrupted) != self.main.vacant:
                raise B2ctError(
                    f"{self.error_prefix}: the RAID lacks {self.main.vacant}, but site.yml selects"
                    f" {len(disks)} other disks: {', '.join(str(disk) for disk, _ in disks)}",
                    "take the others out, or name the members in site.yml",
                )
            disks = interrupted
        for disk, content in disks:
            self._require_erase_consent(disk, content)
        return disks, reasons

    def _require_erase_consent(self, disk: NodeDisk, content: DiskContent) -> None:
        """Raise B2ctError unless the disk holds no data, or site.yml's ``erase`` allows erasing it.

        ``begun`` is a still empty disk from an interrupted replacement, and ``own`` an installation
        of this site. A disk with volumes marked ``keep`` is never erased.
        """
        assert self.group.disk is not None
        erase = self.group.disk.erase
        if content.kind in {"blank", "begun"}:
            return
        if content.kept:
            raise B2ctError(
                f"{self.error_prefix}: {disk} has data to keep on: {content.kept}",
                "no value of erase: allows that. If nobody needs this copy, erase the disk"
                " yourself: see docs/guides/replace-and-remove-nodes.md, If the command refuses",
            )
        if erase is not Erase.ANYTHING and (erase, content.kind) != (Erase.OWN, "own"):
            needed_setting = Erase.OWN if content.kind == "own" else Erase.ANYTHING
            raise B2ctError(
                f"{self.error_prefix}: {disk} is not blank, and site.yml has erase: {erase.value}."
                f" On it: {content.text}",
                f"if nobody needs that, write erase: {needed_setting.value} under"
                f" {self.setting_path} for now",
            )

    def _synced_member(self, array: Array) -> Member:
        """Return an in-sync member on a disk that stays, as the source for a rebuild."""
        for member in array.members:
            if member.is_complete and member.disk in self.working_disks and member.number:
                return member
        raise B2ctError(
            f"{self.error_prefix}: {array.describe()}, and none of the disks that stay"
            " has its data",
            "save the data now;"
            " see docs/guides/replace-and-remove-nodes.md, If the command refuses",
        )

    def _partition_numbers(self, arrays: list[Array]) -> tuple[tuple[str, int], ...]:
        """Return each array's name with the partition number of its members."""
        return tuple((array.name, self._synced_member(array).number) for array in arrays)

    def _read_partitions(self, disk: str) -> dict[int, dict[str, str | int]]:
        """Return sfdisk's description of each GPT partition of a disk, by partition number."""
        output = self.node.run(f"read the partitions of {disk}", f"sfdisk --json /dev/{disk}")
        table = json.loads(output)["partitiontable"]
        if table["label"] != "gpt":
            raise B2ctError(f"{self.error_prefix}: {disk} has no GPT, so b2ct has not installed it")
        prefix_length = len(partition_path(disk, 0)) - 1
        return {int(entry["node"][prefix_length:]): entry for entry in table["partitions"]}

    def _plan_rejoin(self, disk: NodeDisk, arrays: list[Array]) -> JoiningDisk:
        """Plan to re-add a disk to the /boot or EFI arrays that lost it, without repartitioning.

        The disk still works in the volume group's array. Its partitions must match those of an
        in-sync member in size and type.
        """
        partitions = self._read_partitions(disk.name)
        small = self._partition_numbers(arrays)
        for array, (_, partition_number) in zip(arrays, small, strict=True):
            reference = self._read_partitions(self._synced_member(array).disk)[partition_number]
            if any(
                partitions.get(partition_number, {}).get(key) != reference[key]
                for key in ("size", "type")
            ):
                raise B2ctError(
                    f"{self.error_prefix}: {disk} has no partition {partition_number} for"
                    f" {array.name}"
                )
        main = (self.main.name, self._synced_member(self.main).number)
        content = f"a member of {self.main.name}"
        members = tuple(sorted(self.working_disks))
        return JoiningDisk(
            self.group, disk, content, "", main, small, (), members, self._esp_number(partitions)
        )

    def _plan_new_disk(
        self, disk: NodeDisk, content: DiskContent, new_disks: list[tuple[NodeDisk, DiskContent]]
    ) -> JoiningDisk:
        """Plan to partition a new disk like a remaining member, or raise if it does not fit.

        The main partition may be smaller than that member's, as long as the array fits. It is named
        ``REPLACING``, so that an interrupted run can be recognised. Old members are removed with
        the first of the ``new_disks`` only.
        """
        reference = self._synced_member(self.main)
        sector_size = self.survey.disks[reference.disk].sector
        if disk.sector != sector_size:
            raise B2ctError(
                f"{self.error_prefix}: {disk} has sectors of {disk.sector} bytes, the RAID of"
                f" {sector_size}",
                "use a disk with the same size of sectors",
            )
        partitions = self._read_partitions(reference.disk)
        lines = ["label: gpt"]
        needed_bytes = 0
        for partition_number, entry in partitions.items():
            start = int(entry["start"]) * sector_size
            size = int(entry["size"]) * sector_size
            min_size = size
            name_field = ""
            if partition_number == reference.number:
                # The member that stays may be larger than the array needs.
                min_size = reference.offset + self.main.member_size
                name_field = f', name="{REPLACING}"'
                size = min(size, disk.size - _BACKUP_GPT_BYTES - start)
            needed_bytes = max(needed_bytes, start + min_size + _BACKUP_GPT_BYTES)
            extent = f"start={start // sector_size}, size={size // sector_size}"
            lines.append(
                f"{partition_path(disk.name, partition_number)} : {extent},"
                f" type={entry['type']}{name_field}"
            )
        if disk.size < needed_bytes:
            raise B2ctError(
                f"{self.error_prefix}: {disk} is too small: it has {disk.size} bytes,"
                f" {needed_bytes} are needed",
                f"use a disk of at least {human_size(needed_bytes)}",
            )
        is_first_new_disk = disk is new_disks[0][0]
        return JoiningDisk(
            group=self.group,
            disk=disk,
            content="an interrupted replacement" if content.kind == "begun" else content.text,
            table="\n".join(lines),
            main=(self.main.name, reference.number),
            small=self._partition_numbers(self.small),
            # A failed disk is still a member of the arrays that have had no I/O since the failure.
            leaving=tuple(
                (array.name, member.device)
                for array in self.small
                for member in array.members
                if is_first_new_disk and member.disk and member.disk not in self.working_disks
            ),
            members=tuple(
                sorted({*self.working_disks, *(new_disk.name for new_disk, _ in new_disks)})
            ),
            esp=self._esp_number(partitions),
        )

    def _esp_number(self, partitions: dict[int, dict[str, str | int]]) -> int:
        """Return the number of the EFI system partition, or 0 if there is none.

        Anaconda gives a mirrored one the RAID partition type, so it is first looked for through the
        array mounted on /boot/efi, and only then by its type.
        """
        for array in self.small:
            if array.name == self.survey.efi:
                return self._synced_member(array).number
        return next(
            (number for number, entry in partitions.items() if entry["type"] == _ESP_TYPE_GUID), 0
        )


def partition_path(disk: str, number: int) -> str:
    """Return the device path of a partition, such as /dev/sda2 or /dev/nvme0n1p2."""
    return f"/dev/{disk}{'p' if disk[-1].isdigit() else ''}{number}"

"""Plan the ``hardware`` entries and the disks of the nodes that new servers become."""

from __future__ import annotations

import itertools
from collections.abc import Container, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from b2ct.discover import disks
from b2ct.discover.choices import Options, Questions
from b2ct.discover.listed import MismatchError
from b2ct.discover.profiles import SiteNode
from b2ct.discover.record import RecordedDisk, ServerRecord
from b2ct.model import Disk, Erase, Site
from b2ct.model.nodes.storage import Drive
from b2ct.new.nodes import profile_name

#: The hardware settings that a node can have itself, instead of in a ``hardware`` entry.
_HARDWARE_KEYS: Final = ("nics", "bonds", "attach", "disk", "volumes")


class HardwarePlanner:
    """Selects each server's disks; ``added`` collects the new ``hardware`` entries for that."""

    def __init__(
        self,
        site: Site,
        raw_site: Mapping[str, Any],
        user_options: Options,
        questions: Questions,
        all_servers: Sequence[ServerRecord],
    ) -> None:
        self.site = site
        self.raw_site = raw_site
        self.questions = questions
        self.added: dict[str, Any] = {}
        self._disk_option = user_options.disk
        self._disk_of_model = user_options.disk_of_model
        self._answered_disks: dict[str, str | None] = {}
        self._all_servers = all_servers
        self._replaced_nodes: set[str] = set()

    def ask_for_disk(self, model: str) -> None:
        """Ask once for the system disk of a model's servers, unless ``--disk`` gives it."""
        if self._disk_option is None and model not in self._answered_disks:
            self._answered_disks[model] = self._disk_of_model(model)

    def for_new_node(
        self, record: ServerRecord, copied_node: SiteNode
    ) -> tuple[dict[str, Any], Erase | None]:
        """Return a new node's entries for hardware, release and disks, and its erase consent.

        It shares the copied node's ``hardware`` entry if its system disk can be selected with it,
        and otherwise gets a new entry.
        """
        raw_node = copied_node.written
        node_disk = self._ask_for_named_disk(record, copied_node)
        hardware = copied_node.hardware
        overrides = self._own_settings(copied_node, bool(node_disk))
        if not hardware or not (node_disk or self._can_keep_disk(record, copied_node)):
            hardware = self._add_hardware_entry(record, copied_node, has_disk=bool(node_disk))
            overrides = {}
        planned_node = copied_node
        if "disk" not in overrides:
            planned_node = self._with_disk(copied_node, hardware, node_disk)
        entries: dict[str, Any] = {"hardware": hardware}
        if "release" in raw_node:
            entries["release"] = raw_node["release"]
        node_disk = node_disk or dict(overrides.pop("disk", {}))
        entries |= overrides
        erase = self._ask_erase_consent(record, hardware, node_disk)
        if erase is Erase.BLANK:
            node_disk["erase"] = erase.value
        if node_disk:
            entries["disk"] = node_disk
        if extra_disks := self._copy_extra_disks(copied_node):
            entries["disks"] = extra_disks
        _check_extra_disks(record, planned_node)
        return entries, erase

    def for_existing_node(
        self, record: ServerRecord, node: SiteNode
    ) -> tuple[dict[str, Any], Erase | None]:
        """Return the entries that change for a node's new server, and its erase consent.

        A disk selector that the node has itself must match the server. One from its ``hardware``
        entry is replaced if necessary: by a disk that the admin chooses, or by a new hardware
        entry.
        """
        name = node.name
        entries: dict[str, Any] = {}
        self._replaced_nodes.add(name)
        erase: Erase | None = None
        if node.disk and node.disk.erase is not Erase.BLANK:
            erase = node.disk.erase
        if not node.hardware or set(node.written.get("disk") or ()) - {"erase"}:
            if node.disk and not _installer_finds(record, node, node.disk):
                raise MismatchError(
                    f"disk: of {name} does not match its disks; {_describe_disks(record)}",
                    "correct that in site.yml first",
                )
        elif node_disk := self._ask_for_named_disk(record, node):
            # The erase consent was not given for a disk that other servers may be using.
            erase = erase and Erase.BLANK
            entries["disk"] = {**node_disk, "erase": erase.value} if erase else node_disk
            node = self._with_disk(node, node.hardware, node_disk)
        elif not self._can_keep_disk(record, node):
            entries["hardware"] = self._add_hardware_entry(record, node)
            node = self._with_disk(node, entries["hardware"], {})
        _check_extra_disks(record, node)
        return entries, erase

    def _can_keep_disk(self, record: ServerRecord, node: SiteNode) -> bool:
        """Return whether the node's selector suits the server, and the admin names no other."""
        is_named = self._disk_option or self._answered_disks.get(record.model)
        return not is_named and _selector_fits(record, node, node.disk)

    def _entry(self, name: str) -> Mapping[str, Any]:
        """Return a ``hardware`` entry, whether it is new or already in site.yml."""
        return self.added.get(name) or dict(self.raw_site["hardware"][name])

    def _ask_erase_consent(
        self, record: ServerRecord, hardware_name: str, node_disk: Mapping[str, Any]
    ) -> Erase | None:
        """Ask whether the ``erase`` setting that a new server would inherit should apply to it.

        Return that setting, or ``Erase.BLANK`` (use only blank disks) if the admin declines. Return
        None without asking if the inherited setting does not allow erasing data anyway.
        """
        disk_settings = {**(self._entry(hardware_name).get("disk") or {}), **node_disk}
        erase = Erase(disk_settings.get("erase", Erase.BLANK))
        if erase is Erase.BLANK:
            return None
        question = "May the installer erase data on {}, and on equal servers, without a question?"
        options = ("no, it uses only a blank disk", f"yes, erase: {erase}, as on the copied node")
        return erase if self.questions.ask(record, question, options, 0) else Erase.BLANK

    def _with_disk(
        self, node: SiteNode, hardware_name: str, node_disk: Mapping[str, Any]
    ) -> SiteNode:
        """Return a copy of the node with the system disk that is planned for it.

        That is ``node_disk`` if it selects a disk (``erase`` alone does not), and otherwise the
        disk of the named ``hardware`` entry.
        """
        disk = node_disk if set(node_disk) - {"erase"} else self._entry(hardware_name).get("disk")
        return replace(node, disk=Disk.model_validate(disk)) if disk else node

    def _own_settings(self, copied_node: SiteNode, has_disk: bool) -> dict[str, Any]:
        """Return the hardware settings that the copied node has on top of its ``hardware`` entry.

        ``disk`` is omitted if the new node names its own disk (``has_disk``).
        """
        raw_node = copied_node.written
        overrides = {key: raw_node[key] for key in _HARDWARE_KEYS if raw_node.get(key)}
        if has_disk or set(overrides.get("disk", ())) == {"erase"}:
            overrides.pop("disk", None)  # an erase consent alone does not describe hardware
        return overrides

    def _add_hardware_entry(
        self, record: ServerRecord, copied_node: SiteNode, *, has_disk: bool = False
    ) -> str:
        """Add a ``hardware`` entry based on the copied node's, and return its name.

        The entry gets a disk selector that suits this server, unless ``has_disk`` says that the new
        node names its disk itself. An equal entry from this run is reused.
        """
        overrides = self._own_settings(copied_node, has_disk)
        copied_hardware = copied_node.hardware
        entry = dict(self.raw_site["hardware"][copied_hardware]) if copied_hardware else {}
        for section, value in overrides.items():
            if section == "nics":
                entry[section] = list(dict.fromkeys([*entry.get(section, ()), *value]))
            elif section != "disk":
                entry[section] = {**entry.get(section, {}), **value}
            else:
                entry[section] = value
        # the node's own service network replaces that of its hardware entry
        if "attach" in overrides:
            attach = entry["attach"]
            entry["attach"] = {name: attach[name] for name in attach if copied_node.link_on(name)}
        volumes = entry.get("volumes", {})
        entry["volumes"] = {name: volume for name, volume in volumes.items() if volume != "none"}
        if not has_disk:
            entry["disk"] = self._choose_system_disk(record, copied_node, entry.get("disk", {}))
        for name, planned_entry in self.added.items():
            if planned_entry == entry:
                return name
        name = _new_hardware_name(record.model, {*self.site.hardware, *self.added})
        self.added[name] = entry
        return name

    def _selector_from_option(
        self, record: ServerRecord, copied_node: SiteNode
    ) -> dict[str, Any] | None:
        """Return the disk selector for ``--disk`` or the answer about a model; None without."""
        if answer := self._answered_disks.get(record.model):
            return disks.parse_selector(answer, None)
        if self._disk_option is None:
            return None
        selector = disks.parse_selector(self._disk_option, copied_node.disk)
        if "raid" in selector and "by_path" in selector:
            raise MismatchError(
                f"--disk names one disk, and {copied_node.name} is installed on a mirror",
                "give type and size of its disks, such as --disk 'ssd 480GB'",
            )
        return selector

    def _ask_for_named_disk(self, record: ServerRecord, copied_node: SiteNode) -> dict[str, Any]:
        """Ask which of the possibly shared disks is the system disk, if no generic rule fits.

        The installer uses a disk that other servers may share only if site.yml names it. Return a
        selector with the serial numbers of the chosen disks, or an empty one if none is chosen. A
        disk is suggested only if it is probably internal and there is no alternative.
        """
        option_selector = self._selector_from_option(record, copied_node)
        desired_disk = Disk.model_validate(option_selector) if option_selector else copied_node.disk
        if _selector_fits(record, copied_node, desired_disk):
            return {}
        used_selectors: list[Disk] = []
        for name, node in self.site.resolved.items():
            if name not in self._replaced_nodes:
                used_selectors += [group.disk for group in node.groups if group.disk]
        min_size = _min_system_disk_size(copied_node)
        candidates = [
            recorded
            for recorded in disks.nameable_disks(record, self._all_servers, used_selectors)
            if recorded.size > min_size
        ]
        drives = desired_disk.drives if desired_disk else ()
        matching = [recorded for recorded in candidates if disks.matches_any(recorded, drives)]
        has_internal_disks = not option_selector and any(
            recorded.size > min_size for recorded in record.own_disks
        )
        offered = matching if matching or option_selector or has_internal_disks else candidates
        needed_count = len(drives) or 1
        if len(offered) < needed_count:
            return {}
        is_obvious = len(offered) == needed_count and all(map(disks.is_probably_internal, offered))
        question = "Which disk of {} is its system disk, which no other server uses?"
        chosen_disks: list[RecordedDisk] = []
        while len(chosen_disks) < needed_count:
            options = [*map(disks.describe_disk, offered), "none of them"]
            suggested = 0 if is_obvious and not has_internal_disks else len(offered)
            answer = self.questions.ask(record, question, options, suggested)
            if answer == len(offered):
                return {}
            chosen_disks.append(offered.pop(answer))
        return dict(disks.selector_naming("serial", chosen_disks, desired_disk))

    def _choose_system_disk(
        self, record: ServerRecord, copied_node: SiteNode, old_selector: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return a selector for the system disk that suits this server and identical ones.

        ``--disk`` is used if it fits. Otherwise the admin chooses among the types and sizes of the
        disks that are large enough. If type and size are ambiguous, the selector uses ``by_path``.
        The ``erase`` setting of the copied ``old_selector`` is kept.
        """
        erase_setting = {"erase": old_selector["erase"]} if "erase" in old_selector else {}
        option_selector = self._selector_from_option(record, copied_node)
        desired_disk = Disk.model_validate(option_selector) if option_selector else None
        if option_selector and _selector_fits(record, copied_node, desired_disk):
            return {**option_selector, **erase_setting}
        if not record.disks and disks.is_generic_selector(copied_node.disk):
            return dict(old_selector)
        model_disk = desired_disk or copied_node.disk
        needed_count = len(model_disk.drives) if model_disk else 1
        disks_by_kind = _usable_disks_by_kind(record, copied_node, desired_disk, needed_count)
        if not disks_by_kind:
            raise self._no_disk_error(record, needed_count)
        question = "On which disk of {} is the system installed?"
        kind_names = list(disks_by_kind)
        kind = kind_names[self.questions.ask(record, question, kind_names, 0)]
        selector = disks.parse_selector(kind, model_disk)
        if _selector_fits(record, copied_node, Disk.model_validate(selector)):
            return {**selector, **erase_setting}
        with_path = [recorded for recorded in disks_by_kind[kind] if recorded.by_path]
        if len(with_path) < needed_count:
            raise MismatchError(
                f"it has several disks like {kind}, and their places are not known",
                "add the node to site.yml, without macs:, and name its disk there with serial:",
            )
        by_path = disks.selector_naming("by_path", with_path[:needed_count], model_disk)
        return {**by_path, **erase_setting}

    def _no_disk_error(self, record: ServerRecord, needed_count: int) -> MismatchError:
        """Return the error for a server that has no suitable system disk."""
        if not record.disks:
            return MismatchError(
                "no disk to install on is known",
                "say which one the servers have, such as --disk 'ssd 480GB'",
            )
        lacking = "no disk" if needed_count == 1 else f"no {needed_count} equal disks"
        option_clause = f" like {self._disk_option!r}" if self._disk_option else ""
        hint = "correct --disk" if option_clause else "copy a node with smaller volumes with --like"
        if any(recorded.shared for recorded in record.disks):
            hint = (
                "if no other server uses one of these, choose it when b2ct asks (in a terminal,"
                " without --yes), or name it at the node with serial: or by_id:"
            )
        return MismatchError(
            f"it has {lacking}{option_clause} of its own large enough for the volumes;"
            f" {_describe_disks(record)}",
            hint,
        )

    def _copy_extra_disks(self, copied_node: SiteNode) -> dict[str, Any]:
        """Return the copied node's ``disks`` entries, without any consent to erase them."""
        extra_disks = dict(copied_node.written.get("disks") or {})
        for disk_name, disk in copied_node.disks.items():
            if not disks.is_generic_selector(disk):
                raise MismatchError(
                    f"disks.{disk_name} of {copied_node.name} names drives of that server",
                    "copy another node with --like, or add this one to site.yml without macs:",
                )
            if disk.erase is not Erase.BLANK:
                extra_disks[disk_name] = {
                    **extra_disks.get(disk_name, {}),
                    "erase": Erase.BLANK.value,
                }
        return extra_disks


def _usable_disks_by_kind(
    record: ServerRecord, node: SiteNode, desired_disk: Disk | None, needed_count: int
) -> dict[str, list[RecordedDisk]]:
    """Group the possible system disks by type and size, smallest first; omit too small groups."""
    named_drives: list[Drive] = []
    for disk in node.disks.values():
        named_drives += [drive for drive in disk.drives if not drive.rule]
    by_kind: dict[str, list[RecordedDisk]] = {}
    for recorded in sorted(record.own_disks, key=lambda recorded: recorded.size):
        is_desired = desired_disk is None or disks.matches_any(recorded, desired_disk.drives)
        is_free = not disks.matches_any(recorded, named_drives)
        if recorded.size > _min_system_disk_size(node) and is_desired and is_free:
            by_kind.setdefault(disks.type_and_size(recorded), []).append(recorded)
    return {kind: group for kind, group in by_kind.items() if len(group) >= needed_count}


def _selector_fits(record: ServerRecord, node: SiteNode, disk: Disk | None) -> bool:
    """Return whether a system disk selector works for this server and for identical ones.

    It must find its disks here, and must not name a particular drive, as a serial number does.
    """
    return (
        disk is not None
        and disks.is_generic_selector(disk)
        and _installer_finds(record, node, disk)
    )


def _check_extra_disks(record: ServerRecord, node: SiteNode) -> None:
    """Refuse a server on which the installer would not find the node's extra ``disks``."""
    for disk_name, disk in node.disks.items():
        other_disks = [other for name, other in node.disks.items() if name != disk_name]
        if not disks.installer_finds(record, disk, filter(None, [node.disk, *other_disks])):
            raise MismatchError(
                f"disks.{disk_name} of {node.name} does not match its disks;"
                f" {_describe_disks(record)}",
                "copy another node with --like, or describe its disks in site.yml",
            )


def _new_hardware_name(model: str, used_names: Container[str]) -> str:
    """Return an unused name for a ``hardware`` entry, such as ``proliant_dl380_gen10``."""
    name = profile_name(model)
    numbered_names = (f"{name}_{suffix}" for suffix in itertools.count(2))
    return next(
        candidate
        for candidate in itertools.chain([name], numbered_names)
        if candidate not in used_names
    )


def _min_system_disk_size(node: SiteNode) -> int:
    """Return the total size of the fixed-size volumes on a node's system disk."""
    system_group = node.groups[0]
    return sum(volume.size for volume in system_group.volumes.values() if volume.size != "rest")


def _installer_finds(record: ServerRecord, node: SiteNode, disk: Disk) -> bool:
    """Return whether the installer will find this system disk, large enough for the node."""
    return disks.installer_finds(record, disk, node.disks.values(), _min_system_disk_size(node))


def _describe_disks(record: ServerRecord) -> str:
    return f"it has: {' | '.join(map(disks.describe_disk, record.disks))}"

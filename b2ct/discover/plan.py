"""Plan the nodes for new servers, following the pattern of the existing nodes."""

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
from b2ct.discover.listed import MismatchError, is_compatible, listed_addresses, listed_macs
from b2ct.discover.record import ListedServer, RecordedDisk, ServerRecord
from b2ct.errors import ProblemsError
from b2ct.model import Disk, Erase, ResolvedNode, Role, Site, as_addresses
from b2ct.text.console import human_count

#: Picks an option. Gets the question, the options and the suggested index; returns an index.
Choose = Callable[[str, Sequence[str], int], int]

#: The hardware settings that a node can have itself, instead of in a ``hardware`` entry.
_HARDWARE_KEYS: Final = ("nics", "bonds", "attach", "disk", "volumes")


@dataclass(frozen=True)
class Options:
    """The admin's choices: node names by server number, the node to copy, the install disk.

    ``bmc_addresses`` are the addresses of BMCs, which no node may get.
    """

    nodes: Mapping[int, str] = field(default_factory=dict)
    like: str | None = None
    disk: str | None = None
    bmc_addresses: frozenset[Address] = frozenset()


@dataclass(frozen=True)
class Placement:
    """The node that a server becomes, and the ``entries`` to write for it in site.yml.

    ``is_new`` is False for a node that is already in site.yml, either without MAC addresses or with
    those of a server that this one replaces. ``erase`` is what the installer may erase on the
    server; None if site.yml has no erase consent that the node could inherit.
    """

    record: ServerRecord
    node: str
    is_new: bool
    entries: Mapping[str, Any]
    erase: Erase | None = None


@dataclass(frozen=True)
class NodePlan:
    """The nodes for the new servers, and the new ``hardware`` entries that they need."""

    placements: tuple[Placement, ...]
    hardware: Mapping[str, Any]


def plan_nodes(
    site: Site,
    raw_site: Mapping[str, Any],
    comparison: Comparison,
    user_options: Options,
    choose: Choose,
) -> NodePlan:
    """Return the nodes for the new servers, in the order of the servers' numbers.

    The first servers fill the nodes that have neither MAC addresses nor a serial number; the others
    become new nodes. ``raw_site`` is site.yml as written, without defaults.

    :raises ProblemsError: for each server that cannot become a node, with the reason.
    """
    planner = _NodePlanner(site, raw_site, user_options, choose, comparison)
    placements = []
    problems = []
    for record in planner.new:
        try:
            placements.append(planner.place(record))
        except MismatchError as mismatch:
            problems.append(record.problem(str(mismatch), mismatch.hint))
    if problems:
        raise ProblemsError(problems)
    return NodePlan(tuple(placements), planner.hardware)


class _NodePlanner:
    """Assigns new servers to nodes one by one, and tracks the names and addresses in use.

    A vacant node is one in site.yml that has neither MAC addresses nor a serial number yet. The
    first servers fill these. The others become new nodes, copied from a similar one.
    """

    def __init__(
        self,
        site: Site,
        raw_site: Mapping[str, Any],
        user_options: Options,
        choose: Choose,
        comparison: Comparison,
    ) -> None:
        self.new = servers = [
            finding.record for finding in comparison.findings if finding.node is None
        ]
        self._all_servers = [finding.record for finding in comparison.findings]
        self._shared_serials = comparison.shared
        self._replaced_nodes: set[str] = set()
        self.site = site
        self.raw_site = raw_site
        self.user_options = user_options
        self.hardware: dict[str, Any] = {}
        self._choose = choose
        self._answers: dict[tuple[Any, ...], int] = {}
        listed_servers = [server for server in servers if isinstance(server, ListedServer)]
        reserved = user_options.bmc_addresses.union(
            *(server.addresses for server in listed_servers)
        )
        self._free_addresses = FreeAddresses(site, reserved.union(_device_addresses(site)))
        self._node_by_bmc_match = (
            {} if user_options.like else _vacant_by_bmc(site, servers, user_options.nodes)
        )
        # Reserve the assigned names, so that an unnamed server does not take a later server's name.
        self._reserved_names = {
            user_options.nodes.get(server.number) or server.node or "" for server in servers
        }
        self._reserved_names.update(self._node_by_bmc_match.values())
        self._placed_names: set[str] = set()
        self._vacant = [
            name
            for name, node in site.nodes.items()
            if not node.macs and not node.serial and name not in self._reserved_names
        ]
        self._vacant_names_text = short_list(self._vacant)

    def place(self, record: ServerRecord) -> Placement:
        """Decide which node a new server becomes, and return the entries to write in site.yml.

        The name comes from ``--node``, the server list, or a node that is fenced at this server's
        BMC. Otherwise the server may fill a vacant node, which has no MAC address or serial number
        yet.

        Any other server becomes a new node, copied from a similar one. It shares that node's
        ``hardware`` entry if its system disk can be selected with it, and otherwise gets a new
        entry.
        """
        name = self.user_options.nodes.get(record.number) or record.node
        name = name or self._node_by_bmc_match.get(record.number)
        vacant = [node for node in self._vacant if self._can_become(record, node)]
        if (
            name is None
            and self.user_options.like is None
            and vacant
            and self._ask_if_vacant_node(record)
        ):
            name = vacant[0]
            self._vacant.remove(name)
        if name in self._placed_names:
            raise MismatchError(f"{name} is another new server", "give each a name of its own")
        if name in self.site.nodes:
            self._placed_names.add(name)
            return self._place_on_existing(record, name)
        copied_node = self.site.resolved[self._choose_node_to_copy(record, name)]
        name = name or self._next_name(copied_node.name)
        self._placed_names.add(name)
        raw_node = self.raw_site["nodes"][copied_node.name]
        node_disk = self._ask_for_named_disk(record, copied_node)
        hardware = self.site.nodes[copied_node.name].hardware
        overrides = self._node_hardware_overrides(copied_node, bool(node_disk))
        inherited_disk_fits = (
            not node_disk
            and self.user_options.disk is None
            and self._selector_fits(record, copied_node, copied_node.disk)
        )
        if not hardware or not (node_disk or inherited_disk_fits):
            hardware = self._add_hardware_entry(record, copied_node, has_disk=bool(node_disk))
            overrides = {}
        planned_node = (
            copied_node
            if "disk" in overrides
            else self._with_disk(copied_node, hardware, node_disk)
        )
        roles = self._roles_of_new_node(record, copied_node)
        entries: dict[str, Any] = {"roles": [role.value for role in roles], "hardware": hardware}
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
        self._check_extra_disks(record, planned_node)
        entries |= self._fencing_entries(record, copied_node.name, name, roles)
        entries |= self._identity_entries(record, copied_node)
        addresses_in_list = listed_addresses(
            record, copied_node, self.site, self.user_options.bmc_addresses
        )
        entries["addresses"] = self._assign_addresses(copied_node.name, addresses_in_list)
        return Placement(record, name, True, entries, erase)

    def _roles_of_new_node(self, record: ServerRecord, copied: ResolvedNode) -> tuple[Role, ...]:
        """Return the roles that the list gives a server, or else those of the copied node.

        A server becomes a control node only if the admin has chosen that: by its roles, with
        ``--like``, or, unless the copied node also runs VMs, by its name or at the prompt.
        """
        if listed := _listed_roles(record):
            return copied.roles if set(listed) == set(copied.roles) else listed
        if self.user_options.like or Role.CONTROL not in copied.roles:
            return copied.roles
        if Role.HYPERVISOR in copied.roles:
            return (Role.HYPERVISOR,)
        given_name = self.user_options.nodes.get(record.number) or record.node or ""
        named_as_control = _name_prefix(given_name) == _name_prefix(copied.name)
        had_choice = any(Role.CONTROL not in node.roles for node in self.site.nodes.values())
        return copied.roles if named_as_control or had_choice else (Role.HYPERVISOR,)

    def _can_become(self, record: ServerRecord, name: str) -> bool:
        """Return whether a server's roles, addresses and BMC agree with the named node."""
        has_other_bmc = fencing.has_other_bmc(self.site.resolved[name], record)
        return is_compatible(record, self.site.nodes[name]) and not has_other_bmc

    def _fencing_entries(
        self, record: ServerRecord, copied_name: str, name: str, roles: tuple[Role, ...]
    ) -> dict[str, Any]:
        """Return a new node's ``fence`` and BMC (``board``) entries, adapted from the copied node.

        ``fence`` is omitted if the node inherits the same devices from its ``hardware`` entry. A
        cluster member that would have no fence device is an error.
        """
        bmc = fencing.bmc_host(record.board)
        copied_node = self.site.nodes[copied_name]
        devices = fencing.fence_devices(self.site, copied_name, name, bmc)
        inherited = self.site.hardware[copied_node.hardware].fence if copied_node.hardware else ()
        if not devices and not inherited and fencing.must_be_fenced(self.site, roles):
            raise self._no_fencing_error(record, copied_name, name)
        entries: dict[str, Any] = {}
        if devices and devices != inherited:
            entries["fence"] = [device.model_dump(exclude_defaults=True) for device in devices]
        if bmc_entry := fencing.bmc_settings(copied_node, bmc):
            entries["board"] = bmc_entry
        return entries

    def _no_fencing_error(self, record: ServerRecord, copied_name: str, name: str) -> MismatchError:
        """Return the error for a new cluster member that would have no fence device."""
        if fencing.fence_bmc_hosts(self.site.resolved[copied_name]) and not fencing.bmc_host(
            record.board
        ):
            return MismatchError(
                f"{name} needs fencing for the SAN, but the address of its BMC is not known",
                f"add --board {record.number}=ADDRESS, or a list with a column BMC",
            )
        return MismatchError(
            f"{name} needs fencing for the SAN, but {copied_name} has none that fits"
            " another server",
            f"copy another node with --like, or add {name} to site.yml with fence:, without macs:",
        )

    def _ask_erase_consent(
        self, record: ServerRecord, hardware_name: str, node_disk: Mapping[str, Any]
    ) -> Erase | None:
        """Ask whether the ``erase`` setting that a new server would inherit should apply to it.

        Return that setting, or ``Erase.BLANK`` (use only blank disks) if the admin declines. Return
        None without asking if the inherited setting does not allow erasing data anyway.
        """
        hardware_entry = (
            self.hardware.get(hardware_name) or self.raw_site["hardware"][hardware_name]
        )
        disk_settings = {**(hardware_entry.get("disk") or {}), **node_disk}
        erase = Erase(disk_settings.get("erase", Erase.BLANK))
        if erase is Erase.BLANK:
            return None
        question = "May the installer erase data on {}, and on equal servers, without a question?"
        options = ("no, it uses only a blank disk", f"yes, erase: {erase}, as on the copied node")
        return erase if self._ask_once(record, question, options, 0) else Erase.BLANK

    def _ask_if_vacant_node(self, record: ServerRecord) -> bool:
        """Ask whether a server is one of the nodes in site.yml that have no MAC address yet.

        b2ct cannot assume so, because those nodes may already be running on other servers.
        """
        question = (
            f"site.yml has nodes without MAC address: {self._vacant_names_text}. Is {{}}"
            " one of them?"
        )
        answer = self._ask_once(
            record, question, ("yes, the next one", "no, it is a further node"), 0
        )
        return answer == 0

    def _place_on_existing(self, record: ServerRecord, name: str) -> Placement:
        """Assign a server to a node of site.yml, updating its MACs, serial number and disk.

        A disk selector that the node has itself must match the server. One from its ``hardware``
        entry is replaced if necessary: by a disk that the admin chooses, or by a new hardware
        entry.
        """
        node = self.site.resolved[name]
        entries = self._identity_entries(record, node)
        stale_keys = [f"macs.{nic}" for nic in node.macs if nic not in entries["macs"]]
        if node.serial and "serial" not in entries and node.serial not in self._shared_serials:
            stale_keys.append("serial")
        if stale_keys:
            raise MismatchError(
                f"it has nothing that replaces {', '.join(stale_keys)} of {name}",
                "remove that from site.yml first",
            )
        self._replaced_nodes.add(name)
        erase: Erase | None = None
        if node.disk and node.disk.erase is not Erase.BLANK:
            erase = node.disk.erase
        declared = self.site.nodes[name]
        if not declared.hardware or set(self.raw_site["nodes"][name].get("disk") or ()) - {"erase"}:
            if node.disk and not _installer_finds(record, node, node.disk):
                raise MismatchError(
                    f"disk: of {name} does not match its disks; {_describe_disks(record)}",
                    "correct that in site.yml first",
                )
        elif node_disk := self._ask_for_named_disk(record, node):
            # The erase consent was not given for a disk that other servers may be using.
            erase = erase and Erase.BLANK
            entries["disk"] = {**node_disk, "erase": erase.value} if erase else node_disk
            node = self._with_disk(node, declared.hardware, node_disk)
        elif self.user_options.disk is not None or not self._selector_fits(record, node, node.disk):
            entries = {"hardware": self._add_hardware_entry(record, node), **entries}
            node = self._with_disk(node, entries["hardware"], {})
        self._check_extra_disks(record, node)
        return Placement(record, name, False, entries, erase)

    def _with_disk(
        self, node: ResolvedNode, hardware_name: str, node_disk: Mapping[str, Any]
    ) -> ResolvedNode:
        """Return a copy of the node with the system disk that is planned for it.

        That is ``node_disk`` if it selects a disk (``erase`` alone does not), and otherwise the
        disk of the named ``hardware`` entry.
        """
        hardware_entry = (
            self.hardware.get(hardware_name) or self.raw_site["hardware"][hardware_name]
        )
        disk = node_disk if set(node_disk) - {"erase"} else hardware_entry.get("disk")
        return replace(node, disk=Disk.model_validate(disk)) if disk else node

    # -- the node to copy, and the new node's name and addresses

    def _choose_node_to_copy(self, record: ServerRecord, name: str | None) -> str:
        """Return the name of the existing node that a new node is copied from.

        That is the value of ``--like``, or a node of the same name series (node1, node2, …), or the
        admin's answer to a prompt. Nodes with the roles that the list gives the server are
        preferred.
        """
        if self.user_options.like:
            return self.user_options.like
        same_role_nodes = [
            node_name
            for node_name, node in self.site.nodes.items()
            if set(node.roles) == set(_listed_roles(record))
        ]
        series: dict[str, list[str]] = {}
        for node in same_role_nodes or self.site.nodes:
            series.setdefault(_name_prefix(node), []).append(node)
        model_by_prefix = {
            prefix: min(names, key=self._rank_as_model) for prefix, names in series.items()
        }
        if name is not None and _name_prefix(name) in model_by_prefix:
            return model_by_prefix[_name_prefix(name)]
        candidates = list(model_by_prefix.values())
        roles = [self.site.nodes[node].roles for node in candidates]
        options = [
            f"{node} ({', '.join(node_roles)}; hardware"
            f" {self.site.nodes[node].hardware or 'of its own'})"
            for node, node_roles in zip(candidates, roles, strict=True)
        ]
        # Suggest the largest series of hypervisors, because a cloud usually grows by hypervisors.
        scores = [
            (set(node_roles) == {Role.HYPERVISOR}, Role.CONTROL not in node_roles, len(names))
            for names, node_roles in zip(series.values(), roles, strict=True)
        ]
        suggested = scores.index(max(scores))
        return candidates[self._ask_once(record, "Which node is {} like?", options, suggested)]

    def _rank_as_model(self, name: str) -> tuple[bool, int, bool]:
        """Rank a node within its series: a hypervisor with the fewest own settings comes first."""
        roles = self.site.nodes[name].roles
        is_only_control = Role.CONTROL in roles and Role.HYPERVISOR not in roles
        return is_only_control, len(self.raw_site["nodes"][name]), Role.CONTROL in roles

    def _next_name(self, copied_name: str) -> str:
        """Return the next free name in the copied node's series, with the same zero padding."""
        prefix = _name_prefix(copied_name)
        digits = copied_name.removeprefix(prefix)
        used_numbers = [
            int(name.removeprefix(prefix))
            for name in {*self.site.nodes, *self._placed_names}
            if re.fullmatch(rf"{re.escape(prefix)}\d+", name)
        ]
        suffixes = itertools.count(max(used_numbers, default=1) + 1)
        names = (f"{prefix}{suffix:0{len(digits)}}" for suffix in suffixes)
        return next(name for name in names if name not in self._reserved_names)

    def _assign_addresses(
        self, copied_name: str, from_list: Mapping[str, Mapping[int, str]]
    ) -> dict[str, Any]:
        """Return a new node's addresses by network, in the syntax of site.yml.

        An address from the server list wins. Otherwise the copied node's "dhcp" or "auto" is kept,
        and its static address is replaced by the next free one after those of the same name series.
        """
        series = [
            name for name in self.site.nodes if _name_prefix(name) == _name_prefix(copied_name)
        ]
        addresses: dict[str, Any] = {}
        copied_addresses = self.site.nodes[copied_name].addresses
        for network in dict.fromkeys([*copied_addresses, *from_list]):
            setting = (
                as_addresses(copied_addresses[network]) if network in copied_addresses else None
            )
            template_ipv4 = setting.ipv4 if setting else None
            template_ipv6 = setting.ipv6 if setting else None
            by_family: dict[str, str] = {}
            for version, address in ((4, template_ipv4), (6, template_ipv6)):
                if version in from_list.get(network, ()):
                    by_family[f"ipv{version}"] = from_list[network][version]
                elif isinstance(address, str):
                    by_family[f"ipv{version}"] = address
                elif address is not None:
                    by_family[f"ipv{version}"] = str(
                        self._free_addresses.allocate_after(series, network, version)
                    )
            is_single_value = len(by_family) == 1 and by_family.get("ipv6") != "auto"
            addresses[network] = next(iter(by_family.values())) if is_single_value else by_family
        return addresses

    # -- the server's hardware

    def _identity_entries(self, record: ServerRecord, node: ResolvedNode) -> dict[str, Any]:
        """Return a node's ``serial`` and ``macs`` entries, under its NIC names in site.yml.

        These names need not be the kernel's, because NICs are identified by their MAC addresses.
        The admin is asked about each NIC whose name the server lacks.
        """
        used_nics = node.used_nics
        macs = {nic: record.macs[nic] for nic in (*used_nics, *node.nics) if nic in record.macs}
        if isinstance(record, ListedServer):
            macs |= listed_macs(record, node)
        unassigned_nics = sorted(
            (nic for nic in record.cards if nic.name not in macs), key=lambda nic: not nic.link
        )
        unmatched_nics = [nic for nic in used_nics if nic not in macs]
        if len(unmatched_nics) > len(unassigned_nics):
            raise MismatchError(
                f"it has {human_count(len(record.cards), 'network card')}, and {node.name} needs"
                f" {len(used_nics)}: {', '.join(used_nics)}",
                "name another node to copy with --like, or describe its hardware in site.yml",
            )
        for nic in unmatched_nics:
            options = [
                f"{candidate.name}, {'link up' if candidate.link else 'no link'}"
                for candidate in unassigned_nics
            ]
            answer = self._ask_once(record, f"Which NIC of {{}} is {nic} of site.yml?", options, 0)
            macs[nic] = unassigned_nics.pop(answer).mac
        serial = "" if record.serial in self._shared_serials else record.usable_serial
        return {"serial": serial, "macs": macs} if serial else {"macs": macs}

    def _node_hardware_overrides(self, copied_node: ResolvedNode, has_disk: bool) -> dict[str, Any]:
        """Return the hardware settings that the copied node has on top of its ``hardware`` entry.

        ``disk`` is omitted if the new node names its own disk (``has_disk``).
        """
        raw_node = self.raw_site["nodes"][copied_node.name]
        overrides = {key: raw_node[key] for key in _HARDWARE_KEYS if raw_node.get(key)}
        if has_disk or set(overrides.get("disk", ())) == {"erase"}:
            overrides.pop("disk", None)  # an erase consent alone does not describe hardware
        return overrides

    def _add_hardware_entry(
        self, record: ServerRecord, copied_node: ResolvedNode, *, has_disk: bool = False
    ) -> str:
        """Add a ``hardware`` entry based on the copied node's, and return its name.

        The entry gets a disk selector that suits this server, unless ``has_disk`` says that the new
        node names its disk itself. An equal entry from this run is reused.
        """
        overrides = self._node_hardware_overrides(copied_node, has_disk)
        copied_hardware = self.site.nodes[copied_node.name].hardware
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
        for name, planned_entry in self.hardware.items():
            if planned_entry == entry:
                return name
        name = _new_hardware_name(record.model, {*self.site.hardware, *self.hardware})
        self.hardware[name] = entry
        return name

    def _selector_fits(self, record: ServerRecord, node: ResolvedNode, disk: Disk | None) -> bool:
        """Return whether a system disk selector works for this server and for identical ones.

        It must find its disks here, and must not name a particular drive, as a serial number does.
        """
        return (
            disk is not None
            and disks.is_generic_selector(disk)
            and _installer_finds(record, node, disk)
        )

    def _selector_from_option(self, copied_node: ResolvedNode) -> dict[str, Any] | None:
        """Return the disk selector for the value of ``--disk``; None without that option."""
        if self.user_options.disk is None:
            return None
        selector = disks.parse_selector(self.user_options.disk, copied_node.disk)
        if "raid" in selector and "rule" not in selector:
            raise MismatchError(
                f"--disk names one disk, and {copied_node.name} is installed on a mirror",
                "give type and size of its disks, such as --disk 'ssd 480GB'",
            )
        return selector

    def _ask_for_named_disk(
        self, record: ServerRecord, copied_node: ResolvedNode
    ) -> dict[str, Any]:
        """Ask which of the possibly shared disks is the system disk, if no generic rule fits.

        The installer uses a disk that other servers may share only if site.yml names it. Return a
        selector with the serial numbers of the chosen disks, or an empty one if none is chosen. A
        disk is suggested only if it is probably internal and there is no alternative.
        """
        option_selector = self._selector_from_option(copied_node)
        desired_disk = Disk.model_validate(option_selector) if option_selector else copied_node.disk
        if self._selector_fits(record, copied_node, desired_disk):
            return {}
        used_selectors = [
            group.disk
            for name, node in self.site.resolved.items()
            for group in node.groups
            if group.disk and name not in self._replaced_nodes
        ]
        min_size = _min_system_disk_size(copied_node)
        candidates = [
            recorded
            for recorded in disks.nameable_disks(record, self._all_servers, used_selectors)
            if recorded.size > min_size
        ]
        drives = desired_disk.drives if desired_disk else ()
        matching = [
            recorded
            for recorded in candidates
            if any(disks.matches_drive(recorded, drive) for drive in drives)
        ]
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
            answer = self._ask_once(record, question, options, suggested)
            if answer == len(offered):
                return {}
            chosen_disks.append(offered.pop(answer))
        return dict(disks.selector_naming("serial", chosen_disks, copied_node.disk))

    def _choose_system_disk(
        self, record: ServerRecord, copied_node: ResolvedNode, old_selector: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return a selector for the system disk that suits this server and identical ones.

        ``--disk`` is used if it fits. Otherwise the admin chooses among the types and sizes of the
        disks that are large enough. If type and size are ambiguous, the selector uses ``by_path``.
        The ``erase`` setting of the copied ``old_selector`` is kept.
        """
        erase_setting = {"erase": old_selector["erase"]} if "erase" in old_selector else {}
        option_selector = self._selector_from_option(copied_node)
        desired_disk = Disk.model_validate(option_selector) if option_selector else None
        if option_selector and self._selector_fits(record, copied_node, desired_disk):
            return {**option_selector, **erase_setting}
        if not record.disks and disks.is_generic_selector(copied_node.disk):
            return dict(old_selector)
        needed_count = len(copied_node.disk.drives) if copied_node.disk else 1
        extra_drives = [drive for disk in copied_node.disks.values() for drive in disk.drives]
        disks_by_kind: dict[str, list[RecordedDisk]] = {}
        for recorded in sorted(record.own_disks, key=lambda recorded: recorded.size):
            is_desired = desired_disk is None or disks.matches_drive(recorded, desired_disk)
            is_free = not any(
                disks.matches_drive(recorded, drive) for drive in extra_drives if not drive.rule
            )
            if recorded.size > _min_system_disk_size(copied_node) and is_desired and is_free:
                disks_by_kind.setdefault(disks.type_and_size(recorded), []).append(recorded)
        disks_by_kind = {
            kind: same_kind
            for kind, same_kind in disks_by_kind.items()
            if len(same_kind) >= needed_count
        }
        if not disks_by_kind:
            raise self._no_disk_error(record, needed_count)
        question = "On which disk of {} is the system installed?"
        kind_names = list(disks_by_kind)
        kind = kind_names[self._ask_once(record, question, kind_names, 0)]
        selector = disks.parse_selector(kind, copied_node.disk)
        if self._selector_fits(record, copied_node, Disk.model_validate(selector)):
            return {**selector, **erase_setting}
        with_path = [recorded for recorded in disks_by_kind[kind] if recorded.by_path][
            :needed_count
        ]
        if len(with_path) < needed_count:
            raise MismatchError(
                f"it has several disks like {kind}, and their places are not known",
                "add the node to site.yml, without macs:, and name its disk there with serial:",
            )
        return {**disks.selector_naming("by_path", with_path, copied_node.disk), **erase_setting}

    def _no_disk_error(self, record: ServerRecord, needed_count: int) -> MismatchError:
        """Return the error for a server that has no suitable system disk."""
        if not record.disks:
            return MismatchError(
                "no disk to install on is known",
                "say which one the servers have, such as --disk 'ssd 480GB'",
            )
        lacking = "no disk" if needed_count == 1 else f"no {needed_count} equal disks"
        option_clause = f" like {self.user_options.disk!r}" if self.user_options.disk else ""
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

    def _copy_extra_disks(self, copied_node: ResolvedNode) -> dict[str, Any]:
        """Return the copied node's ``disks`` entries, without any consent to erase them."""
        extra_disks = dict(self.raw_site["nodes"][copied_node.name].get("disks") or {})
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

    def _check_extra_disks(self, record: ServerRecord, node: ResolvedNode) -> None:
        """Refuse a server on which the installer would not find the node's extra ``disks``."""
        for disk_name, disk in node.disks.items():
            other_disks = [
                other_disk
                for other_name, other_disk in node.disks.items()
                if other_name != disk_name
            ]
            if not disks.installer_finds(record, disk, filter(None, [node.disk, *other_disks])):
                raise MismatchError(
                    f"disks.{disk_name} of {node.name} does not match its disks;"
                    f" {_describe_disks(record)}",
                    "copy another node with --like, or describe its disks in site.yml",
                )

    def _ask_once(
        self, record: ServerRecord, question: str, options: Sequence[str], suggested: int
    ) -> int:
        """Ask the admin a question about a server, and return the index of the option chosen.

        The answer is reused for identical servers, and a single option needs no question. ``{}`` in
        the question stands for the server.
        """
        if len(options) == 1:
            return 0
        cache_key = (question, *_hardware_signature(record), *options)
        if cache_key not in self._answers:
            server_label = f"server {record.number}" + (
                f" ({record.model})" if record.model else ""
            )
            self._answers[cache_key] = self._choose(
                question.format(server_label), options, suggested
            )
        return self._answers[cache_key]


def _device_addresses(site: Site) -> list[Address]:
    """Return the addresses of the iSCSI portals and the fence devices."""
    portals = site.san.iscsi.portals if site.san and site.san.iscsi else ()
    fences = [
        device.options.get("ip", "") for node in site.resolved.values() for device in node.fence
    ]
    return list(addresses_in(" ".join([*portals, *fences])))


def _vacant_by_bmc(
    site: Site, servers: Sequence[ServerRecord], assigned_names: Mapping[int, str]
) -> dict[int, str]:
    """Match unnamed servers with the nodes in site.yml whose fence device is their BMC.

    Return the node names by server number. Only vacant nodes count: those without MAC addresses or
    a serial number, and not yet claimed by ``--node`` or the server list.
    """
    claimed_names = {*assigned_names.values(), *(server.node for server in servers)}
    vacant_node_by_bmc = {
        bmc: name
        for name, node in site.resolved.items()
        if not node.macs and not node.serial and name not in claimed_names
        for bmc in fencing.fence_bmc_hosts(node)
    }
    unnamed = [
        server for server in servers if not server.node and server.number not in assigned_names
    ]
    bmc_by_number = {server.number: fencing.bmc_host(server.board) for server in unnamed}
    return {
        server_number: vacant_node_by_bmc[bmc]
        for server_number, bmc in bmc_by_number.items()
        if bmc in vacant_node_by_bmc
    }


def _new_hardware_name(model: str, used_names: Container[str]) -> str:
    """Return an unused name for a ``hardware`` entry, such as ``proliant_dl380_gen10``."""
    slug = re.sub(r"[^a-z0-9]+", "_", model.lower()).strip("_")[:28].rstrip("_")
    name = slug if slug[:1].isalpha() else f"server_{slug}".rstrip("_")
    numbered_names = (f"{name}_{suffix}" for suffix in itertools.count(2))
    return next(
        candidate
        for candidate in itertools.chain([name], numbered_names)
        if candidate not in used_names
    )


def _listed_roles(record: ServerRecord) -> tuple[Role, ...]:
    """Return the roles that a server list gives a server. A USB key's record has none."""
    return record.roles if isinstance(record, ListedServer) else ()


def _name_prefix(name: str) -> str:
    """Return a node name without its trailing digits."""
    return name.rstrip("0123456789")


def _hardware_signature(record: ServerRecord) -> tuple[Any, ...]:
    """Return a server's model, NIC names and disks, which identical servers share."""
    disk_layout = tuple((disk.type, disk.size, disk.by_path) for disk in record.own_disks)
    return record.model, tuple(nic.name for nic in record.cards), disk_layout


def _min_system_disk_size(node: ResolvedNode) -> int:
    """Return the total size of the fixed-size volumes on a node's system disk."""
    system_group = node.groups[0]
    return sum(volume.size for volume in system_group.volumes.values() if volume.size != "rest")


def _installer_finds(record: ServerRecord, node: ResolvedNode, disk: Disk) -> bool:
    """Return whether the installer will find this system disk, large enough for the node."""
    return disks.installer_finds(record, disk, node.disks.values(), _min_system_disk_size(node))


def _describe_disks(record: ServerRecord) -> str:
    return f"it has: {' | '.join(map(disks.describe_disk, record.disks))}"

"""Plan the nodes for new servers, following the pattern of the existing nodes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, cached_property, partial
from typing import Any

from b2ct.check.networks.leases import held_addresses
from b2ct.check.report import short_list
from b2ct.discover import fencing
from b2ct.discover.addresses import FreeAddresses
from b2ct.discover.choices import Choose, Options, Questions
from b2ct.discover.compare import Comparison, Finding
from b2ct.discover.hardware import HardwarePlanner
from b2ct.discover.listed import (
    MismatchError,
    differences,
    listed_addresses,
    listed_macs,
    require_agreement,
)
from b2ct.discover.matching import NodeMatches
from b2ct.discover.names import (
    FreeNames,
    choose_node_to_copy,
    listed_roles,
    name_prefix,
    series_to_copy,
)
from b2ct.discover.profiles import Profiles, SiteNode
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.errors import Note, ProblemsError
from b2ct.model import Erase, ResolvedNode, Role, Site
from b2ct.text.console import human_count


@dataclass(frozen=True)
class Placement:
    """The node that a server becomes, and the ``entries`` to write for it in site.yml.

    ``old_name`` is None for a new node. Otherwise it names the node in site.yml that has no server
    yet, or whose server this one replaces; that node loses its ``removed_keys``. ``erase`` is what
    the installer may erase on the server; None if site.yml has no erase consent that the node could
    inherit.
    """

    record: ServerRecord
    node: str
    old_name: str | None
    entries: Mapping[str, Any]
    erase: Erase | None = None
    removed_keys: tuple[str, ...] = ()


@dataclass(frozen=True)
class NodePlan:
    """The nodes for the new servers, and the new ``hardware`` entries that they need."""

    placements: tuple[Placement, ...]
    hardware: Mapping[str, Any]
    notes: tuple[Note, ...]
    #: The placeholders to remove.
    dropped: tuple[str, ...]

    @cached_property
    def _by_number(self) -> dict[int, Placement]:
        return {placement.record.number: placement for placement in self.placements}

    def placement_of(self, record: ServerRecord) -> Placement:
        """Return the placement of a new server."""
        return self._by_number[record.number]

    def node_name(self, finding: Finding) -> str:
        """Return the name of the node that a server already is, or that it becomes."""
        return finding.node or self.placement_of(finding.record).node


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
    for finding in comparison.findings:
        record = finding.record
        try:
            if finding.node:
                planner.check_agreement(record, finding.node, is_known=True)
            else:
                placements.append(planner.place(record))
        except MismatchError as mismatch:
            problems.append(record.problem(str(mismatch), mismatch.hint))
    if problems:
        raise ProblemsError(problems)
    notes = (*planner.notes, *planner.unfilled_notes())
    return NodePlan(
        tuple(placements), planner.hardware.added, notes, tuple(planner.matches.dropped)
    )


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
        servers = [finding.record for finding in comparison.findings if finding.node is None]
        all_servers = [finding.record for finding in comparison.findings]
        self._known_models = {found.record.model for found in comparison.findings if found.node}
        self._shared_serials = comparison.shared
        self.site = site
        self.raw_site = raw_site
        self.user_options = user_options
        self.questions = Questions(choose)
        self.hardware = HardwarePlanner(site, raw_site, user_options, self.questions, all_servers)
        listed_servers = [server for server in servers if isinstance(server, ListedServer)]
        reserved = user_options.bmc_addresses.union(
            *(server.addresses for server in listed_servers)
        )
        self._free_addresses = FreeAddresses(site, reserved)
        self.matches = NodeMatches(site, raw_site, comparison.findings, user_options, choose)
        self._profiles = Profiles(site, raw_site)
        self._series_to_copy = cache(partial(series_to_copy, site, raw_site))
        self._held_addresses = held_addresses(site) - self.matches.vacated_addresses()
        self._listed_roles = {role for server in all_servers for role in listed_roles(server)}
        # Reserve the assigned names, so that an unnamed server does not take a later server's name.
        self._free_names = FreeNames(site.nodes, set(self.matches.names.values()))
        self._placed_names: set[str] = set()
        self._vacant = self.matches.unclaimed
        self._vacant_names_text = short_list(list(self._vacant))
        self.notes: list[Note] = []

    def place(self, record: ServerRecord) -> Placement:
        """Decide which node a new server becomes, and return the entries to write in site.yml.

        A server that no name, address, BMC or placeholder ties to a node may, if it has no name,
        fill a vacant one. Any other server becomes a new node.
        """
        name = self.matches.names.get(record.number)
        old_name = self.matches.old_names.get(record.number)
        if not (name or old_name or self.user_options.like):
            old_name = self._take_vacant_node(record)
        name = name or old_name
        if name in self._placed_names:
            raise MismatchError(f"{name} is another new server", "give each a name of its own")
        if old_name is None or name is None:
            self.matches.require_no_double(record)
            placement = self._place_on_new(record, name)
        elif isinstance(record, ListedServer) and old_name in self.matches.placeholders:
            placement = self._replace_placeholder(record, old_name, name)
        else:
            self.check_agreement(record, old_name, is_known=False)
            placement = self._place_on_existing(record, self._profiles.as_written(old_name))
        self._placed_names.add(placement.node)
        self._free_names.add(placement.node)
        return placement

    def check_agreement(self, record: ServerRecord, name: str, *, is_known: bool) -> None:
        """Refuse a listed server that contradicts its node; after ``--node``, only note that."""
        if not isinstance(record, ListedServer):
            return
        if record.number in self.user_options.nodes:
            for difference in differences(record, name, self.site):
                message = f"the list gives {name} {difference}, which site.yml does not"
                hint = "if the list is right, edit site.yml"
                self.notes.append(Note(record.file, record.line, message, hint))
            return
        require_agreement(record, name, self.site, is_known=is_known)
        profile = record.hardware and self._profiles.named_by(record.hardware)
        if not is_known and profile and profile != self.site.nodes[name].hardware:
            raise MismatchError(
                f"{name} of site.yml does not have the hardware {profile}", "correct one of them"
            )

    def unfilled_notes(self) -> Iterator[Note]:
        """Yield a note on the placeholders that stay, although the list has replaced others."""
        unfilled = [name for name in self._vacant if name in self.matches.placeholders]
        if unfilled and self.matches.has_replacements:
            message = f"no server of the list replaces {short_list(unfilled)}"
            yield Note("site.yml", 0, message, "unless more servers will come, remove that")

    def _take_vacant_node(self, record: ServerRecord) -> str | None:
        """Return the first vacant node that a server can be, if the admin agrees."""
        may_be_running = self.matches.are_further_servers or self.user_options.is_deployed
        if isinstance(record, ListedServer) and may_be_running:
            return None
        name = next((name for name in self._vacant if self._can_become(record, name)), None)
        if name is None or not self._ask_if_vacant_node(record):
            return None
        del self._vacant[name]
        return name

    def _place_on_new(self, record: ServerRecord, name: str | None) -> Placement:
        """Make a server a new node, copied from the node of ``--like`` or from a similar one."""
        copied_name = self.user_options.like or choose_node_to_copy(
            self.site, self._series_to_copy(listed_roles(record)), self.questions, record, name
        )
        roles = self._roles_of_new_node(record, self.site.resolved[copied_name])
        copied_node = self._profiles.fitted(copied_name, record, roles)
        # A hypervisor beside the only node, control1, is node1.
        leaves_series = name_prefix(copied_name) == Role.CONTROL and Role.CONTROL not in roles
        name = name or self._free_names.after("node1" if leaves_series else copied_name)
        if self._is_new_model(record):
            self.hardware.ask_for_disk(record.model)
        hardware_entries, erase = self.hardware.for_new_node(record, copied_node)
        entries = {"roles": [role.value for role in roles], **hardware_entries}
        entries |= fencing.fencing_entries(self.site, record, copied_node, name, roles)
        entries |= self._identity_entries(record, copied_node)
        entries["addresses"] = self._addresses(record, copied_node, keep=False)
        return Placement(record, name, None, entries, erase)

    def _is_new_model(self, record: ServerRecord) -> bool:
        """Return whether a list gives a model whose disks neither it nor site.yml describes."""
        if not isinstance(record, ListedServer) or record.hardware or not record.model:
            return False
        return record.model not in self._known_models and not self._profiles.named_by(record.model)

    def _replace_placeholder(self, server: ListedServer, old_name: str, name: str) -> Placement:
        """Give a placeholder the name, roles, hardware and addresses of a listed server.

        It keeps those of its roles that the list gives to no server, so that none is lost.
        """
        old = self._profiles.as_written(old_name)
        kept_roles = set(old.roles) - self._listed_roles if server.roles else set(old.roles)
        roles = tuple(role for role in Role if role in {*server.roles, *kept_roles})
        # Its volumes stay, since the admin has answered questions about their sizes.
        node = self._profiles.fitted(old_name, server, (*roles, *set(old.roles) & {Role.CACHE}))
        placement = self._place_on_existing(server, node)
        entries: dict[str, Any] = {"roles": [role.value for role in roles]}
        if node.hardware != old.hardware:
            entries["hardware"] = node.hardware
        if node.fence and "fence" not in node.written:
            entries |= fencing.fencing_entries(self.site, server, node, name, roles)
        entries |= placement.entries
        entries["addresses"] = self._addresses(server, node, keep=True)
        removed_keys = tuple(key for key in old.written if key not in node.written)
        return replace(placement, node=name, entries=entries, removed_keys=removed_keys)

    def _addresses(self, record: ServerRecord, node: ResolvedNode, *, keep: bool) -> dict[str, Any]:
        """Return a server's addresses: those of the list, and else the node's or the next free."""
        bmcs = self.user_options.bmc_addresses
        in_list = listed_addresses(record, node, self._held_addresses, bmcs)
        return self._free_addresses.for_copy_of(node, in_list, keep=keep)

    def _roles_of_new_node(self, record: ServerRecord, copied: ResolvedNode) -> tuple[Role, ...]:
        """Return the roles that the list gives a server, or else those of the copied node.

        A server becomes a control node only if the admin has chosen that: by its roles, with
        ``--like``, or, unless the copied node also runs VMs, by its name or at the prompt.
        """
        if listed := listed_roles(record):
            return copied.roles if set(listed) == set(copied.roles) else listed
        if self.user_options.like or Role.CONTROL not in copied.roles:
            return copied.roles
        if Role.HYPERVISOR in copied.roles:
            return (Role.HYPERVISOR,)
        given_name = self.user_options.nodes.get(record.number) or record.node or ""
        named_as_control = name_prefix(given_name) == name_prefix(copied.name)
        had_choice = any(Role.CONTROL not in node.roles for node in self.site.nodes.values())
        return copied.roles if named_as_control or had_choice else (Role.HYPERVISOR,)

    def _can_become(self, record: ServerRecord, name: str) -> bool:
        """Return whether a server's roles, addresses and BMC agree with the named node."""
        has_other_bmc = fencing.has_other_bmc(self.site.resolved[name], record)
        return not has_other_bmc and not any(differences(record, name, self.site))

    def _ask_if_vacant_node(self, record: ServerRecord) -> bool:
        """Ask whether a server is one of the nodes in site.yml that have no MAC address yet.

        b2ct cannot assume so, because those nodes may already be running on other servers.
        """
        question = (
            f"site.yml has nodes without MAC address: {self._vacant_names_text}. Is {{}}"
            " one of them?"
        )
        options = ("yes, the next one", "no, it is a further node")
        return self.questions.ask(record, question, options, None if self._is_in_use else 0) == 0

    @cached_property
    def _is_in_use(self) -> bool:
        """Whether this workstation has a sign that one of the vacant nodes is running."""
        nodes = (self.site.resolved[name] for name in self._vacant)
        return self.user_options.is_deployed or any(map(self.user_options.sign_of_use, nodes))

    def _place_on_existing(self, record: ServerRecord, node: SiteNode) -> Placement:
        """Assign a server to a node of site.yml, updating its MACs, serial number and disk."""
        name = node.name
        entries = self._identity_entries(record, node)
        stale_keys = [f"macs.{nic}" for nic in node.macs if nic not in entries.get("macs", ())]
        if node.serial and "serial" not in entries and node.serial not in self._shared_serials:
            stale_keys.append("serial")
        # A list that agrees with a node may add the serial number to its MACs, or the reverse.
        is_addition = (
            isinstance(record, ListedServer) and record.number not in self.user_options.nodes
        )
        if stale_keys and not is_addition:
            raise MismatchError(
                f"it has nothing that replaces {', '.join(stale_keys)} of {name}",
                "remove that from site.yml first",
            )
        hardware_entries, erase = self.hardware.for_existing_node(record, node)
        # In site.yml, hardware: comes before the MAC addresses, and disk: after them.
        entries = (
            hardware_entries | entries
            if "hardware" in hardware_entries
            else entries | hardware_entries
        )
        return Placement(record, name, name, entries, erase)

    def _identity_entries(self, record: ServerRecord, node: ResolvedNode) -> dict[str, Any]:
        """Return a node's ``serial`` and ``macs`` entries, under its NIC names in site.yml.

        These names need not be the kernel's, because NICs are identified by their MAC addresses.
        The admin is asked about each NIC whose name the server lacks.
        """
        used_nics = node.used_nics if record.cards else ()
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
            answer = self.questions.ask(
                record, f"Which NIC of {{}} is {nic} of site.yml?", options, 0
            )
            macs[nic] = unassigned_nics.pop(answer).mac
        serial = "" if record.serial in self._shared_serials else record.usable_serial
        return {key: value for key, value in (("serial", serial), ("macs", macs)) if value}

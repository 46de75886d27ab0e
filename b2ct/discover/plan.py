"""Plan the nodes for new servers, following the pattern of the existing nodes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from b2ct.check.report import short_list
from b2ct.discover import fencing
from b2ct.discover.addresses import FreeAddresses
from b2ct.discover.choices import Choose, Options, Questions
from b2ct.discover.compare import Comparison, Finding
from b2ct.discover.hardware import HardwarePlanner
from b2ct.discover.listed import MismatchError, is_compatible, listed_addresses, listed_macs
from b2ct.discover.names import choose_node_to_copy, listed_roles, name_prefix, next_name
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.errors import ProblemsError
from b2ct.model import Erase, ResolvedNode, Role, Site
from b2ct.text.console import human_count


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

    def placement_of(self, record: ServerRecord) -> Placement:
        """Return the placement of a new server."""
        return next(placement for placement in self.placements if placement.record is record)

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
    for record in planner.new:
        try:
            placements.append(planner.place(record))
        except MismatchError as mismatch:
            problems.append(record.problem(str(mismatch), mismatch.hint))
    if problems:
        raise ProblemsError(problems)
    return NodePlan(tuple(placements), planner.hardware.added)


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
        all_servers = [finding.record for finding in comparison.findings]
        self._shared_serials = comparison.shared
        self.site = site
        self.raw_site = raw_site
        self.user_options = user_options
        self.questions = Questions(choose)
        self.hardware = HardwarePlanner(
            site, raw_site, user_options.disk, self.questions, all_servers
        )
        listed_servers = [server for server in servers if isinstance(server, ListedServer)]
        reserved = user_options.bmc_addresses.union(
            *(server.addresses for server in listed_servers)
        )
        self._free_addresses = FreeAddresses(site, reserved)
        self._node_by_bmc_match = (
            {} if user_options.like else fencing.vacant_by_bmc(site, servers, user_options.nodes)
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
        yet. Any other server becomes a new node.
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
        return self._place_on_new(record, name)

    def _place_on_new(self, record: ServerRecord, name: str | None) -> Placement:
        """Make a server a new node, copied from the node of ``--like`` or from a similar one."""
        copied_name = self.user_options.like or choose_node_to_copy(
            self.site, self.raw_site, self.questions, record, name
        )
        copied_node = self.site.resolved[copied_name]
        used_names = {*self.site.nodes, *self._placed_names}
        name = name or next_name(copied_name, used_names, self._reserved_names)
        self._placed_names.add(name)
        roles = self._roles_of_new_node(record, copied_node)
        hardware_entries, erase = self.hardware.for_new_node(record, copied_node)
        entries = {"roles": [role.value for role in roles], **hardware_entries}
        entries |= fencing.fencing_entries(self.site, record, copied_name, name, roles)
        entries |= self._identity_entries(record, copied_node)
        addresses_in_list = listed_addresses(
            record, copied_node, self.site, self.user_options.bmc_addresses
        )
        entries["addresses"] = self._free_addresses.for_copy_of(copied_name, addresses_in_list)
        return Placement(record, name, True, entries, erase)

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
        return is_compatible(record, self.site.nodes[name]) and not has_other_bmc

    def _ask_if_vacant_node(self, record: ServerRecord) -> bool:
        """Ask whether a server is one of the nodes in site.yml that have no MAC address yet.

        b2ct cannot assume so, because those nodes may already be running on other servers.
        """
        question = (
            f"site.yml has nodes without MAC address: {self._vacant_names_text}. Is {{}}"
            " one of them?"
        )
        answer = self.questions.ask(
            record, question, ("yes, the next one", "no, it is a further node"), 0
        )
        return answer == 0

    def _place_on_existing(self, record: ServerRecord, name: str) -> Placement:
        """Assign a server to a node of site.yml, updating its MACs, serial number and disk."""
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
        hardware_entries, erase = self.hardware.for_existing_node(record, node)
        # In site.yml, hardware: comes before the MAC addresses, and disk: after them.
        entries = (
            hardware_entries | entries
            if "hardware" in hardware_entries
            else entries | hardware_entries
        )
        return Placement(record, name, False, entries, erase)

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
        return {"serial": serial, "macs": macs} if serial else {"macs": macs}

"""Remove a node from a site permanently.

All steps that need the node itself run while site.yml still says how to reach it. From then until
the end, the record of unfinished operations keeps the node's names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from b2ct.clusters.cluster import CRM_MON
from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.leftovers import nodes as node_leftovers
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.load import read_site
from b2ct.load.without import NodeRemoval, without_node
from b2ct.maintain.access import known_hosts
from b2ct.maintain.evacuation import drain, evacuate
from b2ct.maintain.final_check import final_check, pending_final_check
from b2ct.maintain.site import BOOT_ID, RunningSite, is_workstation, open_site, role_script_command
from b2ct.maintain.spare import reasons_node_is_needed
from b2ct.maintain.work import Step, Work
from b2ct.model import DatabaseMode, Role, Site
from b2ct.opennebula.vms.drain import evacuation_goal
from b2ct.opennebula.vms.guests import LIST_GUESTS
from b2ct.opennebula.vms.state import hosts_named
from b2ct.remote import liveness
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.remote.record import Job
from b2ct.shared.cluster_state import parse_crm_mon
from b2ct.shared.suggest import did_you_mean
from iso_builder.atomic import write_if_unchanged

#: Pacemaker stops the node's resources first, and MariaDB writes out its memory.
_STOP_TIMEOUT_S: Final = 1800.0
#: The shell's exit code for a program that is not installed.
_EXIT_NOT_FOUND: Final = 127
#: The variables of a node that has no role in the site. Admins and packages are left out.
_BARE_NODE_VARIABLES: Final = {
    "monitoring_enabled": False,
    "tls_certificates": (),
    "base_repositories": (),
}


def remove(
    running: RunningSite, name: str, migration: drain.MigrationOptions, *, dead: bool
) -> Work:
    """Plan to remove a node, or the leftovers of a node that is no longer in site.yml.

    A name that cannot be a node's is refused as unknown. If an earlier removal lacks only its final
    check, just that is planned.

    :param dead: the admin knows that the node is off, and stays off.
    """
    if not re.fullmatch(r"[a-z0-9][a-z0-9-]*", name):
        running.ordered_nodes([name])
    job = running.job("node remove", name)
    if name not in running.site.nodes and (check_only := pending_final_check(running, job)):
        return check_only
    return _NodeRemoval(running, name, migration, dead, Work(job=job)).plan()


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to abandon a removal, which is possible while site.yml still lists the node.

    ``job.subject`` is the node's name.
    """
    if job.subject not in running.site.nodes:
        return Work(obstacles=["it has left site.yml, and the site may still have its traces"])
    commands = f"{running.command('deploy')}, and then b2ct node resume"
    return Work(notes=[f"to put {job.subject} back into service, run: {commands}"])


@dataclass
class _NodeRemoval:
    """Plans and performs the removal of the node ``name``.

    ``dead`` means that the admin has declared the node off for good, with ``--is-off``.
    """

    running: RunningSite
    name: str
    migration: drain.MigrationOptions
    dead: bool
    work: Work
    #: The other nodes, as far as they are reachable.
    reachable_nodes: list[str] = field(default_factory=list)
    #: The names and addresses under which the node may appear in a known_hosts file.
    aliases: set[str] = field(default_factory=set)
    #: A remaining member of the Pacemaker cluster that the node is, or was, in.
    cluster_member: str = ""
    #: Holds the node's name if it may run guests; otherwise empty.
    guest_hosts: Sequence[str] = ()

    @property
    def _is_in_site_yml(self) -> bool:
        return self.name in self.running.site.nodes

    @property
    def _is_reachable(self) -> bool:
        return self._is_in_site_yml and not self.dead

    def plan(self) -> Work:
        """Return the steps of the removal, or the obstacles to it."""
        running = self.running
        name = self.name
        work = self.work
        edited = without_node(running.loaded.path, name) if self._is_in_site_yml else None
        if edited:
            work.obstacles += _unique_duties(running.site, name)
            work.obstacles += [f"without {name}: {problem}" for problem in edited.problems]
        if work.obstacles:
            return work
        remaining_site = edited.site if edited else running.site
        assert remaining_site is not None
        self._query_nodes()
        if work.obstacles:
            return work
        self._plan_pacemaker(remaining_site)
        self._check_galera(remaining_site)
        self._plan_opennebula()
        if not (self.aliases or self.cluster_member or work.steps):
            hint = did_you_mean(name, running.site.nodes)
            work.notes = ["; ".join(filter(None, (f"nothing in the site knows {name}", hint)))]
            return work
        if self._is_reachable:
            title = f"Stop {name}'s services, and delete its keys"
            work.steps.append(Step(title, self._clean_up_node, precheck=self._reasons_not_to_stop))
        work.steps.append(Step(f"Note {name}'s names on the other nodes", self._record_aliases))
        if edited:
            work.steps.append(self._edit_site_step(edited))
        work.steps.append(Step("Deploy the site", running.deploy))
        if self.cluster_member:
            work.steps.append(self._cluster_step(f"Remove {name} from Pacemaker and SBD", "expel"))
        work.steps.append(Step(f"Remove {name}'s host keys and leftovers", self._remove_traces))
        job = running.job("node remove", name)
        check = final_check(
            running, job, "Check the site", remaining_site.nodes, check=self._check_site
        )
        work.steps.append(check)
        note = f"no disk is erased; {name} still has data"
        if not self._is_reachable:
            note += ", and keys of the site: see b2ct rotate --help"
        work.notes.append(note)
        return work

    def _query_nodes(self) -> None:
        """Collect the node's aliases and the reachable nodes; add the obstacles found.

        The aliases come from site.yml, from the other nodes' /etc/hosts, and from the job of an
        interrupted removal. The node itself must answer and not be this workstation, or, if it was
        declared dead, show no sign of life.
        """
        running = self.running
        name = self.name
        work = self.work
        awk_program = "{ for (at = 2; at <= NF; at++) if ($at == name) print }"
        aliases_command = f"awk -v name={name} '{awk_program}' /etc/hosts"
        self.aliases.update(running.job("node remove", name).facts.get("names", "").split())
        script = in_sections({"boot": f"cat {BOOT_ID}", "names": aliases_command})
        results = running.hosts.run_each(dict.fromkeys(running.site.nodes, script))
        if node_result := results.pop(name, None):
            connection = running.hosts.connections[name]
            node = running.site.resolved[name]
            self.aliases |= {
                name,
                node.fqdn,
                connection.address,
                known_hosts.host_key_lookup(connection).name,
            }
            if self.dead:
                # The node may still have power, because the removal fences it first.
                signs_of_activity = liveness.evidence_not_off(running.hosts, [name], power=False)
                work.obstacles += [f"{reason}, so it is not dead" for reason in signs_of_activity]
            elif node_result.code:
                work.obstacles.append(liveness.query_failure_message(name, node_result, "--is-off"))
            elif is_workstation(parse_sections(node_result.text)["boot"]):
                work.obstacles.append(f"{name} is this workstation")
        for other, result in results.items():
            if result.code == 0:
                self.reachable_nodes.append(other)
                self.aliases.update(parse_sections(result.text)["names"].split())
            else:
                # For a dead node this is only a note; otherwise two dead nodes would block each
                # other's removal.
                messages = work.obstacles if self._is_reachable else work.notes
                messages.append(f"{other} does not answer, and would keep traces: {result.reason}")

    def _plan_pacemaker(self, remaining_site: Site) -> None:
        """Find out if the node is in the Pacemaker cluster, and add obstacles or steps.

        Pacemaker is asked because the node may have left the list of members before it leaves the
        site. The cluster must have quorum, and before an online node leaves, all remaining members
        must be online. ``state.missing`` reports what is lacking.
        """
        name = self.name
        work = self.work
        members = remaining_site.cluster_nodes if remaining_site.cluster else ()
        for member in members:
            if member in self.reachable_nodes:
                result = self.running.hosts.run(member, CRM_MON)
                if result.code == 0:
                    break
        else:
            if members:
                work.obstacles.append("Pacemaker answers on no other member")
            return
        state = parse_crm_mon(result.text)
        may_be_member = (
            name in self.running.site.cluster_nodes if self._is_in_site_yml else bool(self.aliases)
        )
        if name not in (*state.online, *state.offline) and not may_be_member:
            return
        self.cluster_member = member
        if name in state.online and self._is_reachable:
            work.obstacles += state.missing({}, members)
        elif name in state.online:
            work.obstacles.append(
                f"{name} still works in the cluster; there: systemctl stop pacemaker corosync"
            )
        elif name in state.offline:
            work.obstacles += state.missing({}, ())
            if self.dead:
                work.steps.append(
                    self._cluster_step(f"Tell Pacemaker that {name} is off", "is-off")
                )

    def _cluster_step(self, title: str, verb: str) -> Step:
        """Return a step that runs ``member.sh VERB NODE`` on a remaining cluster member."""

        def run_on_member() -> None:
            script = role_script_command("cluster", "member.sh", verb, self.name)
            self.running.run(self.cluster_member, "change the cluster", script)

        return Step(title, run_on_member)

    def _check_galera(self, remaining_site: Site) -> None:
        """Add an obstacle for each remaining Galera server that is not synced."""
        if remaining_site.mariadb.mode is DatabaseMode.GALERA and self._is_reachable:
            scripts = dict.fromkeys(
                remaining_site.database_nodes, role_script_command("mariadb", "member.sh", "state")
            )
            self.work.obstacles += [
                f"the database on {server} is not in step with Galera: {result.reason}"
                for server, result in self.running.hosts.run_each(scripts).items()
                if result.text != "Synced"
            ]

    def _plan_opennebula(self) -> None:
        """Add the steps that fence or drain the node, and delete its host in OpenNebula.

        A dead node is fenced only if it has VMs, or if a step that reports it to Pacemaker is
        already planned.
        """
        running = self.running
        names = [self.name]
        work = self.work
        if not running.site.with_role(Role.CONTROL):
            return
        cloud = drain.read_cloud_state(running)
        host = next(
            (candidate for candidate in cloud.hosts.values() if candidate.name == self.name), None
        )
        if host and self.dead:
            if host.state == "on":
                work.obstacles.append(f"OpenNebula still uses {host.name}")
            consents = replace(self.migration.consents, fenced={host.number})
            self.migration = replace(self.migration, consents=consents)
        if self.dead and (work.steps or (host and host.vm_ids)):
            # Fence even before telling Pacemaker, which then gives the node's locks to the others.
            fence = partial(evacuate.fence, running, names, is_off=True)
            work.steps.insert(0, Step(f"Fence {self.name}, if that is still possible", fence))
        if host:
            plan = self.migration.plan(running, cloud, partial(evacuation_goal, names))
            work.obstacles += plan.stuck
            if plan.stuck and not (self._is_in_site_yml or self.dead):
                # A restored database lists the host again, but b2ct no longer knows how to reach
                # it.
                work.remedy = f"if {self.name} is off, and stays off, add --is-off"
            work.steps += [Step(f"Disable {host.name}", partial(drain.disable, running, names))]
            work.steps.append(plan.step)
        if self._is_reachable and self.name in running.site.with_role(Role.HYPERVISOR):
            # A node that was never deployed has no libvirt to ask.
            lacks_libvirt = (
                not host and running.hosts.run(self.name, LIST_GUESTS).code == _EXIT_NOT_FOUND
            )
            self.guest_hosts = [] if lacks_libvirt else names
            check = partial(drain.check_empty, running, self.guest_hosts)
            work.steps.append(Step("Check that no VM is left", check))
        if host:
            # Delete the host before it loses oneadmin's key, because a host in the error state is
            # fenced.
            work.steps.append(Step(f"Delete {host.name} in OpenNebula", self._delete_host))

    def _delete_host(self) -> None:
        with self.running.oned() as oned:
            for host in hosts_named(oned, [self.name]):
                oned.call("one.host.delete", host.number)

    def _clean_up_node(self) -> None:
        """Take the node out of its clusters, and remove its services and keys; data stay.

        The node is treated as if it had no role, so that all of its services count as leftovers and
        are pruned. Whatever cannot be removed is listed in the notes.
        """
        running = self.running
        target = self.running.targets[self.name]
        run_on_node = partial(running.run, self.name, timeout_s=_STOP_TIMEOUT_S)
        if self.cluster_member and run_on_node(
            "be asked", "ls /etc/corosync/corosync.conf 2>/dev/null || :"
        ):
            run_on_node("leave the cluster", role_script_command("cluster", "member.sh", "leave"))
        run_on_node("leave Galera", role_script_command("mariadb", "member.sh", "leave"))
        if "san" in target.groups:
            run_on_node("delete its password for iSCSI", role_script_command("san", "leave.sh"))
        ansible_variables = {
            key: value for key, value in target.variables.items() if key.startswith("ansible_")
        }
        roleless_target = replace(
            target, groups=("all",), variables=ansible_variables | _BARE_NODE_VARIABLES
        )
        single_node_fleet = replace(running.fleet, targets=(roleless_target,), groups={"all": ()})
        remaining = [
            f"{leftover.name}: {leftover.blocked or leftover.detail}"
            for leftover in _prune_leftovers(running, single_node_fleet)
        ]
        kept_keys_output = run_on_node(
            "delete oneadmin's keys", role_script_command("opennebula_frontend", "leave.sh")
        )
        self.work.notes += [
            f"it stays on {self.name}: {line}" for line in remaining + kept_keys_output.splitlines()
        ]

    def _reasons_not_to_stop(self) -> list[str]:
        """Return why the node must not stop now: it runs guests, or other nodes need it."""
        guest_problems = drain.check_empty(self.running, self.guest_hosts)
        return guest_problems or reasons_node_is_needed(self.running, self.name)

    def _record_aliases(self) -> None:
        """End the node's other unfinished jobs, and save its aliases in the removal's job.

        A rerun needs the aliases to clean the known_hosts files once the node has left site.yml.
        """
        running = self.running
        record = self.running.record
        drain.release_from_jobs(running, [self.name])
        for command in ("update", "startup"):
            running.job(command, self.name).end()
        # Stop writing the record to the node: its host key is about to be removed.
        record.answering = [name for name in record.answering if name != self.name]
        running.job("node remove", self.name).note(names=" ".join(sorted(self.aliases)))

    def _edit_site_step(self, edited: NodeRemoval) -> Step:
        """Return the step that deletes the node from site.yml, or asks the admin to do it.

        ``edited.text`` is None if the file cannot be edited safely. The step then fails with
        instructions.
        """
        file = self.running.loaded.path
        lines = [f"the entry at {file}:{line}" for line in edited.lines]
        if edited.text is not None:
            write = partial(write_if_unchanged, file, edited.before, edited.text)
            return Step(f"Take {self.name} out of {file.name}", write, lines)
        reason = (
            f"b2ct cannot take {self.name} out of {file.name}: anchors or aliases are involved,"
            " or a list is not written as [a, b] with the exact names"
        )
        self.work.notes.append(f"{reason}; the command stops there, for you to do it")
        instructions = [f"{reason}; remove {', '.join(lines)}"]
        return Step(f"You take {self.name} out of {file.name}", lambda: instructions, lines)

    def _open_edited_site(self) -> AbstractContextManager[RunningSite]:
        """Connect to the site as site.yml describes it after the node was deleted from it."""
        original = self.running
        return open_site(
            read_site(original.loaded.path), original.vault, original.login, original.ignored
        )

    def _check_site(self) -> list[str]:
        """Run the checks on the remaining nodes, and return the failures.

        ``not_ignored`` is carried over, so that ``--ignore-check`` still covers only the failures
        from before the removal.
        """
        with self._open_edited_site() as running:
            running.not_ignored.update(self.running.not_ignored)
            return running.check(tuple(running.site.nodes))

    def _remove_traces(self) -> list[str]:
        """Remove the node's known_hosts entries and leftovers; return what blocks any of them."""
        with self._open_edited_site() as running:
            nodes = tuple(running.site.nodes)
            connections = running.hosts.connections.values()
            lookups = [known_hosts.host_key_lookup(connection) for connection in connections]
            # The removed node's address may belong to another node by now.
            aliases_in_use = {connection.address for connection in connections}
            aliases_in_use |= {lookup.name for lookup in lookups} | {""}
            alias_lines = "".join(
                f"{alias}\n" for alias in sorted({self.name, *self.aliases} - aliases_in_use)
            )
            files = {str(file) for lookup in lookups for file in lookup.files}
            known_hosts.edit_known_hosts(running, nodes, files, "forget", alias_lines)
            return [
                leftover.blocked for leftover in _prune_leftovers(running, running.fleet, self.name)
            ]


def _unique_duties(site: Site, name: str) -> Iterator[str]:
    """Yield an obstacle if a node does something that no other node can simply take over.

    A successor of the first control node, the only database server or the batch controller would
    start without its data. The HA pair needs both of its nodes.
    """
    if name in site.ha_nodes:
        yield f"{name} is in the failover pair, which needs two nodes; replace it instead"
        return
    database_nodes = site.database_nodes if site.mariadb.mode is not DatabaseMode.GALERA else ()
    nodes_by_duty: dict[str, Sequence[str | None]] = {
        "the first control node": site.with_role(Role.CONTROL)[:1],
        "the only server of the database": database_nodes,
        "the controller of the batch queue": [batch_node(site)],
    }
    if node_duties := [duty for duty, nodes in nodes_by_duty.items() if name in nodes]:
        yield f"{name} is {' and '.join(node_duties)}; move that to another node first"


def _prune_leftovers(running: RunningSite, fleet: Fleet, name: str = "") -> list[Leftover]:
    """Remove the nodes' leftovers that hold no data; return the remaining ones.

    Leftovers are files and services that site.yml no longer asks for. With ``name``, consider only
    the BMC credentials and the certificate renewal of that former node.
    """
    removed: set[Leftover] = set()
    while True:
        leftovers = []
        for leftover in node_leftovers.find(running.hosts, fleet):
            if isinstance(leftover, Unknown):
                raise B2ctError(
                    f"{leftover.node} cannot be searched for leftovers: {leftover.reason}"
                )
            if not name or (leftover.name == name and leftover.kind in {"fence-device", "renewal"}):
                leftovers.append(leftover)
        # One removal may unblock another.
        removable = [
            leftover
            for leftover in leftovers
            if not (leftover.data or leftover.blocked or leftover in removed)
        ]
        if not removable:
            return leftovers
        for leftover in removable:
            node_leftovers.remove(running.hosts, fleet, leftover)
        removed.update(removable)

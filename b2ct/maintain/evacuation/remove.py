"""Take a node out of a site for good.

All that needs the node itself is done while site.yml still says how to reach it. From then until
the end, the record of unfinished work has its names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from b2ct.clusters.cluster import CRM_MON, read_cluster
from b2ct.derived.batch_resolved import batch_node
from b2ct.discover.write import replace_site_file
from b2ct.errors import B2ctError
from b2ct.leftovers import nodes as node_leftovers
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.load import read_site
from b2ct.load.without import NodeRemoval, without_node
from b2ct.maintain.access import known_hosts
from b2ct.maintain.evacuation import drain, evacuate
from b2ct.maintain.final_check import final_check, only_the_check
from b2ct.maintain.site import BOOT_ID, RunningSite, is_this_machine, open_site, step_of
from b2ct.maintain.spare import can_spare
from b2ct.maintain.work import Step, Work
from b2ct.model import DatabaseMode, Role, Site
from b2ct.opennebula.vms.drain import away_from
from b2ct.opennebula.vms.guests import GUESTS
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote import liveness
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import in_sections, sections
from b2ct.remote.record import Job
from b2ct.text.suggest import did_you_mean

#: Pacemaker stops the node's resources first, and MariaDB writes out its memory.
_STOP_S: Final = 1800.0
#: The shell's exit code for a program that is not installed.
_NOT_FOUND: Final = 127
#: The variables of a node that has nothing of the site. Admins and packages are not mentioned.
_NOTHING: Final = {"monitoring_enabled": False, "tls_certificates": (), "base_repositories": ()}


def remove(running: RunningSite, name: str, moving: drain.Moving, *, dead: bool) -> Work:
    """Plan to remove a node, or the traces of one that has left site.yml.

    :param dead: the admin knows that it is off, and stays off.
    """
    if not re.fullmatch(r"[a-z0-9][a-z0-9-]*", name):
        running.known([name])
    job = running.job("node remove", name)
    if name not in running.site.nodes and (rest := only_the_check(running, job)):
        return rest
    return _Removal(running, name, moving, dead, Work(job=job)).plan()


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to keep a node, as long as site.yml has it."""
    if job.subject not in running.site.nodes:
        return Work(obstacles=["it has left site.yml, and the site may still have its traces"])
    again = f"{running.command('deploy')}, and then b2ct node resume"
    return Work(notes=[f"to put {job.subject} back into service, run: {again}"])


@dataclass
class _Removal:
    running: RunningSite
    name: str
    moving: drain.Moving
    dead: bool
    work: Work
    #: The other nodes that answer.
    others: list[str] = field(default_factory=list)
    #: By which the node may be in a known_hosts file.
    names: set[str] = field(default_factory=set)
    #: A member of the cluster that the node is, or was, in.
    member: str = ""
    #: The node, if it may run guests.
    with_guests: Sequence[str] = ()

    @property
    def _is_listed(self) -> bool:
        return self.name in self.running.site.nodes

    @property
    def _is_reached(self) -> bool:
        return self._is_listed and not self.dead

    def plan(self) -> Work:
        running = self.running
        name = self.name
        work = self.work
        edited = without_node(running.loaded.path, name) if self._is_listed else None
        if edited:
            work.obstacles += _duties(running.site, name)
            work.obstacles += [f"without {name}: {one}" for one in edited.problems]
        if work.obstacles:
            return work
        after = edited.site if edited else running.site
        assert after is not None
        self._ask_nodes()
        if work.obstacles:
            return work
        self._cluster(after)
        self._galera(after)
        self._cloud()
        if not (self.names or self.member or work.steps):
            hint = did_you_mean(name, running.site.nodes)
            work.notes = ["; ".join(filter(None, (f"nothing in the site knows {name}", hint)))]
            return work
        if self._is_reached:
            title = f"Stop {name}'s services, and delete its keys"
            work.steps.append(Step(title, self._clear, only_if=self._may_stop))
        work.steps.append(Step(f"Note {name}'s names on the other nodes", self._note))
        if edited:
            work.steps.append(self._edit(edited))
        work.steps.append(Step("Deploy the site", running.deploy))
        if self.member:
            work.steps.append(self._in_cluster(f"Remove {name} from Pacemaker and SBD", "expel"))
        work.steps.append(Step(f"Remove {name}'s host keys and leftovers", self._end))
        job = running.job("node remove", name)
        check = final_check(running, job, "Check the site", after.nodes, check=self._check)
        work.steps.append(check)
        note = f"no disk is erased; {name} still has data"
        if not self._is_reached:
            note += ", and keys of the site: see b2ct rotate --help"
        work.notes.append(note)
        return work

    def _ask_nodes(self) -> None:
        running = self.running
        name = self.name
        work = self.work
        in_hosts = "{ for (at = 2; at <= NF; at++) if ($at == name) print }"
        names = f"awk -v name={name} '{in_hosts}' /etc/hosts"
        self.names.update(running.job("node remove", name).facts.get("names", "").split())
        question = in_sections({"boot": f"cat {BOOT_ID}", "names": names})
        answers = running.hosts.run_each(dict.fromkeys(running.site.nodes, question))
        if own := answers.pop(name, None):
            connection = running.hosts.connections[name]
            node = running.site.resolved[name]
            self.names |= {
                name,
                node.fqdn,
                connection.address,
                known_hosts.host_key_lookup(connection).name,
            }
            if self.dead:
                # It may still have power: it is fenced first.
                alive = liveness.against_off(running.hosts, [name], power=False)
                work.obstacles += [f"{why}, so it is not dead" for why in alive]
            elif own.code:
                work.obstacles.append(liveness.not_asked(name, own, "--is-off"))
            elif is_this_machine(sections(own.text)["boot"]):
                work.obstacles.append(f"{name} is this workstation")
        for other, answer in answers.items():
            if answer.code == 0:
                self.others.append(other)
                self.names.update(sections(answer.text)["names"].split())
            else:
                # Or else each of two dead nodes would be in the way of the other.
                found = work.obstacles if self._is_reached else work.notes
                found.append(f"{other} does not answer, and would keep traces: {answer.reason}")

    def _cluster(self, after: Site) -> None:
        """Ask Pacemaker: the node may have left the list of members before it leaves the site."""
        name = self.name
        work = self.work
        members = after.cluster_nodes if after.cluster else ()
        for member in members:
            if member in self.others:
                answer = self.running.hosts.run(member, CRM_MON)
                if answer.code == 0:
                    break
        else:
            if members:
                work.obstacles.append("Pacemaker answers on no other member")
            return
        state = read_cluster(answer.text)
        may_be = name in self.running.site.cluster_nodes if self._is_listed else bool(self.names)
        if name not in (*state.online, *state.offline) and not may_be:
            return
        self.member = member
        if name in state.online and self._is_reached:
            work.obstacles += state.missing({}, members)
        elif name in state.online:
            work.obstacles.append(
                f"{name} still works in the cluster; there: systemctl stop pacemaker corosync"
            )
        elif name in state.offline:
            work.obstacles += state.missing({}, ())
            if self.dead:
                work.steps.append(self._in_cluster(f"Tell Pacemaker that {name} is off", "is-off"))

    def _in_cluster(self, title: str, verb: str) -> Step:
        def do() -> None:
            script = step_of("cluster", "member.sh", verb, self.name)
            self.running.run(self.member, "change the cluster", script)

        return Step(title, do)

    def _galera(self, after: Site) -> None:
        if after.mariadb.mode is DatabaseMode.GALERA and self._is_reached:
            question = dict.fromkeys(after.database_nodes, step_of("mariadb", "member.sh", "state"))
            self.work.obstacles += [
                f"the database on {server} is not in step with Galera: {answer.reason}"
                for server, answer in self.running.hosts.run_each(question).items()
                if answer.text != "Synced"
            ]

    def _cloud(self) -> None:
        running = self.running
        names = [self.name]
        work = self.work
        if not running.site.with_role(Role.CONTROL):
            return
        cloud = drain.look(running)
        host = next((one for one in cloud.hosts.values() if one.name == self.name), None)
        if host and self.dead:
            if host.state == "on":
                work.obstacles.append(f"OpenNebula still uses {host.name}")
            consents = replace(self.moving.consents, fenced={host.number})
            self.moving = replace(self.moving, consents=consents)
        if self.dead and (work.steps or (host and host.machines)):
            # Before Pacemaker, too, which then gives the node's locks to the others.
            fence = partial(evacuate.fence, running, names, is_off=True)
            work.steps.insert(0, Step(f"Fence {self.name}, if that is still possible", fence))
        if host:
            moves, stuck = self.moving.step(running, cloud, partial(away_from, names))
            work.obstacles += stuck
            if stuck and not (self._is_listed or self.dead):
                # A restored database has it again, and b2ct no longer knows how to ask it.
                work.remedy = f"if {self.name} is off, and stays off, add --is-off"
            work.steps += [Step(f"Disable {host.name}", partial(drain.disable, running, names))]
            work.steps.append(moves)
        if self._is_reached and self.name in running.site.with_role(Role.HYPERVISOR):
            # One that was never deployed has no libvirt to ask.
            is_bare = not host and running.hosts.run(self.name, GUESTS).code == _NOT_FOUND
            self.with_guests = [] if is_bare else names
            check = partial(drain.check_empty, running, self.with_guests)
            work.steps.append(Step("Check that no VM is left", check))
        if host:
            # Before it loses oneadmin's key: a host in error is fenced.
            work.steps.append(Step(f"Delete {host.name} in OpenNebula", self._delete_host))

    def _delete_host(self) -> None:
        with self.running.oned() as oned:
            for host in read_hosts(oned).values():
                if host.name == self.name:
                    oned.call("one.host.delete", host.number)

    def _clear(self) -> None:
        """Remove what would be leftovers if the node had no role; its data stay."""
        running = self.running
        target = self.running.targets[self.name]
        leave = partial(running.run, self.name, timeout_s=_STOP_S)
        if self.member and leave("be asked", "ls /etc/corosync/corosync.conf 2>/dev/null || :"):
            leave("leave the cluster", step_of("cluster", "member.sh", "leave"))
        leave("leave Galera", step_of("mariadb", "member.sh", "leave"))
        if "san" in target.groups:
            leave("delete its password for iSCSI", step_of("san", "leave.sh"))
        python = {key: one for key, one in target.variables.items() if key.startswith("ansible_")}
        bare = replace(target, groups=("all",), variables=python | _NOTHING)
        alone = replace(running.fleet, targets=(bare,), groups={"all": ()})
        stay = [f"{one.name}: {one.blocked or one.detail}" for one in _prune(running, alone)]
        shared = leave("delete oneadmin's keys", step_of("opennebula_frontend", "leave.sh"))
        self.work.notes += [f"it stays on {self.name}: {one}" for one in stay + shared.splitlines()]

    def _may_stop(self) -> list[str]:
        guests = drain.check_empty(self.running, self.with_guests)
        return guests or can_spare(self.running, self.name)

    def _note(self) -> None:
        running = self.running
        record = self.running.record
        drain.release(running, [self.name])
        for command in ("update", "startup"):
            running.job(command, self.name).end()
        # Its host key is about to be forgotten.
        record.answering = [name for name in record.answering if name != self.name]
        running.job("node remove", self.name).note(names=" ".join(sorted(self.names)))

    def _edit(self, edited: NodeRemoval) -> Step:
        file = self.running.loaded.path
        lines = [f"the entry at {file}:{line}" for line in edited.lines]
        if edited.text is not None:
            write = partial(replace_site_file, file, edited.before, edited.text)
            return Step(f"Take {self.name} out of {file.name}", write, lines)
        why = (
            f"b2ct cannot take {self.name} out of {file.name}: anchors or aliases are involved,"
            " or a list is not written as [a, b] with the exact names"
        )
        self.work.notes.append(f"{why}; the command stops there, for you to do it")
        by_hand = [f"{why}; remove {', '.join(lines)}"]
        return Step(f"You take {self.name} out of {file.name}", lambda: by_hand, lines)

    def _site_without_it(self) -> AbstractContextManager[RunningSite]:
        before = self.running
        return open_site(read_site(before.loaded.path), before.vault, before.login, before.ignored)

    def _check(self) -> list[str]:
        with self._site_without_it() as running:
            running.not_ignored.update(self.running.not_ignored)
            return running.check(tuple(running.site.nodes))

    def _end(self) -> list[str]:
        with self._site_without_it() as running:
            nodes = tuple(running.site.nodes)
            connections = running.hosts.connections.values()
            lookups = [known_hosts.host_key_lookup(one) for one in connections]
            # Its address may belong to another node by now.
            used = {connection.address for connection in connections}
            used |= {lookup.name for lookup in lookups} | {""}
            names = "".join(f"{alias}\n" for alias in sorted({self.name, *self.names} - used))
            files = {str(file) for one in lookups for file in one.files}
            known_hosts.edit_known_hosts(running, nodes, files, "forget", names)
            return [one.blocked for one in _prune(running, running.fleet, self.name)]


def _duties(site: Site, name: str) -> Iterator[str]:
    """Iterate over what only this node does. Without it, another one would begin with no data."""
    if name in site.ha_nodes:
        yield f"{name} is in the failover pair, which needs two nodes; replace it instead"
        return
    alone = site.database_nodes if site.mariadb.mode is not DatabaseMode.GALERA else ()
    duties: dict[str, Sequence[str | None]] = {
        "the first control node": site.with_role(Role.CONTROL)[:1],
        "the only server of the database": alone,
        "the controller of the batch queue": [batch_node(site)],
    }
    if own := [duty for duty, nodes in duties.items() if name in nodes]:
        yield f"{name} is {' and '.join(own)}; move that to another node first"


def _prune(running: RunningSite, fleet: Fleet, name: str = "") -> list[Leftover]:
    """Remove the nodes' leftovers without data, or those of one name; return what stays."""
    done: set[Leftover] = set()
    while True:
        found = []
        for one in node_leftovers.find(running.hosts, fleet):
            if isinstance(one, Unknown):
                raise B2ctError(f"{one.node} cannot be searched for leftovers: {one.reason}")
            if not name or (one.name == name and one.kind in {"fence-device", "renewal"}):
                found.append(one)
        # One removal may unblock another.
        removable = [one for one in found if not (one.data or one.blocked or one in done)]
        if not removable:
            return found
        for one in removable:
            node_leftovers.remove(running.hosts, fleet, one)
        done.update(removable)

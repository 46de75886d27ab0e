"""Replace the keys that the members of a cluster share, while it runs.

All members get the new key as a file first, and keep that until the end. So a second run goes on
with the same key, and a deployment sees that it must not choose one.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.cluster import CRM_MON, read_cluster
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.maintain.final_check import final_check
from b2ct.maintain.site import RunningSite, step_of, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model import HaEngine
from b2ct.remote.record import Job

#: Has a file for each role, which the role looks for.
_NEXT: Final = "/var/lib/b2ct/next-key"
_SETTLE_S: Final = 120.0
#: To make an RSA key can take a minute.
_STEP_S: Final = 300.0
RESUMED: Final = "an interrupted change is finished, with the new key of that run"
REMEDY: Final = "remove the causes; a node that will not come back: b2ct node remove --is-off"
_OF_SSH: Final = ("opennebula_frontend", "opennebula_node", "opennebula_objects")
#: The areas of checks that a new key can break.
_USERS_OF_KEY: Final = {
    "oneadmin": _OF_SSH,
    "host-keys": _OF_SSH,
    "cluster": ("cluster", "sbd", "san"),
    "pair": ("ha", "cluster", "sbd", "mariadb", "opennebula_frontend"),
    "batch": ("batch", "overflow"),
}
_COROSYNC_KEY = "/etc/corosync/authkey"
_HELD_KEY = "/etc/ha.d/authkeys.held"


def on_each(
    running: RunningSite, nodes: Collection[str], what: str, script: str, feed: str = ""
) -> dict[str, str]:
    """Run a script on some nodes at the same time, and return its outputs.

    :raises B2ctError: it has failed on one; ``what`` completes "cannot …".
    """
    answers = running.hosts.run_each(dict.fromkeys(nodes, script), _STEP_S, feed)
    failed = [
        f"{node}: cannot {what}: {' '.join(one.reason.splitlines()[-3:])}"
        for node, one in answers.items()
        if one.code != 0
    ]
    if failed:
        raise B2ctError("; ".join(failed))
    return {node: one.text for node, one in answers.items()}


def step_on(
    running: RunningSite, nodes: Collection[str], title: str, script: str, feed: str = ""
) -> Step:
    """Return the step that runs a script on some nodes."""

    def do() -> None:
        on_each(running, nodes, title[0].lower() + title[1:], script, feed)

    return Step(title, do)


def look(running: RunningSite, nodes: Collection[str], script: str, work: Work) -> dict[str, str]:
    """Return the answers of some nodes; one that has none is an obstacle."""
    answers = running.hosts.run_each(dict.fromkeys(nodes, script))
    for node, one in answers.items():
        if one.code != 0:
            why = (one.reason.splitlines() or ["the stages of b2ct deploy have not all run"])[-1]
            work.obstacles.append(f"{node}{' does not answer' if one.error else ''}: {why}")
    return {node: one.text for node, one in answers.items() if one.code == 0}


@dataclass(frozen=True)
class _Key:
    """The key of a role, whose program key.sh changes it. It has ``digits`` hexadecimal digits."""

    running: RunningSite
    nodes: Sequence[str]
    role: str
    owner: str
    digits: int

    @property
    def file(self) -> str:
        return f"{_NEXT}/{self.role}"

    def script(self, *words: str) -> str:
        return step_of(self.role, "key.sh", *words, self.file)

    def step(self, title: str, verb: str, nodes: Sequence[str] = ()) -> Step:
        return step_on(self.running, nodes or self.nodes, title, self.script(verb))

    def look(self, work: Work) -> tuple[bool, dict[str, str]]:
        """Return whether a change was begun before, and what the nodes' checks say."""
        question = f"{self.script('check')} && {{ [ ! -e {self.file} ] || echo begun; }}"
        answers = look(self.running, self.nodes, question, work)
        is_resumed = any(one.endswith("begun") for one in answers.values())
        if is_resumed:
            work.notes.append(f"{self.owner}: {RESUMED}")
        states = {node: one.removesuffix("begun").strip() for node, one in answers.items()}
        return is_resumed, states

    def nodes_where(self, condition: str) -> list[str]:
        """Return the nodes on which a shell command succeeds."""
        script = f"if {condition}; then echo yes; fi"
        answers = on_each(self.running, self.nodes, "look for a new key", script)
        return [node for node, answer in answers.items() if answer]

    def write(self, order: Sequence[str]) -> list[str]:
        """Write the key of an interrupted change, on one node after the other; return a note."""
        self.share()
        for node in order:
            on_each(
                self.running, [node], f"write the new key of {self.owner}", self.script("write")
            )
        return [f"{short_list(self.nodes)}: the new key of {self.owner} is written"]

    def around(self, *steps: Step) -> list[Step]:
        """Return some steps, between those that bring the new key and remove its file."""
        end = f"End the change for {self.owner}"
        return [
            Step(f"Give {short_list(self.nodes)} a new key for {self.owner}", self.share),
            *steps,
            step_on(self.running, self.nodes, end, f"rm -f {self.file}"),
        ]

    def share(self) -> None:
        """Give all nodes the file with the new key: the one that any of them has, or another."""
        run = partial(on_each, self.running, self.nodes)
        file = self.file
        begun = run("read the new key", f"cat {file} 2>/dev/null || true").values()
        key = next(filter(None, begun), "") or secrets.token_hex(self.digits // 2)
        write = f'printf %s "$key" >{file}.part && sync {file}.part && mv {file}.part {file}'
        run("keep the new key", f"mkdir -p {_NEXT} && umask 077 && read -r key && {write}", key)


def cluster_problems(running: RunningSite, members: Sequence[str], on: str) -> list[str]:
    """Say what a member finds wrong with a cluster that should have just these members."""
    answer = running.hosts.run(on, CRM_MON)
    if answer.code != 0:
        return [f"Pacemaker does not answer on {on}"]
    state = read_cluster(answer.text)
    others = [name for name in state.online if name not in members]
    return [*state.missing({}, members), *(f"{name} is a further member" for name in others)]


def _corosync(running: RunningSite, nodes: Sequence[str], work: Work) -> bool:
    key = _Key(running, nodes, "cluster", "Corosync", 256)
    problems = partial(cluster_problems, running, nodes, nodes[0])

    def reload() -> list[str]:
        # One is enough, unless a member has started with the new key, and is out of touch.
        for node in nodes:
            running.run(node, "reload Corosync", key.script("reload"))
        return until_none(problems, _SETTLE_S)

    write = key.step("Write it to Corosync's file", "write")
    work.steps += key.around(write, Step("Let all members change to it together", reload))
    begun, settings = key.look(work)
    if len(set(settings.values())) > 1:
        work.obstacles.append("corosync.conf differs between the members; deploy the site")
    if not begun and work.good:
        work.obstacles += problems()
    return begun


def _heartbeat(running: RunningSite, nodes: Sequence[str], work: Work) -> bool:
    key = _Key(running, nodes, "pair_heartbeat", "Heartbeat", 40)
    begun, states = key.look(work)
    stopped = [node for node, state in states.items() if state == "stopped"]
    active = pair.query_pair_status(running.seen_as(PairNodes)).active
    inactive = nodes[0] if active and active.name == nodes[1] else nodes[1]
    standby = stopped[0] if stopped else inactive
    (other,) = (node for node in nodes if node != standby)
    work.steps += key.around(
        key.step(f"Stop Heartbeat on the standby, {standby}", "stop", [standby]),
        key.step(f"Change the key on {other}", "write", [other]),
        key.step(f"Change the key on {standby}", "write", [standby]),
        key.step("Start Heartbeat where it is stopped", "start"),
    )
    work.notes.append(f"while Heartbeat is stopped, {standby} cannot take over")
    return begun


def rotation(running: RunningSite, what: str, names: Sequence[str] = ()) -> Job:
    """Return the job that replaces the keys ``what``, of some nodes or of all."""
    is_all = {*names} == {*running.site.nodes}
    return running.job("rotate", what, [what, *(() if is_all else running.known(names))])


def check_step(running: RunningSite, job: Job, nodes: Sequence[str], title: str = "") -> Step:
    """Return the final check of a rotation."""
    title = title or f"Check {short_list(nodes)}"
    return final_check(running, job, title, nodes, needs=_USERS_OF_KEY[job.subject])


def _checked(running: RunningSite, what: str, nodes: Sequence[str], work: Work) -> Work:
    work.steps.append(check_step(running, rotation(running, what), nodes))
    return work


def _needed(nodes: Sequence[str], what: str) -> Sequence[str]:
    if not nodes:
        raise B2ctError(f"the site has no {what}", "see: b2ct rotate --help")
    return nodes


def cluster_key(running: RunningSite) -> Work:
    """Plan to replace the key of the hypervisors' cluster."""
    site = running.site
    work = Work(remedy=REMEDY)
    nodes = _needed(site.cluster_nodes if site.cluster else (), "section cluster")
    _corosync(running, nodes, work)
    return _checked(running, "cluster", nodes, work)


def pair_keys(running: RunningSite) -> Work:
    """Plan to replace the key of the pair's engine, and the secret of its volumes."""
    nodes = _needed(running.site.ha_nodes, "failover pair")
    work = Work()
    members = running.seen_as(PairNodes)
    assert isinstance(members, PairNodes)
    engine: Callable[[RunningSite, Sequence[str], Work], bool]
    engine = _corosync if members.pair.engine is HaEngine.PACEMAKER else _heartbeat
    begun = engine(running, nodes, work)
    drbd = _Key(running, nodes, "drbd", "DRBD", 40)
    is_drbd_resumed, _ = drbd.look(work)
    begun |= is_drbd_resumed
    work.steps += drbd.around(drbd.step("Give it to the volumes", "write"))
    whole = partial(until_none, lambda: list(pair.query_pair_status(members).problems), _SETTLE_S)
    work.steps.append(Step("Wait until the HA pair is healthy", whole))
    # What an interrupted change has broken, only its end can mend.
    if not begun and work.good:
        work.obstacles += pair.query_pair_status(members).problems
    work.obstacles = list(dict.fromkeys(work.obstacles))
    return _checked(running, "pair", nodes, work)


def finish_writing(running: RunningSite, present: Collection[str]) -> list[str]:
    """Give the members that are present one key, if an interrupted rotation has left them two.

    Otherwise one could not join, or be fenced. The files with the new key stay, for `b2ct rotate`
    to end the change. Return notes on what was written.
    """
    site = running.site
    notes = []
    if site.cluster and running.job("rotate", "cluster").is_begun:
        members = [name for name in site.cluster_nodes if name in present]
        notes += _finish_corosync(running, members)
    if site.ha and running.job("rotate", "pair").is_begun:
        nodes = [name for name in site.ha_nodes if name in present]
        if site.ha.engine is HaEngine.PACEMAKER:
            notes += _finish_corosync(running, nodes)
        else:
            notes += _finish_heartbeat(running, nodes)
        drbd = _Key(running, nodes, "drbd", "DRBD", 40)
        if len(nodes) == len(site.ha_nodes) and drbd.nodes_where(f"test -e {drbd.file}"):
            notes += drbd.write(nodes)
    return notes


def _finish_corosync(running: RunningSite, nodes: Sequence[str]) -> list[str]:
    key = _Key(running, nodes, "cluster", "Corosync", 256)
    if not key.nodes_where(f"cmp -s {key.file} {_COROSYNC_KEY}"):
        return []
    notes = key.write(nodes)
    # For members that run already, after a restart without a shutdown.
    for node in nodes:
        running.run(node, "reload Corosync", key.script("reload"))
    return notes


def _finish_heartbeat(running: RunningSite, nodes: Sequence[str]) -> list[str]:
    """The keys differ only while the standby's file is held, and then it cannot start."""
    key = _Key(running, nodes, "pair_heartbeat", "Heartbeat", 40)
    if not (held := key.nodes_where(f"test -e {_HELD_KEY}")):
        return []
    if len(nodes) < len(running.site.ha_nodes):
        raise B2ctError(
            f"{held[0]} has no key for Heartbeat, because a rotation was interrupted",
            "the new key needs both nodes of the HA pair; start without --is-off",
        )
    # The node whose key file is held back comes last.
    return key.write(sorted(nodes, key=lambda node: node in held))


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to leave ssh keys as they are, or to forget the key of what the site no longer has."""
    site = running.site
    if job.subject in {"oneadmin", "host-keys"}:
        again = f"{running.command('rotate')} {job.subject}"
        return Work(notes=[f"the old keys may still be accepted, until you run: {again}"])
    has, roles = {
        "cluster": (site.cluster, ["cluster"]),
        "pair": (site.ha, ["pair_heartbeat", "drbd"]),
        "batch": (batch_node(site), ["batch"]),
    }.get(job.subject, (True, []))
    if has:
        return Work(obstacles=["some nodes may use the new key already"])
    # A pair with Pacemaker has a key of its own for Corosync.
    nodes = [name for name in running.record.answering if name not in site.ha_nodes]
    remove = "rm -f " + " ".join(f"{_NEXT}/{role}" for role in roles)
    return Work([step_on(running, nodes, "Remove the new key", remove)])


def batch_key(running: RunningSite) -> Work:
    """Plan to replace the key of the batch queue."""
    node = batch_node(running.site)
    work = Work()
    nodes = _needed([node] if node else [], "batch queue")
    key = _Key(running, nodes, "batch", "munge", 256)
    key.look(work)
    work.steps += key.around(key.step("Give it to munge and to new workers", "write"))
    return _checked(running, "batch", nodes, work)

"""Rotate the keys that the members of a cluster share, while the cluster runs.

All members first get the new key as a file, and keep that file until the end. So a second run
continues with the same key, and a deployment sees that it must not choose a key itself.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.cluster import CRM_MON
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.maintain.final_check import final_check
from b2ct.maintain.site import RunningSite, role_script_command, wait_until_ok
from b2ct.maintain.work import Step, Work
from b2ct.model import HaEngine
from b2ct.remote.record import Job
from b2ct.shared.cluster_state import parse_crm_mon

#: Holds each role's pending new key, in a file that the role checks for.
_NEXT_KEY_FOLDER: Final = "/var/lib/b2ct/next-key"
_SETTLE_TIMEOUT_S: Final = 120.0
#: Generating an RSA key can take a minute.
_STEP_TIMEOUT_S: Final = 300.0
RESUMED_NOTE: Final = "an interrupted change is finished, with the new key of that run"
REMEDY: Final = "remove the causes; a node that will not come back: b2ct node remove --is-off"
_SSH_CHECK_AREAS: Final = ("opennebula_frontend", "opennebula_node", "opennebula_objects")
#: For each kind of key, the check areas that its rotation can break.
_CHECK_AREAS_BY_KEY: Final = {
    "oneadmin": _SSH_CHECK_AREAS,
    "host-keys": _SSH_CHECK_AREAS,
    "cluster": ("cluster", "sbd", "san"),
    "pair": ("ha", "cluster", "sbd", "mariadb", "opennebula_frontend"),
    "batch": ("batch", "overflow"),
}
_COROSYNC_KEY = "/etc/corosync/authkey"
_HELD_HEARTBEAT_KEY = "/etc/ha.d/authkeys.held"


def run_on_nodes(
    running: RunningSite, nodes: Collection[str], action: str, script: str, stdin: str = ""
) -> dict[str, str]:
    """Run a script on nodes in parallel, and return its output by node.

    :raises B2ctError: the script failed on a node; ``action`` completes the message "cannot …".
    """
    results = running.hosts.run_each(dict.fromkeys(nodes, script), _STEP_TIMEOUT_S, stdin)
    failures = [
        f"{node}: cannot {action}: {' '.join(result.reason.splitlines()[-3:])}"
        for node, result in results.items()
        if result.code != 0
    ]
    if failures:
        raise B2ctError("; ".join(failures))
    return {node: result.text for node, result in results.items()}


def script_step(running: RunningSite, nodes: Collection[str], title: str, script: str) -> Step:
    """Return a plan step, named ``title``, that runs a shell script on the given nodes."""

    def run_script() -> None:
        run_on_nodes(running, nodes, title[0].lower() + title[1:], script)

    return Step(title, run_script)


def query_nodes(
    running: RunningSite, nodes: Collection[str], script: str, work: Work
) -> dict[str, str]:
    """Run a script on nodes, and return the output of each node on which it succeeded.

    A failure is added to ``work.obstacles``, which keeps that plan from starting. A failure without
    any message is blamed on an incomplete deployment.
    """
    results = running.hosts.run_each(dict.fromkeys(nodes, script))
    for node, result in results.items():
        if result.code != 0:
            lines = result.reason.splitlines() or ["the stages of b2ct deploy have not all run"]
            work.obstacles.append(
                f"{node}{' does not answer' if result.error else ''}: {lines[-1]}"
            )
    return {node: result.text for node, result in results.items() if result.code == 0}


@dataclass(frozen=True)
class _SharedKey:
    """A key that nodes share, which the script key.sh of ``role`` changes.

    ``service`` names the key's user in messages. The key has ``digits`` hexadecimal digits.
    """

    running: RunningSite
    nodes: Sequence[str]
    role: str
    service: str
    digits: int

    @property
    def file(self) -> str:
        """The file on each node that holds the new key during the rotation."""
        return f"{_NEXT_KEY_FOLDER}/{self.role}"

    def script(self, *arguments: str) -> str:
        """Return the shell command that runs the role's key.sh with the new key's file."""
        return role_script_command(self.role, "key.sh", *arguments, self.file)

    def step(self, title: str, action: str, nodes: Sequence[str] = ()) -> Step:
        """Return the step that runs a key.sh action on the given nodes, by default on all."""
        return script_step(self.running, nodes or self.nodes, title, self.script(action))

    def probe(self, work: Work) -> tuple[bool, dict[str, str]]:
        """Check the nodes before a key rotation; return (is_resumed, output by node).

        ``is_resumed`` says that a node still has the new key's file from an interrupted rotation.
        The output is that of the role's ``key.sh check``. A failed check becomes an obstacle of
        ``work``.
        """
        check_script = f"{self.script('check')} && {{ [ ! -e {self.file} ] || echo begun; }}"
        results = query_nodes(self.running, self.nodes, check_script, work)
        is_resumed = any(output.endswith("begun") for output in results.values())
        if is_resumed:
            work.notes.append(f"{self.service}: {RESUMED_NOTE}")
        states = {node: output.removesuffix("begun").strip() for node, output in results.items()}
        return is_resumed, states

    def nodes_where(self, condition: str) -> list[str]:
        """Return the nodes on which a shell command succeeds."""
        script = f"if {condition}; then echo yes; fi"
        outputs = run_on_nodes(self.running, self.nodes, "look for a new key", script)
        return [node for node, output in outputs.items() if output]

    def finish_write(self, order: Sequence[str]) -> list[str]:
        """Install the new key of an interrupted rotation, one node at a time in ``order``.

        Return a list with one note for the user.
        """
        self.distribute()
        for node in order:
            run_on_nodes(
                self.running, [node], f"write the new key of {self.service}", self.script("write")
            )
        return [f"{short_list(self.nodes)}: the new key of {self.service} is written"]

    def wrap_steps(self, *steps: Step) -> list[Step]:
        """Return a key rotation's ``steps`` with the common first and last step added.

        The first puts a file with the new key on every node, and the last removes that file.
        """
        end_title = f"End the change for {self.service}"
        return [
            Step(f"Give {short_list(self.nodes)} a new key for {self.service}", self.distribute),
            *steps,
            script_step(self.running, self.nodes, end_title, f"rm -f {self.file}"),
        ]

    def distribute(self) -> None:
        """Generate a new key, and store it in a file on every node, without activating it.

        If an interrupted rotation has left such a file on any node, its key is reused.
        """
        run = partial(run_on_nodes, self.running, self.nodes)
        file = self.file
        pending_keys = run("read the new key", f"cat {file} 2>/dev/null || true").values()
        key = next(filter(None, pending_keys), "") or secrets.token_hex(self.digits // 2)
        write_command = (
            f'printf %s "$key" >{file}.part && sync {file}.part && mv {file}.part {file}'
        )
        run(
            "keep the new key",
            f"mkdir -p {_NEXT_KEY_FOLDER} && umask 077 && read -r key && {write_command}",
            key,
        )


def cluster_problems(running: RunningSite, members: Sequence[str], queried_node: str) -> list[str]:
    """Return problems unless exactly ``members`` are online in a Pacemaker cluster.

    The cluster's state is read on ``queried_node``. Missing and extra members are both reported.
    """
    result = running.hosts.run(queried_node, CRM_MON)
    if result.code != 0:
        return [f"Pacemaker does not answer on {queried_node}"]
    state = parse_crm_mon(result.text)
    extra_members = [name for name in state.online if name not in members]
    return [*state.missing({}, members), *(f"{name} is a further member" for name in extra_members)]


def _plan_corosync_key(running: RunningSite, nodes: Sequence[str], work: Work) -> bool:
    """Add the steps that rotate Corosync's key to ``work``; return whether this resumes one.

    The members must have the same corosync.conf (``configs`` are its checksums). They must also all
    be online, except when resuming, because the interrupted rotation may itself have split them.
    """
    key = _SharedKey(running, nodes, "cluster", "Corosync", 256)
    find_problems = partial(cluster_problems, running, nodes, nodes[0])

    def reload() -> list[str]:
        """Reload Corosync on each member; return the problems left after it has settled."""
        # One reload is enough, unless a member has started with the new key and lost contact.
        for node in nodes:
            running.run(node, "reload Corosync", key.script("reload"))
        return wait_until_ok(find_problems, _SETTLE_TIMEOUT_S)

    write_step = key.step("Write it to Corosync's file", "write")
    work.steps += key.wrap_steps(write_step, Step("Let all members change to it together", reload))
    is_resumed, configs = key.probe(work)
    if len(set(configs.values())) > 1:
        work.obstacles.append("corosync.conf differs between the members; deploy the site")
    if not is_resumed and work.good:
        work.obstacles += find_problems()
    return is_resumed


def _plan_heartbeat_key(running: RunningSite, nodes: Sequence[str], work: Work) -> bool:
    """Add the steps that rotate Heartbeat's key to ``work``; return whether this resumes one.

    Heartbeat cannot use two keys at once, so the HA pair's standby is stopped while the key
    changes. A node on which Heartbeat is already stopped counts as the standby.
    """
    key = _SharedKey(running, nodes, "pair_heartbeat", "Heartbeat", 40)
    is_resumed, states = key.probe(work)
    stopped = [node for node, state in states.items() if state == "stopped"]
    active = pair.query_pair_status(running.seen_as(PairNodes)).active
    inactive = nodes[0] if active and active.name == nodes[1] else nodes[1]
    standby = stopped[0] if stopped else inactive
    (primary,) = (node for node in nodes if node != standby)
    work.steps += key.wrap_steps(
        key.step(f"Stop Heartbeat on the standby, {standby}", "stop", [standby]),
        key.step(f"Change the key on {primary}", "write", [primary]),
        key.step(f"Change the key on {standby}", "write", [standby]),
        key.step("Start Heartbeat where it is stopped", "start"),
    )
    work.notes.append(f"while Heartbeat is stopped, {standby} cannot take over")
    return is_resumed


def rotation_job(running: RunningSite, key_kind: str, names: Sequence[str] = ()) -> Job:
    """Return the record that tracks a key rotation, so that an interrupted one can resume.

    ``key_kind`` is the argument of ``b2ct rotate``, such as ``cluster``. ``names`` are the affected
    nodes, which are added to the recorded arguments unless they are all nodes.
    """
    is_all = {*names} == {*running.site.nodes}
    return running.job(
        "rotate", key_kind, [key_kind, *(() if is_all else running.ordered_nodes(names))]
    )


def check_step(running: RunningSite, job: Job, nodes: Sequence[str], title: str = "") -> Step:
    """Return the last step of a key rotation, which runs b2ct's checks on ``nodes``.

    ``job.subject`` is the kind of key. It selects the areas of checks that the rotation may have
    broken.
    """
    title = title or f"Check {short_list(nodes)}"
    return final_check(running, job, title, nodes, needs=_CHECK_AREAS_BY_KEY[job.subject])


def _with_final_check(
    running: RunningSite, key_kind: str, nodes: Sequence[str], work: Work
) -> Work:
    work.steps.append(check_step(running, rotation_job(running, key_kind), nodes))
    return work


def _require_nodes(nodes: Sequence[str], feature: str) -> Sequence[str]:
    """Return ``nodes``; if there are none, raise an error that the site lacks ``feature``."""
    if not nodes:
        raise B2ctError(f"the site has no {feature}", "see: b2ct rotate --help")
    return nodes


def plan_cluster_key(running: RunningSite) -> Work:
    """Plan the rotation of the Corosync key of the hypervisors' cluster."""
    site = running.site
    work = Work(remedy=REMEDY)
    nodes = _require_nodes(site.cluster_nodes if site.cluster else (), "section cluster")
    _plan_corosync_key(running, nodes, work)
    return _with_final_check(running, "cluster", nodes, work)


def plan_pair_keys(running: RunningSite) -> Work:
    """Plan the rotation of the HA pair's Corosync or Heartbeat key, and its DRBD secret.

    The HA pair must be healthy, unless an interrupted rotation is being resumed. Unmet conditions
    are returned as the plan's ``obstacles``.
    """
    nodes = _require_nodes(running.site.ha_nodes, "failover pair")
    work = Work()
    pair_nodes = running.seen_as(PairNodes)
    if pair_nodes.pair.engine is HaEngine.PACEMAKER:
        is_resumed = _plan_corosync_key(running, nodes, work)
    else:
        is_resumed = _plan_heartbeat_key(running, nodes, work)
    drbd = _SharedKey(running, nodes, "drbd", "DRBD", 40)
    is_drbd_resumed, _ = drbd.probe(work)
    is_resumed |= is_drbd_resumed
    work.steps += drbd.wrap_steps(drbd.step("Give it to the volumes", "write"))
    await_healthy = partial(
        wait_until_ok, lambda: list(pair.query_pair_status(pair_nodes).problems), _SETTLE_TIMEOUT_S
    )
    work.steps.append(Step("Wait until the HA pair is healthy", await_healthy))
    # Only finishing an interrupted rotation repairs what it broke, so skip the health check then.
    if not is_resumed and work.good:
        work.obstacles += pair.query_pair_status(pair_nodes).problems
    work.obstacles = list(dict.fromkeys(work.obstacles))
    return _with_final_check(running, "pair", nodes, work)


def finish_interrupted_keys(running: RunningSite, present: Collection[str]) -> list[str]:
    """Install the new cluster keys on all ``present`` nodes after an interrupted rotation.

    This is done only where the rotation left members with two different keys, so that one might
    fail to join, or be fenced. The files with the new key stay, so that `b2ct rotate` can end the
    rotation. Return notes on what was written.
    """
    site = running.site
    notes = []
    if site.cluster and running.job("rotate", "cluster").is_started:
        members = [name for name in site.cluster_nodes if name in present]
        notes += _finish_corosync(running, members)
    if site.ha and running.job("rotate", "pair").is_started:
        nodes = [name for name in site.ha_nodes if name in present]
        if site.ha.engine is HaEngine.PACEMAKER:
            notes += _finish_corosync(running, nodes)
        else:
            notes += _finish_heartbeat(running, nodes)
        drbd = _SharedKey(running, nodes, "drbd", "DRBD", 40)
        if len(nodes) == len(site.ha_nodes) and drbd.nodes_where(f"test -e {drbd.file}"):
            notes += drbd.finish_write(nodes)
    return notes


def _finish_corosync(running: RunningSite, nodes: Sequence[str]) -> list[str]:
    """Complete an interrupted rotation of Corosync's key, and return notes for the user.

    If any node already uses the new key, all nodes get it and reload. Otherwise nothing is done.
    """
    key = _SharedKey(running, nodes, "cluster", "Corosync", 256)
    if not key.nodes_where(f"cmp -s {key.file} {_COROSYNC_KEY}"):
        return []
    notes = key.finish_write(nodes)
    # Needed for members that already run, after a restart without a shutdown.
    for node in nodes:
        running.run(node, "reload Corosync", key.script("reload"))
    return notes


def _finish_heartbeat(running: RunningSite, nodes: Sequence[str]) -> list[str]:
    """Complete an interrupted rotation of Heartbeat's key, and return notes for the user.

    During a rotation, the standby's key file is renamed to ``authkeys.held``, so that it cannot
    start with a different key. Only then can the keys differ, and the new key is written on both
    nodes, which must both be present.
    """
    key = _SharedKey(running, nodes, "pair_heartbeat", "Heartbeat", 40)
    if not (held_nodes := key.nodes_where(f"test -e {_HELD_HEARTBEAT_KEY}")):
        return []
    if len(nodes) < len(running.site.ha_nodes):
        raise B2ctError(
            f"{held_nodes[0]} has no key for Heartbeat, because a rotation was interrupted",
            "the new key needs both nodes of the HA pair; start without --is-off",
        )
    # The node whose key file is held back comes last.
    return key.finish_write(sorted(nodes, key=lambda node: node in held_nodes))


def abandon_rotation(running: RunningSite, job: Job) -> Work:
    """Plan to abandon an unfinished key rotation; ``job.subject`` is the kind of key.

    ssh keys are left as they are. For a shared key, the file with the new key is removed, but only
    if the site no longer has that service. Otherwise the plan has an obstacle, because some nodes
    may already use the new key.
    """
    site = running.site
    if job.subject in {"oneadmin", "host-keys"}:
        rerun_command = f"{running.command('rotate')} {job.subject}"
        return Work(notes=[f"the old keys may still be accepted, until you run: {rerun_command}"])
    service_exists, roles = {
        "cluster": (site.cluster, ["cluster"]),
        "pair": (site.ha, ["pair_heartbeat", "drbd"]),
        "batch": (batch_node(site), ["batch"]),
    }.get(job.subject, (True, []))
    if service_exists:
        return Work(obstacles=["some nodes may use the new key already"])
    # An HA pair with Pacemaker has its own Corosync key, so leave its nodes alone.
    nodes = [name for name in running.record.answering if name not in site.ha_nodes]
    remove_command = "rm -f " + " ".join(f"{_NEXT_KEY_FOLDER}/{role}" for role in roles)
    return Work([script_step(running, nodes, "Remove the new key", remove_command)])


def plan_batch_key(running: RunningSite) -> Work:
    """Plan the rotation of the batch queue's munge key."""
    node = batch_node(running.site)
    work = Work()
    nodes = _require_nodes([node] if node else [], "batch queue")
    key = _SharedKey(running, nodes, "batch", "munge", 256)
    key.probe(work)
    work.steps += key.wrap_steps(key.step("Give it to munge and to new workers", "write"))
    return _with_final_check(running, "batch", nodes, work)

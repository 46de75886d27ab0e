"""Whether a site is well, on one screen. All nodes and oned are asked at the same time."""

from __future__ import annotations

import shlex
import ssl
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from b2ct.check.report import short_list
from b2ct.clusters import pair, san
from b2ct.clusters.cluster import ClusterMembers
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.deploy.unfinished import in_finishing_order
from b2ct.derived.vpn import site_vpn_nodes, workers_vpn_node
from b2ct.errors import B2ctError
from b2ct.maintain import node_health, user_access
from b2ct.maintain.site import RunningSite, step_of
from b2ct.maintain.switching.power import HELD
from b2ct.maintain.switching.power_vms import is_closed, is_shut_down, noted
from b2ct.model import Role, Site
from b2ct.model.opennebula.lines import line_name
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.services.backup import BACKUP_NOTE, overdue
from b2ct.node import rounds
from b2ct.opennebula.release import ASK_RELEASE, read_release, untested
from b2ct.opennebula.vms.guests import unmanaged
from b2ct.opennebula.vms.state import Host, State, count_machines, read_hosts
from b2ct.opennebula.workers.bursting import Abroad, read_abroad
from b2ct.opennebula.workers.software import read_logs
from b2ct.remote import clocks
from b2ct.remote.hosts import CommandResult, in_sections, sections
from b2ct.remote.liveness import no_answer
from b2ct.text.console import human_count, human_size, table
from b2ct.verify.disk_usage import read_usage

_DAY_S: Final = 86400
_CACHE_LOG_S: Final = 3600
#: More than there are parts of the status, so that none waits for another.
_AT_ONCE: Final = 16
_ASIDE: Final = ("drained", "disabled", "offline", "new")
_STOPPING: Final = ("shutdown", "startup", "update")
_QUESTIONS: Final = {
    "system": '. /etc/os-release; echo "$ID $VERSION_ID"',
    "opennebula": ASK_RELEASE,
    "raid": "grep -lsvx 0 /sys/block/md*/md/degraded | cut -d/ -f4",
    "certificates": f"cd {TLS_FOLDER} && for file in ca.pem */cert.pem; do test -e $file &&"
    " echo ${file%/*} $(openssl x509 -noout -enddate -in $file); done",
    "backup": f"stat --format=%Y {BACKUP_NOTE}",
    "backup note": f"cat {BACKUP_NOTE} 2>/dev/null",
    "held": HELD,
    "security": "PATH=$PATH:/usr/local/sbin b2ct-held-packages security 2>/dev/null",
}


@dataclass(frozen=True)
class NodeState:
    """A node. ``certificates`` are their ends, ``backup`` is the time of the last one it knows.

    ``security_updates`` are those of held packages, which no nightly update installs.
    """

    error: str = ""
    system: str = ""
    opennebula: str = ""
    updates: int | None = None
    restart: bool = False
    failed_units: tuple[str, ...] = ()
    disks: dict[str, int] = field(default_factory=dict)
    degraded: tuple[str, ...] = ()
    certificates: dict[str, int] = field(default_factory=dict)
    backup: int | None = None
    security_updates: tuple[str, ...] = ()


@dataclass(frozen=True)
class HostState:
    """A host of OpenNebula; the free room is in processors and bytes."""

    state: str
    machines: int
    free_cpu: float
    free_memory: int


@dataclass(frozen=True)
class CacheState:
    """The last hour of a cache. ``refused`` counts the refusals of the first few servers."""

    requests: int
    hits: int
    refusals: int
    refused: dict[str, int]

    def __str__(self) -> str:
        if not self.requests:
            return "no requests in the last hour"
        return (
            f"{round(100 * self.hits / self.requests)} % hits and"
            f" {human_count(self.refusals, 'refusal')} in the last hour,"
            f" of {human_count(self.requests, 'request')}"
        )


@dataclass
class Status:
    """A site. ``problems`` need an admin now, ``notes`` soon; ``storage`` is used percent.

    ``unknown`` names the facts that are empty because nobody could tell them.
    """

    site: str
    nodes: dict[str, NodeState]
    hosts: dict[str, HostState] = field(default_factory=dict)
    machines: dict[str, int] = field(default_factory=dict)
    storage: dict[str, int] = field(default_factory=dict)
    caches: dict[str, CacheState] = field(default_factory=dict)
    active: str | None = None
    certificate_days: int | None = None
    backup_hours: int | None = None
    unfinished: list[dict[str, str]] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    abroad: dict[str, Abroad] = field(default_factory=dict)
    tunnels: dict[str, bool] = field(default_factory=dict)

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {"good": not self.problems, **asdict(self)}

    def as_text(self) -> str:
        """Return it for people."""
        head = ["node", "system", "opennebula", "updates", "host", "VMs", "free"]
        facts = self._facts()
        lines = [table(head, [self._row(name, one) for name, one in self.nodes.items()]), ""]
        lines += [f"  {what + ':':<14} {text}" for what, text in facts.items() if text]
        lines += ["", *(f"note: {note}" for note in self.notes)]
        lines += [f"problem: {problem}" for problem in self.problems]
        verdict = (
            f"has {human_count(len(self.problems), 'problem')}" if self.problems else "is healthy"
        )
        return "\n".join([*lines, f"{self.site} {verdict}.\n"])

    def _facts(self) -> dict[str, str]:
        """Return the site-wide lines by label; a line with an empty text is not shown."""
        facts = {
            "VMs": ", ".join(f"{count} {state}" for state, count in self.machines.items()),
            "storage": ", ".join(f"{name} {used} %" for name, used in self.storage.items()),
            **{f"cache {name}": str(cache) for name, cache in self.caches.items()},
            **{f"cloud {name}": str(cloud) for name, cloud in self.abroad.items()},
            "tunnels": ", ".join(
                f"{name} is {'up' if is_up else 'down'}" for name, is_up in self.tunnels.items()
            ),
            "HA pair": f"active on {self.active}" if self.active else "",
            "certificates": "",
            "last backup": "",
        }
        if self.certificate_days is not None:
            facts["certificates"] = f"the first ends in {human_count(self.certificate_days, 'day')}"
        if self.backup_hours is not None:
            facts["last backup"] = f"{human_count(self.backup_hours, 'hour')} ago"
        for fact in self.unknown:
            label = "VMs" if fact == "machines" else fact
            facts[label] = "unknown"
        return facts

    def _row(self, name: str, node: NodeState) -> list[str]:
        if node.updates is None:
            updates = "?"
        else:
            updates = f"{node.updates}, restart" if node.restart else str(node.updates)
        row = [name, "NO ANSWER" if node.error else node.system, node.opennebula, updates]
        if not (host := self.hosts.get(name)):
            return [*row, "", "", ""]
        free = f"{host.free_cpu:g} CPU, {human_size(max(host.free_memory, 0))}"
        return [*row, host.state, str(host.machines), free]


def status(running: RunningSite) -> Status:
    """Ask the site; nothing is changed."""
    site = running.site
    questions = _QUESTIONS | {
        "updates": f"{step_of('base', 'updates.sh', 'list')} || echo '?'",
        "restart": step_of("base", "updates.sh", "restart-needed"),
    }
    report = Status(site.site.name, {})
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        unfinished = pool.submit(_unfinished, running, report)
        wrong_clocks = pool.submit(clocks.wrong_clocks, running.hosts, site.nodes)
        asked = (_cloud, _pair, _san, _caches, _abroad, _tunnels)
        parts = [pool.submit(ask, running, report) for ask in asked]
        scripts = {
            name: in_sections(questions | node_health.questions(site, running.targets[name]))
            for name in site.nodes
        }
        answers = running.hosts.run_each(scripts)
    report.nodes = {name: _node(answer) for name, answer in answers.items()}
    report.problems = unfinished.result()
    if held := [name for name, one in answers.items() if sections(one.text).get("held")]:
        report.problems += _stopped(running, f"services are held on {short_list(held)}")
    _add_root_causes(running, report, answers, wrong_clocks.result())
    report.problems += [line for name in site.nodes for line in _judge(running, name, report)]
    report.problems += [line for part in parts for line in part.result()]
    releases = {node.opennebula for node in report.nodes.values() if node.opennebula}
    report.notes += filter(None, map(untested, sorted(releases)))
    _add_dates(site, report, answers)
    if silent := next((name for name, answer in answers.items() if answer.error), ""):
        report.notes.append(f"for {silent}, {no_answer(running.hosts, silent, '').hint}")
    if behind := [name for name, one in report.nodes.items() if one.updates or one.restart]:
        count = human_count(len(behind), "node")
        report.notes.append(f"updates or a restart are due on {count}: {running.command('update')}")
    report.notes += [
        f"{name} has security updates that only b2ct update installs:"
        f" {short_list(node.security_updates)}"
        for name, node in report.nodes.items()
        if node.security_updates
    ]
    return report


def _node(answer: CommandResult) -> NodeState:
    if answer.code != 0:
        return NodeState(error=answer.reason)
    said = sections(answer.text)
    expiry_times = {}
    for line in said["certificates"].splitlines():
        name, *not_after = line.split(" notAfter=")
        # An unreadable certificate counts as expired.
        expiry_times[name] = ssl.cert_time_to_seconds(*not_after) if not_after else 0
    return NodeState(
        system=said["system"],
        opennebula=read_release(said["opennebula"]),
        updates=None if "?" in said["updates"] else len(said["updates"].split()),
        restart=bool(said["restart"]),
        failed_units=tuple(said["failed"].split()),
        disks=read_usage(said["disks"]),
        degraded=tuple(said["raid"].split()),
        certificates=expiry_times,
        backup=int(said["backup"]) if said["backup"] else None,
        security_updates=tuple(said["security"].split()),
    )


def _add_root_causes(
    running: RunningSite,
    report: Status,
    answers: dict[str, CommandResult],
    wrong_clocks: dict[str, str],
) -> None:
    """Add the problems from which others follow."""
    site = running.site
    if clocks.WORKSTATION in wrong_clocks:
        report.notes.append(f"{clocks.WORKSTATION}: {wrong_clocks[clocks.WORKSTATION]}")
    for name, answer in answers.items():
        if answer.code != 0:
            report.problems.append(f"{name} does not answer: {answer.reason}")
            continue
        target = running.targets[name]
        clock = wrong_clocks.get(name, "")
        for finding in node_health.findings(site, target, sections(answer.text), clock):
            if finding.is_harmless:
                report.notes.append(f"{name}: {finding.text}")
            elif reason := site.verify.reason_to_accept(finding.check, name):
                report.notes.append(f"{name}: {finding.text} (site.yml accepts it: {reason})")
            else:
                report.problems.append(f"{name}: {finding.text}")


def _judge(running: RunningSite, name: str, report: Status) -> Iterator[str]:
    site = running.site
    line = running.site.opennebula.version
    node = report.nodes[name]
    release = site.resolved[name].release
    if node.error:
        return
    os_version = node.system.rpartition(" ")[2]
    if os_version.partition(".")[0] != str(release.major):
        yield f"{name} runs {node.system}, and site.yml has {release.title}"
    if node.opennebula and line_name(node.opennebula) != line:
        said = f"{name} has OpenNebula {node.opennebula}, and site.yml has {line}"
        # A restore leaves such a hypervisor alone, and cannot go on with another line in site.yml.
        if running.job("restore").is_begun and name not in site.with_role(Role.CONTROL):
            report.notes.append(f"{said}; finish the restore first")
        else:
            yield said
    yield from (f"{name}: the RAID {array} lacks a disk" for array in node.degraded)
    for certificate, end in node.certificates.items():
        if (days := int(end - time.time()) // _DAY_S) < site.monitoring.certificate_days:
            when = f"ends in {human_count(days, 'day')}" if days >= 0 else "is not valid any more"
            yield f"{name}: the certificate {certificate} {when}"


def _add_dates(site: Site, report: Status, answers: dict[str, CommandResult]) -> None:
    nodes = report.nodes.values()
    now = time.time()
    if ends := [end for node in nodes for end in node.certificates.values()]:
        report.certificate_days = max(int(min(ends) - now) // _DAY_S, 0)
    last = max((node.backup for node in nodes if node.backup), default=None)
    report.backup_hours = None if last is None else max(int(now - last) // 3600, 0)
    newest = max(report.nodes, key=lambda name: report.nodes[name].backup or 0)
    note = sections(answers[newest].text).get("backup note", "")
    control = [report.nodes[name] for name in site.with_role(Role.CONTROL)]
    if site.backup and last is None and any(node.error for node in control):
        report.unknown.append("last backup")
    elif control and (why := overdue(site.backup, report.backup_hours, note)):
        messages = report.problems if site.backup else report.notes
        messages.append(why)


def _unfinished(running: RunningSite, report: Status) -> list[str]:
    entries = in_finishing_order(list(running.record.entries.values()))
    folder = running.loaded.path.parent
    report.unfinished = [one.as_json(folder) for one in entries]
    return [f"{one}; run: {one.ending(folder)}" for one in entries]


def _stopped(running: RunningSite, what: str) -> list[str]:
    """Name what b2ct has stopped and no unfinished work will start, as after a give-up."""
    if any(command in _STOPPING for command, _ in running.record.entries):
        return []
    return [f"{what}; run: {running.command('startup')}"]


def _closed(running: RunningSite, hosts: Iterable[Host], *, closed: bool) -> list[str]:
    """A restored database may be one that was saved during a shutdown."""
    if any(is_shut_down(host) or (closed and noted(host).action) for host in hosts):
        return _stopped(running, "a shutdown has left hosts or the zone disabled")
    if closed and not running.job("upgrade").is_begun:
        return ["OpenNebula's zone is disabled; enable it: onezone enable 0"]
    return []


def _unusable(running: RunningSite, name: str, state: str) -> str:
    line = f"OpenNebula cannot use the host {name} ({state})"
    if name not in running.site.nodes:
        remove = f"b2ct node remove {shlex.join([str(running.loaded.path.parent), name])}"
        return f"{line}, which site.yml lacks; to forget it, run: {remove}"
    return f"{line}; run: {running.command('deploy')}" if state == "missing" else line


def _cloud(running: RunningSite, report: Status) -> list[str]:
    site = running.site
    if not site.with_role(Role.CONTROL):
        return []
    try:
        with running.oned() as oned:
            hosts = read_hosts(oned).values()
            datastores = oned.info("one.datastorepool.info")
            counts = count_machines(oned)
            closed = is_closed(oned)
            front_end = oned.name
            lost, foreign, unasked = unmanaged(running.hosts, lambda: read_hosts(oned).values())
    except B2ctError as error:
        report.unknown += ["machines", "storage"]
        return [f"OpenNebula does not answer: {error.message}"]
    report.hosts = {host.name: _host(host) for host in hosts}
    report.machines = dict(counts.most_common())
    for one in datastores:
        if total := int(one.findtext("TOTAL_MB") or 0):
            free = int(one.findtext("FREE_MB") or 0)
            report.storage[one.findtext("NAME", "")] = round(100 - 100 * free / total)
    states = dict.fromkeys(site.with_role(Role.HYPERVISOR), "missing")
    states |= {name: host.state for name, host in report.hosts.items()}
    bad = {name: state for name, state in states.items() if state in {"missing", "error"}}
    report.notes += [f"{name} is {state}" for name, state in states.items() if state in _ASIDE]
    report.notes += foreign
    return [
        *user_access.unusable_services(running, front_end),
        *lost,
        *unasked,
        *_closed(running, hosts, closed=closed),
        *(_unusable(running, name, state) for name, state in bad.items()),
        *(
            f"{human_count(counts[state], 'VM')} in the state {state}; see: onevm list"
            for state in (State.FAILED, State.UNKNOWN)
            if counts[state]
        ),
        *(
            f"the datastore {name} is {used} % full"
            for name, used in report.storage.items()
            if used > site.monitoring.disk_percent
        ),
    ]


def _host(host: Host) -> HostState:
    return HostState(
        state="drained" if host.drained else host.state,
        machines=len(host.machines),
        free_cpu=(host.share("MAX_CPU") - host.share("CPU_USAGE")) / 100,
        free_memory=(host.share("MAX_MEM") - host.share("MEM_USAGE")) * 1024,
    )


def _pair(running: RunningSite, report: Status) -> list[str]:
    if running.site.ha is None:
        return []
    state = pair.query_pair_status(running.seen_as(PairNodes))
    report.active = state.active.name if state.active else None
    return [f"failover pair: {problem}" for problem in state.problems]


def _san(running: RunningSite, _report: Status) -> list[str]:
    if running.site.san is None:
        return []
    return [
        f"SAN: {problem}"
        for problem in san.query_san_status(running.seen_as(ClusterMembers)).problems
    ]


def _caches(running: RunningSite, report: Status) -> list[str]:
    """Refusals are notes: any user of the cloud can cause one."""
    for name, log in read_logs(running.hosts, _CACHE_LOG_S).items():
        if "error" in log:
            report.unknown.append(f"cache {name}")
            continue
        one = CacheState(log["requests"], log["hits"], log["refusals"], log["refused"])
        report.caches[name] = one
        if one.refused:
            servers = ", ".join(f"{host} ({count})" for host, count in one.refused.items())
            report.notes.append(
                f"the cache {name} has refused {servers}; add what your users need to"
                " squid.destinations"
            )
    return []


def _problems_of(running: RunningSite, nodes: Iterable[str], program: str) -> list[str]:
    """Return those of a program's last round, on the one of some nodes that runs it."""
    question = f"date +%s; cat {rounds.STATE.format(program)}"
    answers = running.hosts.run_each(dict.fromkeys(nodes, question)).values()
    output = next((result.text for result in answers if result.code == 0), "0")
    now, _, state = output.partition("\n")
    return [f"b2ct-{program}: {one}" for one in rounds.problems_of(program, state, float(now))]


def _abroad(running: RunningSite, report: Status) -> list[str]:
    if (node := workers_vpn_node(running.site)) is None:
        return []
    try:
        report.abroad = read_abroad(running.hosts)
    except B2ctError as error:
        report.unknown += [f"cloud {name}" for name in running.site.clouds]
        return [error.message]
    return _problems_of(running, [node], "overflow")


def _tunnels(running: RunningSite, report: Status) -> list[str]:
    site = running.site
    if site.vpn is None or not site_vpn_nodes(site):
        return []
    problems = _problems_of(running, site_vpn_nodes(site), "vpn")
    down_sites = []
    for name in site.vpn.sites:
        if any(f" to {name} is down" in problem for problem in problems):
            down_sites.append(name)
    if len(down_sites) < len(problems):
        # Some problem is not that of a single tunnel.
        report.unknown.append("tunnels")
    else:
        report.tunnels = {name: name not in down_sites for name in site.vpn.sites}
    return problems

"""Summarize a site's health on one screen. All nodes and oned are queried in parallel."""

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
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.maintain.switching.power import HELD_QUERY
from b2ct.maintain.switching.power_vms import is_shut_down, is_zone_disabled, shutdown_note
from b2ct.model import Role, Site
from b2ct.model.opennebula.lines import line_name
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.services.backup import BACKUP_NOTE, backup_problem
from b2ct.opennebula.release import RELEASE_COMMAND, read_release, untested_release_note
from b2ct.opennebula.vms.guests import unmanaged_guests
from b2ct.opennebula.vms.state import Host, VmState, count_vms, read_hosts
from b2ct.opennebula.workers.bursting import RemoteCloudUsage, read_remote_usage
from b2ct.opennebula.workers.software import read_logs
from b2ct.remote import clocks
from b2ct.remote.hosts import ANSWER_S, CommandResult, in_sections, parse_sections
from b2ct.remote.liveness import unreachable_error
from b2ct.shared.node import rounds
from b2ct.text.console import human_count, human_size, table
from b2ct.verify.disk_usage import read_usage

_DAY_S: Final = 86400
_CACHE_LOG_S: Final = 3600
#: More threads than there are status queries, so that none waits for another.
_MAX_THREADS: Final = 16
_OUT_OF_SERVICE_STATES: Final = ("drained", "disabled", "offline", "new")
_STOPPING_COMMANDS: Final = ("shutdown", "startup", "update")
_NODE_QUERIES: Final = {
    "system": '. /etc/os-release; echo "$ID $VERSION_ID"',
    "opennebula": RELEASE_COMMAND,
    "raid": "grep -lsvx 0 /sys/block/md*/md/degraded | cut -d/ -f4",
    "certificates": f"cd {TLS_FOLDER} && for file in ca.pem */cert.pem; do test -e $file &&"
    " echo ${file%/*} $(openssl x509 -noout -enddate -in $file); done",
    "backup": f"stat --format=%Y {BACKUP_NOTE}",
    "backup note": f"cat {BACKUP_NOTE} 2>/dev/null",
    "held": HELD_QUERY,
    "security": "PATH=$PATH:/usr/local/sbin b2ct-held-packages security 2>/dev/null",
}


@dataclass(frozen=True)
class NodeState:
    """The state of a node.

    ``error`` is set if the node did not answer. ``updates`` counts the pending package updates,
    ``disks`` has the used percentage by mount point, and ``degraded`` names RAID arrays.
    ``certificates`` holds expiry times, and ``backup`` the time of the last backup that the node
    knows of. ``security_updates`` are updates of held packages, which no nightly update installs.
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
    """An OpenNebula host; its free capacity is in CPUs and bytes."""

    state: str
    machines: int
    free_cpu: float
    free_memory: int


@dataclass(frozen=True)
class CacheState:
    """The requests that a Squid cache has handled in the last hour.

    ``refusals`` is the total of denied requests. ``refused`` counts them by destination server, for
    the first few servers.
    """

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
    """The health of a site.

    ``problems`` need an admin now, ``notes`` soon. ``machines`` counts the VMs by state, and
    ``storage`` holds the used percentage of each datastore. ``active`` is the HA pair's active
    node. ``abroad`` is the usage of remote clouds, and ``tunnels`` says which site-to-site VPNs are
    up. ``unknown`` names the items that are empty because they could not be queried.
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
    abroad: dict[str, RemoteCloudUsage] = field(default_factory=dict)
    tunnels: dict[str, bool] = field(default_factory=dict)

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON data."""
        return {"good": not self.problems, **asdict(self)}

    def as_text(self) -> str:
        """Return the status as text: a table of nodes, a summary, notes and problems."""
        header = ["node", "system", "opennebula", "updates", "host", "VMs", "free"]
        summary = self._summary_lines()
        lines = [
            table(header, [self._node_row(name, node) for name, node in self.nodes.items()]),
            "",
        ]
        lines += [f"  {label + ':':<14} {text}" for label, text in summary.items() if text]
        lines += ["", *(f"note: {note}" for note in self.notes)]
        lines += [f"problem: {problem}" for problem in self.problems]
        verdict = (
            f"has {human_count(len(self.problems), 'problem')}" if self.problems else "is healthy"
        )
        return "\n".join([*lines, f"{self.site} {verdict}.\n"])

    def _summary_lines(self) -> dict[str, str]:
        """Return the site-wide lines by label; a line with an empty text is not shown."""
        texts_by_label = {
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
            texts_by_label["certificates"] = (
                f"the first ends in {human_count(self.certificate_days, 'day')}"
            )
        if self.backup_hours is not None:
            texts_by_label["last backup"] = f"{human_count(self.backup_hours, 'hour')} ago"
        for item in self.unknown:
            label = "VMs" if item == "machines" else item
            texts_by_label[label] = "unknown"
        return texts_by_label

    def _node_row(self, name: str, node: NodeState) -> list[str]:
        """Return the cells of a node's row in the table."""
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
    """Query the site, without changing anything, and return its status."""
    site = running.site
    queries = _NODE_QUERIES | {
        "updates": f"{role_script_command('base', 'updates.sh', 'list')} || echo '?'",
        "restart": role_script_command("base", "updates.sh", "restart-needed"),
    }
    report = Status(site.site.name, {})
    with ThreadPoolExecutor(_MAX_THREADS) as pool:
        unfinished = pool.submit(_collect_unfinished, running, report)
        wrong_clocks = pool.submit(clocks.wrong_clocks, running.hosts, site.nodes)
        collectors = (
            _collect_opennebula,
            _collect_ha_pair,
            _collect_san,
            _collect_caches,
            _collect_bursting,
            _collect_vpn,
        )
        futures = [pool.submit(collect, running, report) for collect in collectors]
        scripts = {
            name: in_sections(queries | node_health.health_commands(site, running.targets[name]))
            for name in site.nodes
        }
        timeout_factor = max(target.timeout_factor for target in running.targets.values())
        results = running.hosts.run_each(scripts, ANSWER_S * timeout_factor)
    report.nodes = {name: _parse_node_state(result) for name, result in results.items()}
    report.problems = unfinished.result()
    if held_nodes := [
        name for name, result in results.items() if parse_sections(result.text).get("held")
    ]:
        report.problems += _startup_needed(
            running, f"services are held on {short_list(held_nodes)}"
        )
    _add_root_causes(running, report, results, wrong_clocks.result())
    report.problems += [
        line for name in site.nodes for line in _node_problems(running, name, report)
    ]
    report.problems += [line for future in futures for line in future.result()]
    releases = {node.opennebula for node in report.nodes.values() if node.opennebula}
    report.notes += filter(None, map(untested_release_note, sorted(releases)))
    _add_cert_and_backup_age(site, report, results)
    if unreachable_node := next((name for name, result in results.items() if result.error), ""):
        report.notes.append(
            f"for {unreachable_node}, {unreachable_error(running.hosts, unreachable_node, '').hint}"
        )
    if outdated_nodes := [
        name for name, node in report.nodes.items() if node.updates or node.restart
    ]:
        count = human_count(len(outdated_nodes), "node")
        report.notes.append(f"updates or a restart are due on {count}: {running.command('update')}")
    report.notes += [
        f"{name} has security updates that only b2ct update installs:"
        f" {short_list(node.security_updates)}"
        for name, node in report.nodes.items()
        if node.security_updates
    ]
    return report


def _parse_node_state(result: CommandResult) -> NodeState:
    """Parse the output of a node's status queries."""
    if result.code != 0:
        return NodeState(error=result.reason)
    outputs = parse_sections(result.text)
    expiry_times = {}
    for line in outputs["certificates"].splitlines():
        name, *not_after = line.split(" notAfter=")
        # An unreadable certificate counts as expired.
        expiry_times[name] = ssl.cert_time_to_seconds(*not_after) if not_after else 0
    return NodeState(
        system=outputs["system"],
        opennebula=read_release(outputs["opennebula"]),
        updates=None if "?" in outputs["updates"] else len(outputs["updates"].split()),
        restart=bool(outputs["restart"]),
        failed_units=tuple(outputs["failed"].split()),
        disks=read_usage(outputs["disks"]),
        degraded=tuple(outputs["raid"].split()),
        certificates=expiry_times,
        backup=int(outputs["backup"]) if outputs["backup"] else None,
        security_updates=tuple(outputs["security"].split()),
    )


def _add_root_causes(
    running: RunningSite,
    report: Status,
    results: dict[str, CommandResult],
    wrong_clocks: dict[str, str],
) -> None:
    """Add the problems that cause others: unreachable nodes, full disks, clocks and units."""
    site = running.site
    if clocks.WORKSTATION in wrong_clocks:
        report.notes.append(f"{clocks.WORKSTATION}: {wrong_clocks[clocks.WORKSTATION]}")
    for name, result in results.items():
        if result.code != 0:
            report.problems.append(f"{name} does not answer: {result.reason}")
            continue
        target = running.targets[name]
        clock = wrong_clocks.get(name, "")
        for finding in node_health.findings(site, target, parse_sections(result.text), clock):
            if finding.is_harmless:
                report.notes.append(f"{name}: {finding.text}")
            elif reason := site.verify.reason_to_accept(finding.check, name):
                report.notes.append(f"{name}: {finding.text} (site.yml accepts it: {reason})")
            else:
                report.problems.append(f"{name}: {finding.text}")


def _node_problems(running: RunningSite, name: str, report: Status) -> Iterator[str]:
    """Yield a node's problems: a wrong release, a degraded RAID, an expiring certificate."""
    site = running.site
    release_line = running.site.opennebula.version
    node = report.nodes[name]
    os_release = site.resolved[name].release
    if node.error:
        return
    os_version = node.system.rpartition(" ")[2]
    if os_version.partition(".")[0] != str(os_release.major):
        yield f"{name} runs {node.system}, and site.yml has {os_release.title}"
    if node.opennebula and line_name(node.opennebula) != release_line:
        mismatch = f"{name} has OpenNebula {node.opennebula}, and site.yml has {release_line}"
        # A restore leaves such a hypervisor alone, and cannot go on with another line in site.yml.
        if running.job("restore").is_started and name not in site.with_role(Role.CONTROL):
            report.notes.append(f"{mismatch}; finish the restore first")
        else:
            yield mismatch
    yield from (f"{name}: the RAID {array} lacks a disk" for array in node.degraded)
    for certificate, expires_at in node.certificates.items():
        if (days := int(expires_at - time.time()) // _DAY_S) < site.monitoring.certificate_days:
            expiry_text = (
                f"ends in {human_count(days, 'day')}" if days >= 0 else "is not valid any more"
            )
            yield f"{name}: the certificate {certificate} {expiry_text}"


def _add_cert_and_backup_age(site: Site, report: Status, results: dict[str, CommandResult]) -> None:
    """Add the days until the first certificate expires, and the age of the last backup.

    An overdue backup is a problem, or only a note if site.yml configures no backups. If no node
    knows of a backup but a control node is unreachable, the age is reported as unknown.
    """
    nodes = report.nodes.values()
    now = time.time()
    if expiry_times := [expires_at for node in nodes for expires_at in node.certificates.values()]:
        report.certificate_days = max(int(min(expiry_times) - now) // _DAY_S, 0)
    last_backup_at = max((node.backup for node in nodes if node.backup), default=None)
    report.backup_hours = (
        None if last_backup_at is None else max(int(now - last_backup_at) // 3600, 0)
    )
    best_informed_node = max(report.nodes, key=lambda name: report.nodes[name].backup or 0)
    backup_note = parse_sections(results[best_informed_node].text).get("backup note", "")
    control_nodes = [report.nodes[name] for name in site.with_role(Role.CONTROL)]
    if site.backup and last_backup_at is None and any(node.error for node in control_nodes):
        report.unknown.append("last backup")
    elif control_nodes and (
        overdue_message := backup_problem(site.backup, report.backup_hours, backup_note)
    ):
        messages = report.problems if site.backup else report.notes
        messages.append(overdue_message)


def _collect_unfinished(running: RunningSite, report: Status) -> list[str]:
    """Add the unfinished operations to the report, and return a problem for each."""
    entries = in_finishing_order(list(running.record.entries.values()))
    folder = running.loaded.path.parent
    report.unfinished = [entry.as_json(folder) for entry in entries]
    return [f"{entry}; run: {entry.finishing_command(folder)}" for entry in entries]


def _startup_needed(running: RunningSite, problem: str) -> list[str]:
    """Return ``problem`` with the advice to run a startup, unless a job will fix it.

    An unfinished shutdown, startup or update is reported anyway, and finishing it starts the
    services. Without one, as after a give-up, nothing would start what b2ct has stopped.
    """
    if any(command in _STOPPING_COMMANDS for command, _ in running.record.entries):
        return []
    return [f"{problem}; run: {running.command('startup')}"]


def _disabled_zone_problems(
    running: RunningSite, hosts: Iterable[Host], *, zone_disabled: bool
) -> list[str]:
    """Return a problem if the zone is disabled, or a shutdown has left hosts disabled.

    This can also follow the restore of a database that was saved during a shutdown. A zone that an
    unfinished upgrade has disabled is no problem.
    """
    if any(is_shut_down(host) or (zone_disabled and shutdown_note(host).action) for host in hosts):
        return _startup_needed(running, "a shutdown has left hosts or the zone disabled")
    if zone_disabled and not running.job("upgrade").is_started:
        return ["OpenNebula's zone is disabled; enable it: onezone enable 0"]
    return []


def _unusable_host_problem(running: RunningSite, name: str, state: str) -> str:
    """Return the message for a host that is missing or in error, with a remedy if any."""
    message = f"OpenNebula cannot use the host {name} ({state})"
    if name not in running.site.nodes:
        remove_command = f"b2ct node remove {shlex.join([str(running.loaded.path.parent), name])}"
        return f"{message}, which site.yml lacks; to forget it, run: {remove_command}"
    return f"{message}; run: {running.command('deploy')}" if state == "missing" else message


def _collect_opennebula(running: RunningSite, report: Status) -> list[str]:
    """Add OpenNebula's hosts, VM counts and datastores to the report; return the problems."""
    site = running.site
    if not site.with_role(Role.CONTROL):
        return []
    try:
        with running.oned() as oned:
            hosts = read_hosts(oned).values()
            datastores = oned.info("one.datastorepool.info")
            vm_counts = count_vms(oned)
            zone_disabled = is_zone_disabled(oned)
            front_end = oned.name
            lost_vms, foreign_guests, query_failures = unmanaged_guests(
                running.hosts, lambda: read_hosts(oned).values()
            )
    except B2ctError as error:
        report.unknown += ["machines", "storage"]
        return [f"OpenNebula does not answer: {error.message}"]
    report.hosts = {host.name: _host_state(host) for host in hosts}
    report.machines = dict(vm_counts.most_common())
    for datastore in datastores:
        if total_mb := int(datastore.findtext("TOTAL_MB") or 0):
            free_mb = int(datastore.findtext("FREE_MB") or 0)
            report.storage[datastore.findtext("NAME", "")] = round(100 - 100 * free_mb / total_mb)
    host_states = dict.fromkeys(site.with_role(Role.HYPERVISOR), "missing")
    host_states |= {name: host.state for name, host in report.hosts.items()}
    unusable_hosts = {
        name: state for name, state in host_states.items() if state in {"missing", "error"}
    }
    report.notes += [
        f"{name} is {state}"
        for name, state in host_states.items()
        if state in _OUT_OF_SERVICE_STATES
    ]
    report.notes += foreign_guests
    return [
        *user_access.unusable_services(running, front_end),
        *lost_vms,
        *query_failures,
        *_disabled_zone_problems(running, hosts, zone_disabled=zone_disabled),
        *(_unusable_host_problem(running, name, state) for name, state in unusable_hosts.items()),
        *(
            f"{human_count(vm_counts[state], 'VM')} in the state {state}; see: onevm list"
            for state in (VmState.FAILED, VmState.UNKNOWN)
            if vm_counts[state]
        ),
        *(
            f"the datastore {name} is {used_percent} % full"
            for name, used_percent in report.storage.items()
            if used_percent > site.monitoring.disk_percent
        ),
    ]


def _host_state(host: Host) -> HostState:
    """Summarize a host, converting oned's units (1/100 CPU and KiB) to CPUs and bytes."""
    return HostState(
        state="drained" if host.drained else host.state,
        machines=len(host.vm_ids),
        free_cpu=(host.share("MAX_CPU") - host.share("CPU_USAGE")) / 100,
        free_memory=(host.share("MAX_MEM") - host.share("MEM_USAGE")) * 1024,
    )


def _collect_ha_pair(running: RunningSite, report: Status) -> list[str]:
    """Add the HA pair's active node to the report, and return the pair's problems."""
    if running.site.ha is None:
        return []
    state = pair.query_pair_status(running.seen_as(PairNodes))
    report.active = state.active.name if state.active else None
    return [f"failover pair: {problem}" for problem in state.problems]


def _collect_san(running: RunningSite, _report: Status) -> list[str]:
    """Return the problems of the SAN, if the site has one."""
    if running.site.san is None:
        return []
    return [
        f"SAN: {problem}"
        for problem in san.query_san_status(running.seen_as(ClusterMembers)).problems
    ]


def _collect_caches(running: RunningSite, report: Status) -> list[str]:
    """Add the Squid caches' statistics to the report.

    Refused requests are only notes, because any cloud user can cause one.
    """
    for name, log in read_logs(running.hosts, _CACHE_LOG_S).items():
        if "error" in log:
            report.unknown.append(f"cache {name}")
            continue
        cache = CacheState(log["requests"], log["hits"], log["refusals"], log["refused"])
        report.caches[name] = cache
        if cache.refused:
            servers = ", ".join(f"{host} ({count})" for host, count in cache.refused.items())
            report.notes.append(
                f"the cache {name} has refused {servers}; add what your users need to"
                " squid.destinations"
            )
    return []


def _program_problems(running: RunningSite, nodes: Iterable[str], program: str) -> list[str]:
    """Return the problems that the helper service ``b2ct-PROGRAM`` reported in its last run.

    Its state file is read from the first of ``nodes`` that has one, together with that node's
    current time.
    """
    script = f"date +%s; cat {rounds.STATE.format(program)}"
    results = running.hosts.run_each(dict.fromkeys(nodes, script)).values()
    output = next((result.text for result in results if result.code == 0), "0")
    now, _, state = output.partition("\n")
    return [
        f"b2ct-{program}: {problem}"
        for problem in rounds.problems_from_state(program, state, float(now))
    ]


def _collect_bursting(running: RunningSite, report: Status) -> list[str]:
    """Add the state of the remote clouds to the report; return the bursting problems."""
    if (node := workers_vpn_node(running.site)) is None:
        return []
    try:
        report.abroad = read_remote_usage(running.hosts)
    except B2ctError as error:
        report.unknown += [f"cloud {name}" for name in running.site.clouds]
        return [error.message]
    return _program_problems(running, [node], "overflow")


def _collect_vpn(running: RunningSite, report: Status) -> list[str]:
    """Add the state of the site-to-site VPN tunnels to the report; return the problems."""
    site = running.site
    if site.vpn is None or not site_vpn_nodes(site):
        return []
    problems = _program_problems(running, site_vpn_nodes(site), "vpn")
    down_sites = []
    for name in site.vpn.sites:
        if any(f" to {name} is down" in problem for problem in problems):
            down_sites.append(name)
    if len(down_sites) < len(problems):
        # At least one problem is not about a single tunnel, so the tunnels' states are unknown.
        report.unknown.append("tunnels")
    else:
        report.tunnels = {name: name not in down_sites for name in site.vpn.sites}
    return problems

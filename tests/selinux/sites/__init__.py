"""The sites of the test: which stages run, what is verified, and how the services are used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from b2ct.declarations.stages import STAGES
from b2ct.lab import inventory
from b2ct.lab.lab import Lab
from tests.lab.runs import ROOT, b2ct, log_progress

FOLDER = Path(__file__).parent
_COMMAND_TIMEOUT_S = 1800


def run_on_node(lab: Lab, node: str, command: str, stdin: str | None = None) -> str:
    """Run a command on a lab node, assert that it succeeds, and return its stripped stdout."""
    result = lab.run(node, command, limit_s=_COMMAND_TIMEOUT_S, stdin=stdin)
    assert result.returncode == 0, f"{node}: {command}: {result.stdout}{result.stderr}"
    return result.stdout.strip()


def _retry_on_node(lab: Lab, node: str, command: str) -> None:
    """Retry a command on a node every 10 seconds until it succeeds, at most 90 times."""
    run_on_node(lab, node, f"for _ in $(seq 90); do {command} && exit; sleep 10; done; exit 1")


def _settle_single(lab: Lab) -> None:
    """Wait until the single server has booted and its status services can run."""
    _retry_on_node(lab, "server", "systemctl is-system-running | grep -qE 'running|degraded'")
    _retry_on_node(lab, "server", "systemctl start b2ct-metrics b2ct-status")


def _use_single(lab: Lab) -> None:
    """Query NRPE, run the periodic services, rotate squid's logs, and start a libvirt domain."""
    run_on_node(lab, "server", "python3 - 10.77.0.11", (FOLDER / "single/nagios.py").read_text())
    run_on_node(lab, "server", "systemctl start b2ct-finished-workers b2ct-database-backup")
    run_on_node(lab, "server", "systemctl start b2ct-usage b2ct-idle b2ct-x509")
    run_on_node(lab, "server", "logrotate --force /etc/logrotate.d/squid")
    # Only EL 10's policy has this module. EL 9's forbids what Debian's systemd-machined does.
    if "virt_supplementary" in run_on_node(lab, "server", "semodule --list"):
        run_on_node(lab, "server", "sh -eu", (FOLDER / "single/domain.sh").read_text())
    else:
        log_progress(
            "single: no domain is started: the policy lacks EL 10's module virt_supplementary"
        )


def _settle_pair(lab: Lab) -> None:
    """Wait until Pacemaker runs MariaDB and DRBD is in sync."""
    _retry_on_node(
        lab,
        "control1",
        "crm_resource --resource b2ct-unit-mariadb --locate 2>&1 | grep -q 'running on'",
    )
    _retry_on_node(lab, "control1", "grep -q UpToDate/UpToDate /proc/drbd")


def _use_pair(lab: Lab) -> None:
    """Break DRBD's replication so that the kernel runs its handlers, then switch over.

    The fence handler adds a Pacemaker constraint, which must disappear after reconnecting.
    """
    is_control1_primary = "ro:Primary/" in run_on_node(lab, "control1", "cat /proc/drbd")
    standby = "control2" if is_control1_primary else "control1"
    query_constraints = "rules=$(cibadmin --query --scope constraints) &&"
    is_fenced = 'echo "$rules" | grep -q drbd-fence-by-handler'
    run_on_node(lab, standby, "drbdadm disconnect --force all")
    _retry_on_node(lab, standby, f"{query_constraints} {is_fenced}")
    run_on_node(lab, standby, "drbdadm adjust all")
    _retry_on_node(lab, standby, f"{query_constraints} ! {is_fenced}")
    _settle_pair(lab)
    result = b2ct("ha", "switch", str(lab.folder / inventory.INVENTORY_FOLDER), "--to", standby)
    assert result.returncode == 0, result.stdout + result.stderr


def _settle_san(lab: Lab) -> None:
    """Wait until GFS2 is mounted on both hypervisors and Galera has three members."""
    for node in ("node1", "node2"):
        _retry_on_node(lab, node, "grep -qw gfs2 /proc/mounts")
    query_cluster_size = (
        "mariadb --skip-column-names --execute \"SHOW STATUS LIKE 'wsrep_cluster_size'\""
    )
    for node in ("control1", "node1"):
        _retry_on_node(lab, node, f"{query_cluster_size} | grep -qw 3")


def _use_san(lab: Lab) -> None:
    """Check that dlm uses SCTP and no node was fenced; then force a full Galera state transfer."""
    assert run_on_node(lab, "node2", "cat /sys/kernel/config/dlm/cluster/protocol") == "1", (
        "no SCTP"
    )
    history = run_on_node(lab, "node1", "stonith_admin --history '*' --output-as=xml")
    assert "<fence_event " not in history, history
    for node, unit in (("node1", "mariadb"), ("node2", "garbd")):
        run_on_node(
            lab, node, f"systemctl show --property=After {unit} | grep -q network-online.target"
        )
    run_on_node(lab, "node1", "systemctl stop mariadb && rm /var/lib/mysql/grastate.dat")
    run_on_node(lab, "node1", "systemctl start mariadb")
    _settle_san(lab)


@dataclass(frozen=True)
class SiteScenario:
    """How one site is deployed, verified, exercised and restarted."""

    #: Exercises what `b2ct verify` leaves out, because it changes something or needs another host.
    use: Callable[[Lab], None]
    #: Waits until the services are back after a restart.
    settle: Callable[[Lab], None]
    #: The stages, in this order. Under emulation, a policy change starves a running cluster of CPU.
    stages: tuple[str, ...] = tuple(STAGES)
    #: The areas of `b2ct verify`; all if empty.
    areas: tuple[str, ...] = ()
    #: The nodes that are restarted; all if empty.
    restarted: tuple[str, ...] = ()
    variables: Mapping[str, object] = field(default_factory=dict)


#: Debian's kernel has DRBD 8.4, not ELRepo's 9.
_DRBD_8_VARIABLES = yaml.safe_load((ROOT / "roles/drbd/vars/Debian.yml").read_text())
del _DRBD_8_VARIABLES["__drbd_packages"]

SITES = {
    # Enable only the workers' timer: real workers would need an image.
    "single": SiteScenario(
        _use_single, _settle_single, variables={"opennebula_frontend_workers": True}
    ),
    "pair": SiteScenario(
        _use_pair,
        _settle_pair,
        stages=("base", "lvs", "ha", "database"),
        areas=("base", "ha", "lvs", "mariadb", "system"),
        variables=_DRBD_8_VARIABLES,
    ),
    "san": SiteScenario(
        _use_san,
        _settle_san,
        stages=("base", "database", "storage"),
        areas=("base", "cluster", "mariadb", "san", "sbd", "system"),
        # The storage array is not restarted: the cluster would lose all its disks.
        restarted=("node1", "node2"),
    ),
}

"""The sites of the test: which stages run, what is verified, and how the services are used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from b2ct.collection.stages import STAGES
from b2ct.lab import inventory
from b2ct.lab.lab import Lab
from tests.lab.runs import ROOT, b2ct, log_progress

FOLDER = Path(__file__).parent
_LIMIT_S = 1800


def output(lab: Lab, node: str, command: str, stdin: str | None = None) -> str:
    """Return the output of a command that must succeed."""
    done = lab.run(node, command, limit_s=_LIMIT_S, stdin=stdin)
    assert done.returncode == 0, f"{node}: {command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def _until(lab: Lab, node: str, command: str) -> None:
    output(lab, node, f"for _ in $(seq 90); do {command} && exit; sleep 10; done; exit 1")


def _settle_single(lab: Lab) -> None:
    _until(lab, "server", "systemctl is-system-running | grep -qE 'running|degraded'")
    _until(lab, "server", "systemctl start b2ct-metrics b2ct-status")


def _use_single(lab: Lab) -> None:
    output(lab, "server", "python3 - 10.77.0.11", (FOLDER / "single/nagios.py").read_text())
    output(lab, "server", "systemctl start b2ct-finished-workers b2ct-database-backup")
    output(lab, "server", "systemctl start b2ct-usage b2ct-idle b2ct-x509")
    output(lab, "server", "logrotate --force /etc/logrotate.d/squid")
    # Only EL 10's policy has this module. EL 9's forbids what Debian's systemd-machined does.
    if "virt_supplementary" in output(lab, "server", "semodule --list"):
        output(lab, "server", "sh -eu", (FOLDER / "single/domain.sh").read_text())
    else:
        log_progress(
            "single: no domain is started: the policy lacks EL 10's module virt_supplementary"
        )


def _settle_pair(lab: Lab) -> None:
    _until(
        lab,
        "control1",
        "crm_resource --resource b2ct-unit-mariadb --locate 2>&1 | grep -q 'running on'",
    )
    _until(lab, "control1", "grep -q UpToDate/UpToDate /proc/drbd")


def _use_pair(lab: Lab) -> None:
    """Break the replication, so that the kernel starts DRBD's handlers; then switch over."""
    is_first = "ro:Primary/" in output(lab, "control1", "cat /proc/drbd")
    standby = "control2" if is_first else "control1"
    ask = "rules=$(cibadmin --query --scope constraints) &&"
    is_fenced = 'echo "$rules" | grep -q drbd-fence-by-handler'
    output(lab, standby, "drbdadm disconnect --force all")
    _until(lab, standby, f"{ask} {is_fenced}")
    output(lab, standby, "drbdadm adjust all")
    _until(lab, standby, f"{ask} ! {is_fenced}")
    _settle_pair(lab)
    done = b2ct("ha", "switch", str(lab.folder / inventory.INVENTORY_FOLDER), "--to", standby)
    assert done.returncode == 0, done.stdout + done.stderr


def _settle_san(lab: Lab) -> None:
    for node in ("node1", "node2"):
        _until(lab, node, "grep -qw gfs2 /proc/mounts")
    size = "mariadb --skip-column-names --execute \"SHOW STATUS LIKE 'wsrep_cluster_size'\""
    for node in ("control1", "node1"):
        _until(lab, node, f"{size} | grep -qw 3")


def _use_san(lab: Lab) -> None:
    """Look at dlm's protocol and for fencing, and let a server of Galera copy all data again."""
    assert output(lab, "node2", "cat /sys/kernel/config/dlm/cluster/protocol") == "1", "no SCTP"
    history = output(lab, "node1", "stonith_admin --history '*' --output-as=xml")
    assert "<fence_event " not in history, history
    for node, unit in (("node1", "mariadb"), ("node2", "garbd")):
        output(lab, node, f"systemctl show --property=After {unit} | grep -q network-online.target")
    output(lab, "node1", "systemctl stop mariadb && rm /var/lib/mysql/grastate.dat")
    output(lab, "node1", "systemctl start mariadb")
    _settle_san(lab)


@dataclass(frozen=True)
class Site:
    #: Does what `b2ct verify` leaves out, because it changes something or needs another machine.
    use: Callable[[Lab], None]
    #: Waits until the services are back after a restart.
    settle: Callable[[Lab], None]
    #: In this order. Emulated, a change of the policy starves a cluster that runs already.
    stages: tuple[str, ...] = tuple(STAGES)
    #: The areas of `b2ct verify`; all if empty.
    areas: tuple[str, ...] = ()
    #: The nodes that are restarted; all if empty.
    restarted: tuple[str, ...] = ()
    variables: Mapping[str, object] = field(default_factory=dict)


#: Debian's kernel has DRBD 8.4, not ELRepo's 9.
_DRBD_8 = yaml.safe_load((ROOT / "roles/drbd/vars/Debian.yml").read_text())
del _DRBD_8["__drbd_packages"]

SITES = {
    # Workers would need an image, and their timer does not.
    "single": Site(_use_single, _settle_single, variables={"opennebula_frontend_workers": True}),
    "pair": Site(
        _use_pair,
        _settle_pair,
        stages=("base", "lvs", "ha", "database"),
        areas=("base", "ha", "lvs", "mariadb", "system"),
        variables=_DRBD_8,
    ),
    "san": Site(
        _use_san,
        _settle_san,
        stages=("base", "database", "storage"),
        areas=("base", "cluster", "mariadb", "san", "sbd", "system"),
        # Not the array, which would take all disks of the cluster with it.
        restarted=("node1", "node2"),
    ),
}

"""Checks of every node, whatever its roles: units, file systems, the clock, RAIDs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

import pytest
from testinfra.host import Host

from b2ct.raid.arrays import READ_ARRAYS_COMMAND, read_arrays
from b2ct.remote import clocks
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import causes
from b2ct.verify import disk_usage
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job
from b2ct.verify.needed_units import is_needed

GROUPS = ("all",)
ROOT_CAUSES = ("test_file_systems_have_room", "test_nothing_went_read_only", "test_clock_agrees")
#: Percent of a file system, and of its inodes, that must be free.
MIN_FREE_PERCENT = 5


def test_no_unit_has_failed(host: Host, warn: Callable[[str], None]) -> None:
    """No systemd unit has failed"""
    output = host.check_output("systemctl list-units --state=failed --plain --no-legend --full")
    failed = [line.split()[0] for line in output.splitlines() if line.strip()]
    if needed := list(filter(is_needed, failed)):
        message = f"failed: {', '.join(needed)}; see: systemctl status {needed[0]}"
        raise CheckError(message, causes.worst(map(causes.of_unit, needed)))
    if failed:
        warn(f"failed, but b2ct does not need it: {', '.join(failed)}")


@pytest.mark.parametrize(
    ("what", "name"), [("pcent", "space"), ("ipcent", "inodes")], ids=["space", "inodes"]
)
def test_file_systems_have_room(host: Host, what: Literal["pcent", "ipcent"], name: str) -> None:
    """No file system is full"""
    command = disk_usage.df_command(what, (*disk_usage.LOCAL_KINDS, "gfs2"))
    usage = disk_usage.read_usage(host.run(command).stdout)
    assert usage, "df shows no file system"
    full = [
        f"{path} is {used} % full" for path, used in usage.items() if used > 100 - MIN_FREE_PERCENT
    ]
    assert not full, f"{name}: {', '.join(full)}"


def test_nothing_went_read_only(host: Host) -> None:
    """No file system of the system has become read-only"""
    for folder in ("/etc", "/var", "/var/log"):
        # For root, this fails only on a read-only file system.
        writable = host.run("test -w %s", folder).rc == 0
        assert writable, f"{folder} is mounted read-only: look for faults of its disk"


def test_clock_agrees(job: Job, warn: Callable[[str], None]) -> None:
    """The clock agrees with those of the workstation and the other nodes"""
    node = job.target.name
    with job.open(RemoteHosts, [node]) as hosts:
        if not clocks.wrong_clocks(hosts, [node]):
            return
    # Compare with the other nodes to tell whether this node or the workstation is wrong.
    nodes = {node}.union(*job.fleet.groups.values())
    with job.open(RemoteHosts, nodes) as hosts:
        clock_problems = clocks.wrong_clocks(hosts, sorted(nodes))
    assert node not in clock_problems, f"{clock_problems.get(node)}; see: chronyc tracking"
    if clocks.WORKSTATION in clock_problems:
        warn(f"{clocks.WORKSTATION}: {clock_problems[clocks.WORKSTATION]}")


def test_the_script_of_the_site_has_ended(host: Host) -> None:
    """No script of the site has failed during the installation"""
    assert host.run("test -e /etc/b2ct/script-unfinished").rc != 0, (
        "install.script has failed or was cut short; see /var/log/b2ct/script.log. Install again,"
        " or do its work and remove /etc/b2ct/script-unfinished"
    )


def test_no_raid_is_degraded(host: Host, warn: Callable[[str], None]) -> None:
    """No software RAID lacks a disk"""
    arrays = read_arrays(host.check_output(READ_ARRAYS_COMMAND)).values()
    degraded = [array.describe() for array in arrays if array.missing > 0]
    assert not degraded, "\n".join(
        [*degraded, "put a new disk in; then: b2ct disk replace SITE NODE"]
    )
    for array in arrays:
        if array.action == "resync" and array.level in {"RAID 5", "RAID 6"}:
            warn(f"{array.name} may not survive the loss of a disk until its parity is computed")

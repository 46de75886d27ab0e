"""Fair share with Debian's Slurm and MariaDB, started from the files of the role ``batch``.

They run in namespaces of their own, whose network has only the loopback device.
"""

from __future__ import annotations

import pytest

from tests.support.node.slurm import PHYS_ACCOUNT, slurm

__all__ = ["slurm"]  # for pytest

pytestmark = pytest.mark.slow
THEO = "news"


def test_a_running_queue_gets_groups_and_serves_them_by_their_shares(slurm):
    slurm.start_controller({})
    slurm.run("slurmd -N jobs-1 -L /var/log/slurmd")
    running = slurm.submit(PHYS_ACCOUNT, command="until test -e /run/go; do sleep 1; done")
    slurm.wait("squeue --format=%T", "RUNNING")
    earlier = slurm.submit(THEO)
    shares = {"belle": 1_000_000, "theory": 1}
    groups = {PHYS_ACCOUNT: "belle", THEO: "theory"}
    slurm.start_accounting()
    slurm.start_controller(shares)
    slurm.wait("sacctmgr --noheader show cluster", "b2ct")
    assert slurm.apply_shares(shares, groups, "--check") == slurm.apply_shares(shares, groups) != ""
    assert slurm.apply_shares(shares, groups) == ""
    slurm.run("touch /run/go")

    # Nobody works at the cost of another group.
    with pytest.raises(AssertionError, match="Invalid account"):
        slurm.submit(PHYS_ACCOUNT, "--account theory")
    slurm.submit(PHYS_ACCOUNT, command="sleep 2")
    slurm.submit(THEO, command="sleep 2")
    slurm.wait("squeue --noheader", "^$")
    for job in (running, earlier):
        assert "JobState=COMPLETED" in slurm.run(f"scontrol show job {job}")
    assert slurm.job_order(THEO, PHYS_ACCOUNT) == [PHYS_ACCOUNT, THEO]
    slurm.apply_shares({"belle": 1, "theory": 1_000_000}, groups)
    assert slurm.job_order(PHYS_ACCOUNT, THEO) == [THEO, PHYS_ACCOUNT]

    # A group ends while one of its jobs waits.
    slurm.run("sacctmgr --immediate add account guests")
    waiting = slurm.submit(THEO, "--hold")
    merged = {"belle": 1}, dict.fromkeys(groups, "belle")
    assert f"{THEO} has jobs in theory" in slurm.apply_shares(*merged)
    slurm.run(f"scontrol release {waiting}")
    slurm.wait(f"sacct --noheader --jobs {waiting}", "theory .* COMPLETED")
    slurm.wait("squeue --noheader", "^$")
    slurm.apply_shares(*merged)
    assert slurm.run("sacctmgr -nP show account format=account") == "belle\nguests\nroot"
    for wanted in (({"belle": 1}, {PHYS_ACCOUNT: "belle"}), (shares, groups)):
        assert slurm.apply_shares(*wanted)
        assert slurm.apply_shares(*wanted) == ""

    slurm.run("sacctmgr --immediate shutdown")
    assert slurm.job_order(PHYS_ACCOUNT) == [PHYS_ACCOUNT]

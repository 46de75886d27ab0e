"""Fair share with Debian's Slurm and MariaDB, started from the files of the ``batch`` role.

The daemons run in their own namespaces, whose network has only the loopback device.
"""

from __future__ import annotations

import pytest

from tests.support.node.slurm import PHYS_ACCOUNT, slurm

__all__ = ["slurm"]  # for pytest

pytestmark = pytest.mark.slow
THEORY_USER = "news"


def test_fair_share_can_be_enabled_and_changed_on_a_running_queue(slurm):
    """Accounting is enabled while one job runs and another waits, and both must complete.

    ``apply_shares`` returns its changes as text, and "" if there are none. ``job_order`` queues a
    job per user, and returns the order in which they ran. The hand-made account ``guests`` must
    stay, and jobs must still run once accounting is shut down.
    """
    slurm.start_controller({})
    slurm.run("slurmd -N jobs-1 -L /var/log/slurmd")
    running_job = slurm.submit(PHYS_ACCOUNT, command="until test -e /run/go; do sleep 1; done")
    slurm.wait("squeue --format=%T", "RUNNING")
    queued_job = slurm.submit(THEORY_USER)
    shares = {"belle": 1_000_000, "theory": 1}
    groups = {PHYS_ACCOUNT: "belle", THEORY_USER: "theory"}
    slurm.start_accounting()
    slurm.start_controller(shares)
    slurm.wait("sacctmgr --noheader show cluster", "b2ct")
    assert slurm.apply_shares(shares, groups, "--check") == slurm.apply_shares(shares, groups) != ""
    assert slurm.apply_shares(shares, groups) == ""
    slurm.run("touch /run/go")

    # A user cannot charge jobs to another group's account.
    with pytest.raises(AssertionError, match="Invalid account"):
        slurm.submit(PHYS_ACCOUNT, "--account theory")
    slurm.submit(PHYS_ACCOUNT, command="sleep 2")
    slurm.submit(THEORY_USER, command="sleep 2")
    slurm.wait("squeue --noheader", "^$")
    for job in (running_job, queued_job):
        assert "JobState=COMPLETED" in slurm.run(f"scontrol show job {job}")
    assert slurm.job_order(THEORY_USER, PHYS_ACCOUNT) == [PHYS_ACCOUNT, THEORY_USER]
    slurm.apply_shares({"belle": 1, "theory": 1_000_000}, groups)
    assert slurm.job_order(PHYS_ACCOUNT, THEORY_USER) == [THEORY_USER, PHYS_ACCOUNT]

    # A group is removed while one of its jobs is pending.
    slurm.run("sacctmgr --immediate add account guests")
    held_job = slurm.submit(THEORY_USER, "--hold")
    merged_config = {"belle": 1}, dict.fromkeys(groups, "belle")
    assert f"{THEORY_USER} has jobs in theory" in slurm.apply_shares(*merged_config)
    slurm.run(f"scontrol release {held_job}")
    slurm.wait(f"sacct --noheader --jobs {held_job}", "theory .* COMPLETED")
    slurm.wait("squeue --noheader", "^$")
    slurm.apply_shares(*merged_config)
    assert slurm.run("sacctmgr -nP show account format=account") == "belle\nguests\nroot"
    for share_config in (({"belle": 1}, {PHYS_ACCOUNT: "belle"}), (shares, groups)):
        assert slurm.apply_shares(*share_config)
        assert slurm.apply_shares(*share_config) == ""

    slurm.run("sacctmgr --immediate shutdown")
    assert slurm.job_order(PHYS_ACCOUNT) == [PHYS_ACCOUNT]

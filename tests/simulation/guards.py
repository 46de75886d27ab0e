"""Ways to disable one of b2ct's safety checks. Without it, some simulation run must fail."""

from __future__ import annotations

import re

from b2ct.deploy import unfinished
from b2ct.maintain import spare, status
from b2ct.maintain.backups import backup_cloud, restore, retention
from b2ct.opennebula.vms.placement import Consents
from b2ct.remote import liveness
from b2ct.shared.node.programs.reconcile.compare import Reconciler
from b2ct.verify import gate
from tests.simulation.wiring import patch_everywhere


def _stub_out(owner, *names):
    """Return a function that patches these functions of ``owner`` to return an empty list."""

    def disable(patch):
        for name in names:
            patch.setattr(owner, name, lambda *_, **__: [])

    return disable


def _keep_only_last_backup(patch):
    """Make retention keep only the newest backup, and accept a backup of any cloud."""
    patch_everywhere(patch, backup_cloud.cloud_mismatch, lambda *_: "")
    patch.setattr(retention, "backups_to_keep", lambda backups, *_: {backups[-1].name})


def _preempt_only_named_workers(patch):
    """Disable a safeguard: with --remove-workers, remove only the workers named in the plan.

    Opportunistic workers that start after the planning then block a drain.
    """
    real_preempts = Consents.may_preempt
    patch.setattr(
        Consents,
        "may_preempt",
        lambda consents, vm: not consents.remove_workers and real_preempts(consents, vm),
    )


GUARDS = {
    "causes": _stub_out(gate, "excuse_in_step"),
    "preemption": _preempt_only_named_workers,
    "final-check": _stub_out(restore, "pending_final_check"),
    "give-up-hint": lambda patch: patch.setattr(unfinished, "can_give_up", lambda *_: True),
    "quorum": _stub_out(spare, "_pacemaker_blockers"),
    "pair": _stub_out(spare, "_ha_pair_blockers"),
    "signs-of-life": lambda patch: patch.setattr(
        liveness, "_ERRORS_OF_LIVE_NODE", re.compile("(?!)")
    ),
    "unfinished-in-status": _stub_out(status, "_collect_unfinished"),
    "backup-waits": lambda patch: patch.setitem(unfinished.ALLOWED_DURING, "upgrade", {"backup"}),
    "retention": _keep_only_last_backup,
    "new-ids": _stub_out(Reconciler, "raise_counters"),
    "held-addresses": _stub_out(Reconciler, "hold_addresses"),
    "locked-images": _stub_out(Reconciler, "check_images"),
    "locked-machines": _stub_out(Reconciler, "lock_changed_vms"),
}

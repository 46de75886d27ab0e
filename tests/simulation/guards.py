"""Ways to take one guard out of b2ct. If the lives still pass, they no longer test it."""

from __future__ import annotations

import re

from b2ct.deploy import unfinished
from b2ct.maintain import spare, status
from b2ct.maintain.backups import backup_cloud, restore, retention
from b2ct.node.programs.reconcile.compare import Reconciler
from b2ct.opennebula.vms.placement import Consents
from b2ct.remote import liveness
from b2ct.verify import gate
from tests.simulation.wiring import everywhere


def _blind(owner, *names):
    def take_out(patch):
        for name in names:
            patch.setattr(owner, name, lambda *_, **__: [])

    return take_out


def _only_the_last_backup(patch):
    everywhere(patch, backup_cloud.cloud_mismatch, lambda *_: "")
    patch.setattr(retention, "backups_to_keep", lambda backups, *_: {backups[-1].name})


def _only_named_workers(patch):
    """With --remove-workers, let only the workers go that the plan has named."""
    real = Consents.may_preempt
    patch.setattr(Consents, "may_preempt", lambda it, vm: not it.remove_workers and real(it, vm))


GUARDS = {
    "causes": _blind(gate, "excuse_in_step"),
    "preemption": _only_named_workers,
    "final-check": _blind(restore, "pending_final_check"),
    "give-up-hint": lambda patch: patch.setattr(unfinished, "can_give_up", lambda *_: True),
    "quorum": _blind(spare, "_pacemaker_blockers"),
    "pair": _blind(spare, "_ha_pair_blockers"),
    "signs-of-life": lambda patch: patch.setattr(
        liveness, "_ERRORS_OF_LIVE_NODE", re.compile("(?!)")
    ),
    "unfinished-in-status": _blind(status, "_collect_unfinished"),
    "backup-waits": lambda patch: patch.setitem(unfinished.ALLOWED_DURING, "upgrade", {"backup"}),
    "retention": _only_the_last_backup,
    "new-ids": _blind(Reconciler, "raise_counters"),
    "held-addresses": _blind(Reconciler, "hold_addresses"),
    "locked-images": _blind(Reconciler, "check_images"),
    "locked-machines": _blind(Reconciler, "lock_changed_vms"),
}

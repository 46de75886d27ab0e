"""Applies the rules to a role's variables, as ``b2ct.check`` applies them to site.yml."""

from __future__ import annotations

from . import cluster, fence, pair, san
from .check import Check, Host

#: By role: the forms of its variables, and the function that applies the other rules.
ROLES = {
    "cluster": (cluster.FORMS, cluster.check_cluster),
    "drbd": (pair.DRBD_FORMS, pair.check_drbd),
    "fence": (fence.FORMS, fence.check_fence),
    "pair_heartbeat": (pair.HEARTBEAT_FORMS, pair.check_heartbeat),
    "pair_pacemaker": (pair.PACEMAKER_FORMS, pair.check_pacemaker),
    "qdevice": (cluster.QDEVICE_FORMS, cluster.check_qdevice),
    "san": (san.FORMS, san.check_san),
}
_ALL_FORMS = {name: form for forms, _ in ROLES.values() for name, form in forms.items()}


def wrong_variables(role: str, host: Host) -> list[str]:
    """Return a line for each wrong value in a role's variables, with what to write instead."""
    forms, apply_rules = ROLES[role]
    check = Check(host, forms, _ALL_FORMS)
    apply_rules(check)
    return check.lines()

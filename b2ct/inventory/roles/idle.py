"""The role ``idle``: the policy for idle VMs."""

from __future__ import annotations

from typing import Any

from b2ct.derived.starts import opportunistic_workers
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Secret


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes if the site has a policy for idle VMs, else nothing.

    The service is installed on all of them, and runs on the one that runs oned.
    """
    return site.with_role(Role.CONTROL) if site.idle else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a control node's ``idle_*`` variables: the site's policy for idle VMs.

    The wake window is converted to [start, length] in minutes. The preemptible worker pools, a
    default mail sender and the mail password are added where they apply.
    """
    idle = site.idle
    if idle is None or Role.CONTROL not in node.roles:
        return {}
    variables = idle.model_dump(mode="json", exclude_none=True) | {"site": site.site.name}
    if workers := opportunistic_workers(site):
        variables["opportunistic_workers"] = workers
    if idle.wake:
        variables["wake"]["window"] = list(idle.wake.span)
    if idle.mail:
        variables["mail"].setdefault("sender", f"b2ct@{site.site.domain}")
        if idle.mail.user:
            variables["mail_password"] = Secret("vault_mail_password")
    return {f"idle_{name}": value for name, value in variables.items()}

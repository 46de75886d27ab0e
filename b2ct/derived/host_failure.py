"""What the front-end does about failed hypervisors: its hook, and the hosts that it covers."""

from __future__ import annotations

from typing import Final

from b2ct.derived.once import once
from b2ct.model import AGENTS_WITHOUT_POWER_OFF, Role, SanDriver, Site
from b2ct.model.opennebula.cloud import CloudHook

HOOK: Final = "host_error"
CONSENT_HINT: Final = (
    "it would fence failed hypervisors, and relaunch their VMs that have B2CT_RELAUNCH. Write"
    " opennebula: {fence_failed_hosts: true} in site.yml to enable it, or false to do without"
)


def has_explicit_hook(site: Site) -> bool:
    """Return whether site.yml has its own hook for failed hosts, or uses that hook's name."""
    hooks = site.opennebula.hooks
    return HOOK in hooks or any(
        hook.resource == "HOST" and (hook.state or "").upper() == "ERROR" for hook in hooks.values()
    )


def _is_declined(site: Site) -> bool:
    return site.opennebula.fence_failed_hosts is False and not has_explicit_hook(site)


def cuts_power(site: Site, name: str) -> bool:
    """Return whether a node's VMs have stopped after any of its devices has fenced it."""
    return not any(device.agent in AGENTS_WITHOUT_POWER_OFF for device in site.resolved[name].fence)


@once
def fenced_hosts(site: Site) -> list[str]:
    """Return the hypervisors that the front-end may switch off."""
    if _is_declined(site):
        return []
    nodes = (node for node in site.resolved.values() if Role.HYPERVISOR in node.roles)
    return [node.name for node in nodes if node.fence_from_outside]


@once
def cluster_hosts(site: Site) -> list[str]:
    """Return the hypervisors whose VMs have stopped once Pacemaker has fenced them."""
    if site.cluster is None or _is_declined(site):
        return []
    return [name for name in site.cluster_nodes if name in site.resolved and cuts_power(site, name)]


@once
def lvm_hosts(site: Site) -> list[str]:
    """Return the hypervisors whose volumes the front-end activates after a reboot."""
    if site.san is None or site.san.driver is not SanDriver.LVM or not site.with_role(Role.CONTROL):
        return []
    return list(site.cluster_nodes)


def derived_hook(site: Site) -> CloudHook | None:
    """Return the host-failure hook that follows from a SAN or from ``fence_failed_hosts``."""
    setting = site.opennebula.fence_failed_hosts
    is_wanted = (site.san is not None) if setting is None else setting
    covered = fenced_hosts(site) + cluster_hosts(site)
    if not is_wanted or not covered or has_explicit_hook(site):
        return None
    # A relaunch beside a VM that has only lost its disks would run it twice.
    if not all(cuts_power(site, name) for name in covered):
        return None
    # Five minutes let a server finish a reboot. There is no wait for one that Pacemaker has fenced.
    return CloudHook(
        resource="HOST",
        state="ERROR",
        command="b2ct/host_failure",
        arguments="$TEMPLATE --cycles 5",
        arguments_stdin=True,
    )

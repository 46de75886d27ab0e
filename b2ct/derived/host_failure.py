"""The front-end's hook for failed hypervisors, and the hosts that it covers."""

from __future__ import annotations

from typing import Final

from b2ct.derived.once import cache_per_site
from b2ct.model import AGENTS_WITHOUT_POWER_OFF, Role, SanDriver, Site
from b2ct.model.opennebula.cloud import CloudHook

HOOK_NAME: Final = "host_error"
CONSENT_HINT: Final = (
    "it would fence failed hypervisors, and relaunch their VMs that have B2CT_RELAUNCH. Write"
    " opennebula: {fence_failed_hosts: true} in site.yml to enable it, or false to do without"
)


def has_explicit_hook(site: Site) -> bool:
    """Return whether site.yml has its own hook for failed hosts, or uses that hook's name."""
    hooks = site.opennebula.hooks
    return HOOK_NAME in hooks or any(
        hook.resource == "HOST" and (hook.state or "").upper() == "ERROR" for hook in hooks.values()
    )


def _is_declined(site: Site) -> bool:
    """Return whether site.yml disables fencing of failed hosts, and has no hook of its own."""
    return site.opennebula.fence_failed_hosts is False and not has_explicit_hook(site)


def cuts_power(site: Site, node_name: str) -> bool:
    """Return whether all fence devices of a node cut its power, and so stop its VMs."""
    return not any(
        device.agent in AGENTS_WITHOUT_POWER_OFF for device in site.resolved[node_name].fence
    )


@cache_per_site
def fenced_hosts(site: Site) -> list[str]:
    """Return the hypervisors that the front-end may power off when they fail."""
    if _is_declined(site):
        return []
    nodes = (node for node in site.resolved.values() if Role.HYPERVISOR in node.roles)
    return [node.name for node in nodes if node.fence_from_outside]


@cache_per_site
def cluster_hosts(site: Site) -> list[str]:
    """Return the cluster members whose VMs are sure to be stopped once Pacemaker fences them."""
    if site.cluster is None or _is_declined(site):
        return []
    return [name for name in site.cluster_nodes if name in site.resolved and cuts_power(site, name)]


@cache_per_site
def lvm_hosts(site: Site) -> list[str]:
    """Return the hypervisors that store their VMs' disks as LVM volumes on the SAN.

    After one of them has rebooted, the front-end activates its volumes.
    """
    if site.san is None or site.san.driver is not SanDriver.LVM or not site.with_role(Role.CONTROL):
        return []
    return list(site.cluster_nodes)


def derived_hook(site: Site) -> CloudHook | None:
    """Return the OpenNebula hook that fences a failed hypervisor and relaunches its VMs.

    It is enabled by ``fence_failed_hosts``, and by default on a site with a SAN. Return None if it
    is disabled, if site.yml has its own hook, or if no host can be fenced. Also return None if a
    fence device of one of the hosts does not cut the power.
    """
    setting = site.opennebula.fence_failed_hosts
    is_enabled = (site.san is not None) if setting is None else setting
    covered_hosts = fenced_hosts(site) + cluster_hosts(site)
    if not is_enabled or not covered_hosts or has_explicit_hook(site):
        return None
    # If fencing only cuts a host off from its disks, a relaunched VM would run twice.
    if not all(cuts_power(site, name) for name in covered_hosts):
        return None
    # Wait five minutes, so that a server can finish a reboot; but not if Pacemaker has fenced it.
    return CloudHook(
        resource="HOST",
        state="ERROR",
        command="b2ct/host_failure",
        arguments="$TEMPLATE --cycles 5",
        arguments_stdin=True,
    )

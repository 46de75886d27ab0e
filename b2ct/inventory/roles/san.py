"""The role ``san``: the LUNs that all hypervisors share."""

from __future__ import annotations

from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.inventory.shared import shared_list
from b2ct.model import ResolvedNode, SanDriver, Site
from b2ct.model.service import Secret
from b2ct.shared.rules.cluster import QDEVICE_SYNC_S

#: Seconds that dlm_stonith gives a fence device; replaces stonith-timeout if dlm asks first.
_DLM_FENCE_S: Final = 300
#: Seconds by which a device's hanging monitor can delay fencing; see the filter pacemaker_fencing.
_FENCE_MONITOR_S: Final = 120


def group_members(site: Site) -> tuple[str, ...]:
    """Return the nodes that share the SAN's LUNs."""
    return site.cluster_nodes if site.san else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the LUNs, how a cluster member connects to them, and their LVM or GFS2 setup."""
    san = site.san
    if san is None or node.name not in site.cluster_nodes:
        return {}
    variables: dict[str, Any] = {
        "members": shared_list("san_members", list(site.cluster_nodes)),
        **san.model_dump(
            mode="json", include={"transport", "luns", "driver", "volume_group", "erase"}
        ),
    }
    if multipath := san.multipath.model_dump(exclude_none=True):
        variables["multipath"] = multipath
    if site.sbd is not None:
        variables["named_luns"] = site.sbd.model_dump(mode="json")["disks"]
    if san.iscsi is not None:
        variables["portals"] = list(san.iscsi.portals)
        variables["targets"] = list(san.iscsi.targets)
        if san.iscsi.initiator is not None:
            variables["initiator"] = san.iscsi.initiator.replace("{node}", node.name)
        if san.iscsi.chap_user is not None:
            variables["chap_user"] = san.iscsi.chap_user
            variables["chap_password"] = Secret("vault_san_chap_password")
    if san.driver is SanDriver.GFS2 and site.cluster is not None:
        filesystem = san.filesystem
        variables |= {
            "cluster": site.cluster.name,
            "filesystem": filesystem.name,
            "size": 0 if filesystem.size == "rest" else filesystem.size,
            "journals": site.journals,
            "journal_size": filesystem.journal_size,
            "mount": filesystem.mount,
        }
        if site.sbd and (site.cluster_arbitrator or len(site.buildings) > 1):
            variables["recovery_time"] = _recovery_time(site, site.cluster.token)
    return {f"san_{name}": value for name, value in variables.items()}


@cache_per_site
def _recovery_time(site: Site, token_ms: int) -> int:
    """Return the worst-case seconds to detect the loss of half the members and fence them.

    The lost members are fenced one after another, and each fence device may take its full timeout.
    ``token_ms`` is Corosync's token timeout.
    """
    max_devices = max(len(site.resolved[name].fence) for name in site.cluster_nodes)
    per_device_s = _FENCE_MONITOR_S + max(site.sbd_times.fence, _DLM_FENCE_S)
    fencing_s = len(site.cluster_nodes) // 2 * max_devices * per_device_s
    # Corosync needs 2.2 times the token timeout to declare a member lost.
    detection_s = token_ms * 22 // 10000
    return detection_s + QDEVICE_SYNC_S + fencing_s

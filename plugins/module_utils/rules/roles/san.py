"""The variables of the role ``san``."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, get_args

from .. import cluster as cluster_rules
from .. import san as rules
from ..finding import repeated
from ..forms import MOUNT_POINT, SECTION_NAME, SIZE, Number, shown
from .check import Check
from .shapes import (
    DELAY,
    NAME,
    TIMEOUT,
    Form,
    ListOf,
    MapOf,
    Record,
    boolean,
    one_of,
    or_empty,
    secret,
)


def _wwid(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(f"{shown(value)} is not a text; write the WWID in quotes")
    return rules.validate_wwid(value)


def _size(value: object) -> int | str:
    try:
        return 0 if str(value) == "0" else SIZE(value)
    except ValueError:
        hint = f"write the bytes, at least {SIZE.least}, or 0 for the whole volume group"
        raise ValueError(f"{shown(value)} is not valid; {hint}") from None


_LUN: Final = Record(
    {"wwid": _wwid, "paths": rules.PATHS}, '{wwid: "3600508b400105e210000900000490000", paths: 2}'
)
_LUNS_EXAMPLE: Final = f"{{disk1: {_LUN.example}}}"
DISKS: Final = MapOf(SECTION_NAME, _LUN, _LUNS_EXAMPLE)
CONSENTS: Final = MapOf(SECTION_NAME, rules.CONSENT, "{disk1: CONTENTS}, as the refusal says")
_MULTIPATH: Final = Record(
    {},
    "{no_path_retry: 24}",
    optional={
        "no_path_retry": rules.RETRIES,
        "path_selector": one_of(*get_args(rules.PathSelector)),
        "path_grouping_policy": one_of(*get_args(rules.PathGroupingPolicy)),
        "prio": one_of(*get_args(rules.Prio)),
        "prio_args": one_of(*get_args(rules.PrioArgs)),
        "failback": rules.FAILBACK,
        "features": rules.FEATURES,
        "rr_weight": one_of(*get_args(rules.RrWeight)),
        "rr_min_io_rq": rules.COUNT,
        "max_sectors_kb": rules.COUNT,
        "path_checker": one_of(*get_args(rules.PathChecker)),
        "detect_prio": boolean,
        "detect_checker": boolean,
        "fast_io_fail_tmo": rules.SECONDS_OR_OFF,
        "dev_loss_tmo": rules.SECONDS_OR_INFINITY,
        "eh_deadline": rules.SECONDS_OR_OFF,
    },
)
FORMS: Final[dict[str, Form]] = {
    "san_members": ListOf(NAME, "[node1, node2]", required=True),
    "san_frontends": ListOf(NAME, "[control1]"),
    "san_transport": one_of("iscsi", "fc", "attached"),
    "san_luns": MapOf(SECTION_NAME, _LUN, _LUNS_EXAMPLE, required=True),
    "san_named_luns": DISKS,
    "san_multipath": _MULTIPATH,
    "san_portals": ListOf(rules.PORTAL, "[192.0.2.40, 192.0.2.41]"),
    "san_targets": ListOf(rules.IQN, "[iqn.2003-01.org.example:disk1]"),
    "san_initiator": or_empty(rules.IQN),
    "san_chap_user": or_empty(rules.CHAP_USER),
    "san_chap_password": secret,
    "san_driver": one_of("gfs2", "lvm"),
    "san_cluster": or_empty(cluster_rules.NAME),
    "san_volume_group": rules.VOLUME_GROUP,
    "san_erase": CONSENTS,
    "san_filesystem": rules.FILE_SYSTEM_NAME,
    "san_size": _size,
    # site.yml's default is one more than the members, and can exceed what it lets an admin write.
    "san_journals": rules.JOURNALS._replace(most=rules.MAX_GFS2_MEMBERS + 1),
    "san_journal_size": SIZE,
    "san_mount": MOUNT_POINT,
    "san_owner": Number(0, 2**32 - 2),
    "san_recovery_time": DELAY,
    "san_start_timeout": TIMEOUT,
    "san_secure_logging": boolean,
}


def check_san(check: Check) -> None:
    """Apply the rules about members, disks, transport and driver."""
    _check_members(check)
    check_disks(check, "san_luns", "san_erase")
    check.add(("san_named_luns",), rules.repeated_disks(_wwids(check, "san_named_luns")))
    for name in ("san_named_luns", "cluster_sbd_disks"):
        check_apart_from_luns(check, name)
    check.add(("san_multipath",), rules.miscounted_features(check["san_multipath"]["features"]))
    if check["san_transport"] == "iscsi":
        _check_iscsi(check)
    elif check["san_transport"]:
        for name in ("san_portals", "san_targets", "san_initiator", "san_chap_user"):
            if check[name]:
                message = f"the transport is {check['san_transport']}"
                check.refuse((name,), message, "remove it, or write san_transport: iscsi")
    if check["san_driver"] == "gfs2":
        _check_gfs2(check)
    elif check["san_driver"] == "lvm" and check["san_volume_group"]:
        check.add(("san_volume_group",), rules.wrong_lvm_group(check["san_volume_group"]))


def check_disks(check: Check, name: str, consents: str) -> None:
    """Check that a variable's disks are distinct, and that the consents name only these."""
    check.add((name,), rules.repeated_disks(_wwids(check, name)))
    check.add((consents,), rules.unknown_disks(check[consents], check[name]))


def check_apart_from_luns(check: Check, name: str) -> None:
    """Check that none of a variable's disks is among the LUNs that hold data."""
    luns = _wwids(check, "san_luns")
    check.add((name,), cluster_rules.disks_of_san(_wwids(check, name), luns, "san_luns"))


def _wwids(check: Check, name: str) -> dict[str, str]:
    return {disk: entry["wwid"] for disk, entry in check[name].items() if entry["wwid"]}


def _check_members(check: Check) -> None:
    members = check["san_members"]
    check.add(("san_members",), repeated(members))
    check.includes_this_host("san_members", members)
    devices = check["cluster_fencing"]
    variables = "cluster_fencing"
    if check["san_driver"] != "gfs2":  # only Pacemaker can free the locks of GFS2
        devices = {**check["fence_nodes"], **devices}
        variables += " or fence_nodes"
    for position, name in enumerate(members):
        path = ("san_members", position)
        if name in members[:position]:
            continue
        check.known_host(path, name)
        if devices and name in check.host.inventory and not devices.get(name):
            hint = f"add its fence device to {variables}"
            check.refuse(path, cluster_rules.no_fencing(name, "san"), hint)


def _check_iscsi(check: Check) -> None:
    portals = check["san_portals"]
    targets = check["san_targets"]
    check.add(("san_portals",), rules.wrong_portals(portals))
    check.add(("san_targets",), repeated(targets))
    for name, form in (("san_portals", rules.PORTAL), ("san_targets", rules.IQN)):
        if not check[name]:
            check.refuse((name,), "is empty, but iSCSI needs it", f"list {form.description}")
    for name in ("san_luns", "san_named_luns"):
        for disk, entry in check[name].items():
            if entry["paths"] and portals and targets:
                findings = rules.too_few_logins(entry["paths"], portals, targets, "san_portals")
                check.add((name, disk), findings)
    if check["san_chap_user"] and not check["san_chap_password"]:
        hint = "set it from the vault, or remove san_chap_user"
        check.refuse(("san_chap_password",), "is empty, but CHAP needs it", hint)
    if check["san_initiator"] and not _has_own_initiator(check):
        hint = "write {{ inventory_hostname }} in it"
        check.refuse(("san_initiator",), rules.SHARED_INITIATOR, hint)


def _has_own_initiator(check: Check) -> bool:
    """Return whether no other member has this host's initiator name, and that has no {node}."""
    initiator = check["san_initiator"]
    others = [name for name in check["san_members"] if name not in (None, check.host.name)]
    # site.yml gives each node its own, and one comparison finds an override for all of them.
    for member in others[:1] if check.host.has_site_file else others:
        with suppress(LookupError):  # that member's own check reports it
            if check.host.variable("san_initiator", member) == initiator:
                return False
    return "{" not in initiator


def _check_gfs2(check: Check) -> None:
    if not check["san_cluster"]:
        hint = "write the cluster's name, or san_driver: lvm"
        check.refuse(("san_cluster",), rules.GFS2_WITHOUT_CLUSTER, hint)
    elif check["cluster_name"] and check["cluster_name"] != check["san_cluster"]:
        hint = f"write {check['cluster_name']}"
        check.refuse(("san_cluster",), "differs from cluster_name, so GFS2 would not mount", hint)
    count = len(set(check["san_members"]))
    hint = "name fewer hosts, or write san_driver: lvm"
    check.add(("san_members",), rules.too_many_members(count, hint))
    check.add(("san_members",), cluster_rules.too_few_members(count, "name at least two hosts"))
    check.add(("san_multipath",), rules.endless_queueing(check["san_multipath"]["no_path_retry"]))
    check.add(("san_volume_group",), rules.system_group(check["san_volume_group"]))
    if check["san_journals"]:
        check.add(("san_journals",), rules.too_few_journals(check["san_journals"], count))
    if check["san_journal_size"]:
        check.add(("san_journal_size",), rules.wrong_journal_size(check["san_journal_size"]))

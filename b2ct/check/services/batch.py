"""Rules about the batch queue: its controller can run, and its workers can reach it."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.derived.batch_resolved import batch_node, batch_workers
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.pair import front_end_pair, pair_of
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Network, Role, Site
from b2ct.model.opennebula.cloud import WORKER_IMAGE, CloudNetwork, is_published
from b2ct.model.ports import SLURMD_PORT
from b2ct.model.services.batch import BATCH_HOMES
from b2ct.text.suggest import did_you_mean

_SECTION: Final = "batch"
_WORKERS: Final = "workers"


def controller(report: Report) -> None:
    """The controller runs on a control node with Debian, whose disk its users cannot fill."""
    site = report.site
    workers = batch_workers(site)
    if not workers:
        if site.batch.model_fields_set:
            report.note(
                (_SECTION,),
                "Slurm starts no workers, so this section is not used",
                f"write started_by: slurm in {_WORKERS}, or remove the section",
            )
        return
    control = site.with_role(Role.CONTROL)
    name = batch_node(site)
    place: YamlPath = (_SECTION, "node")
    if name not in control:
        if site.batch.node is not None:
            hint = did_you_mean(site.batch.node, control)
            report.problem(place, f"{name!r} is not a control node", hint, depends_on=[("nodes",)])
        return
    release = site.release_of(site.nodes[name])
    if release.family is not Family.DEBIAN:
        report.problem(
            place if site.batch.node else (_WORKERS, next(iter(workers)), "started_by"),
            f"the Slurm controller needs Debian; {name} has {release.title}",
            "name a control node with Debian: batch: {node: …}",
            depends_on=[("install", "release"), ("nodes",)],
        )
    if site.batch.node is None and front_end_pair(site) is not None:
        report.note(
            (_WORKERS, next(iter(workers)), "started_by"),
            f"the Slurm controller and the home directories stay on {name} in a failover, so the"
            " batch queue stops while that node is down",
            f"to confirm the node, write batch: {{node: {name}}}",
            depends_on=[("ha",), ("nodes",)],
        )
    pair = pair_of(site, site.resolved[name])
    if pair is not None and pair.mounts(BATCH_HOMES):
        report.note(
            ("ha", "volumes"),
            f"{BATCH_HOMES} fails over, but the Slurm controller stays on {name}: jobs would lose"
            " their files",
            f"use a volume of {name} with purpose: data for it",
            depends_on=[("nodes",)],
        )
    elif (site.batch.users or site.grid) and not any(
        volume.mount == BATCH_HOMES for volume in site.resolved[name].volumes.values()
    ):
        files = "the users' home directories" if site.batch.users else "the files of grid jobs"
        report.note(
            (_SECTION, "users") if site.batch.users else ("grid",),
            f"{files} are in {BATCH_HOMES} on {name}, which has no volume for them:"
            " they could fill the system disk",
            f"add a volume with mount: {BATCH_HOMES}",
            depends_on=[("hardware",), ("nodes",)],
        )


def users(report: Report) -> None:
    """Each user has one account, which no admin has."""
    admins = {admin.name for admin in report.site.site.admins}
    seen: set[str] = set()
    for position, user in enumerate(report.site.batch.users):
        path: YamlPath = (_SECTION, "users", position, "name")
        if user.name in admins:
            report.problem(
                path,
                f"{user.name!r} is an admin, whose home directory the workers do not have",
                "choose another login name for submitting jobs",
                depends_on=[("site", "admins")],
            )
        elif user.name in seen:
            report.problem(path, f"{user.name!r} is listed twice", "remove one of the two")
        seen.add(user.name)


def shares(report: Report) -> None:
    """With fair share, each user is in a group that has a share."""
    batch = report.site.batch
    if "root" in batch.shares:
        report.problem(
            (_SECTION, "shares", "root"), "Slurm has an account 'root'", "choose another name"
        )
    for position, user in enumerate(batch.users):
        path: YamlPath = (_SECTION, "users", position)
        if user.group is None and batch.shares:
            report.problem(
                path,
                f"{user.name!r} is in no group, and would get no share of the workers",
                f"add group: with one of {', '.join(batch.shares)}",
                depends_on=[(*path, "group")],
            )
        elif user.group is not None and user.group not in batch.shares:
            report.problem(
                (*path, "group"),
                f"the group {user.group!r} has no share",
                did_you_mean(user.group, batch.shares)
                if batch.shares
                else f"add shares: {{{user.group}: 1}}",
                depends_on=[(_SECTION, "shares")],
            )


def images(report: Report) -> None:
    """The workers' image has Slurm's daemon."""
    for name, one in batch_workers(report.site).items():
        image = report.site.opennebula.images.get(one.image)
        ident = image.cloud_image if image is not None else None
        # A published image may be one for workers, with Slurm's daemon.
        if ident is not None and ident != WORKER_IMAGE and not is_published(ident):
            report.problem(
                (_WORKERS, name, "image"),
                f"{one.image!r} is a distribution's cloud image, without Slurm's daemon",
                f"name an image with cloud_image: {WORKER_IMAGE}",
                depends_on=[("opennebula", "images", one.image)],
            )


def reach(report: Report) -> None:
    """The controller and its workers can reach each other."""
    site = report.site
    node = site.resolved.get(batch_node(site) or "")
    for name, one in batch_workers(site).items():
        virtual = virtual_networks(site).get(one.network)
        if node is None or virtual is None:
            continue
        path: YamlPath = (_WORKERS, name, "network")
        below = virtual.network or one.network
        network = site.networks.get(below)
        attached = below in (link.network_name for link in node.links)
        if network is not None and network.nat:
            report.problem(
                path,
                f"{one.network!r} has NAT, so the Slurm controller cannot connect to its workers",
                "name a network without nat",
                depends_on=[("networks", below)],
            )
        elif network is not None and not attached and not _has_gateway(network):
            report.problem(
                path,
                f"workers in {one.network!r} cannot reach the Slurm controller on {node.name}: the"
                " network has no gateway, and the node is not attached to it",
                f"attach {node.name} to the network, or name another one",
                depends_on=[("networks", below), ("nodes", node.name), ("hardware",)],
            )
        if _closed(site, virtual):
            report.problem(
                path,
                f"the security groups of {one.network!r} do not let the Slurm controller connect"
                f" to TCP port {SLURMD_PORT} of its workers",
                "allow it in a rule:"
                f" {{protocol: tcp, direction: inbound, ports: '{SLURMD_PORT}'}}",
                depends_on=[("opennebula",)],
            )


def _has_gateway(network: Network) -> bool:
    return any(side is not None and side.gateway for side in (network.ipv4, network.ipv6))


def _closed(site: Site, network: CloudNetwork) -> bool:
    """Whether the groups of a network are known, and none of their rules opens slurmd's port."""
    groups = [site.opennebula.security_groups.get(name) for name in network.security_groups or ()]
    if not groups:
        return False
    for group in groups:
        if group is None or any(rule.opens("inbound", SLURMD_PORT) for rule in group.rules):
            return False
    return True

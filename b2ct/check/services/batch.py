"""Rules about the batch queue: its controller can run, and its workers can reach it."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.derived.batch_resolved import batch_node, batch_workers
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.pair import front_end_pair, pair_of
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Role, Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import WORKER_IMAGE, CloudNetwork, is_published
from b2ct.model.ports import SLURMD_PORT
from b2ct.model.services.batch import BATCH_HOMES
from b2ct.shared.suggest import did_you_mean

_BATCH_SECTION: Final = "batch"
_WORKERS_SECTION: Final = "workers"


def check_controller(report: Report) -> None:
    """Check that Slurm's controller is a Debian control node with a volume for user files.

    Without that volume, users could fill the system disk. The controller does not fail over with an
    HA pair, so the volume must not either.
    """
    site = report.site
    workers = batch_workers(site)
    if not workers:
        if site.batch.model_fields_set:
            report.note(
                (_BATCH_SECTION,),
                "Slurm starts no workers, so this section is not used",
                f"write started_by: slurm in {_WORKERS_SECTION}, or remove the section",
            )
        return
    control_nodes = site.with_role(Role.CONTROL)
    name = batch_node(site)
    node_path: YamlPath = (_BATCH_SECTION, "node")
    if name not in control_nodes:
        if site.batch.node is not None:
            hint = did_you_mean(site.batch.node, control_nodes)
            report.problem(
                node_path, f"{name!r} is not a control node", hint, depends_on=[("nodes",)]
            )
        return
    release = site.release_of(site.nodes[name])
    if release.family is not Family.DEBIAN:
        report.problem(
            node_path if site.batch.node else (_WORKERS_SECTION, next(iter(workers)), "started_by"),
            f"the Slurm controller needs Debian; {name} has {release.title}",
            "name a control node with Debian: batch: {node: …}",
            depends_on=[("install", "release"), ("nodes",)],
        )
    if site.batch.node is None and front_end_pair(site) is not None:
        report.note(
            (_WORKERS_SECTION, next(iter(workers)), "started_by"),
            f"the Slurm controller and the home directories stay on {name} in a failover, so the"
            " batch queue stops while that node is down",
            f"to confirm the node, write batch: {{node: {name}}}",
            depends_on=[("ha",), ("nodes",)],
        )
    ha_pair = pair_of(site, site.resolved[name])
    if ha_pair is not None and ha_pair.mounts(BATCH_HOMES):
        report.risk(
            Risk.BATCH_HOMES_FAIL_OVER,
            ("ha", "volumes"),
            f"{BATCH_HOMES} fails over, but the Slurm controller stays on {name}: jobs would lose"
            " their files",
            f"use a volume of {name} with purpose: data for it",
            depends_on=[("nodes",)],
        )
    elif (site.batch.users or site.grid) and not any(
        volume.mount == BATCH_HOMES for volume in site.resolved[name].volumes.values()
    ):
        files_text = "the users' home directories" if site.batch.users else "the files of grid jobs"
        report.risk(
            Risk.BATCH_HOMES_ON_SYSTEM_DISK,
            (_BATCH_SECTION, "users") if site.batch.users else ("grid",),
            f"{files_text} are in {BATCH_HOMES} on {name}, which has no volume for them:"
            " they could fill the system disk",
            f"add a volume with mount: {BATCH_HOMES}",
            depends_on=[("hardware",), ("nodes",)],
        )


def check_users(report: Report) -> None:
    """Check that batch users have distinct names, and that none is an admin."""
    admins = {admin.name for admin in report.site.site.admins}
    seen_names: set[str] = set()
    for position, user in enumerate(report.site.batch.users):
        path: YamlPath = (_BATCH_SECTION, "users", position, "name")
        if user.name in admins:
            report.problem(
                path,
                f"{user.name!r} is an admin, whose home directory the workers do not have",
                "choose another login name for submitting jobs",
                depends_on=[("site", "admins")],
            )
        elif user.name in seen_names:
            report.problem(path, f"{user.name!r} is listed twice", "remove one of the two")
        seen_names.add(user.name)


def check_shares(report: Report) -> None:
    """Check that, with fair share, each user is in a group that has a share."""
    batch = report.site.batch
    if "root" in batch.shares:
        report.problem(
            (_BATCH_SECTION, "shares", "root"), "Slurm has an account 'root'", "choose another name"
        )
    for position, user in enumerate(batch.users):
        path: YamlPath = (_BATCH_SECTION, "users", position)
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
                depends_on=[(_BATCH_SECTION, "shares")],
            )


def check_worker_images(report: Report) -> None:
    """Check that batch workers do not use a plain cloud image, which lacks slurmd."""
    for name, workers in batch_workers(report.site).items():
        image = report.site.opennebula.images.get(workers.image)
        cloud_image = image.cloud_image if image is not None else None
        # A published image may be a worker image that has slurmd.
        if (
            cloud_image is not None
            and cloud_image != WORKER_IMAGE
            and not is_published(cloud_image)
        ):
            report.problem(
                (_WORKERS_SECTION, name, "image"),
                f"{workers.image!r} is a distribution's cloud image, without Slurm's daemon",
                f"name an image with cloud_image: {WORKER_IMAGE}",
                depends_on=[("opennebula", "images", workers.image)],
            )


def check_connectivity(report: Report) -> None:
    """Check that the Slurm controller and its workers can reach each other."""
    site = report.site
    node = site.resolved.get(batch_node(site) or "")
    for name, workers in batch_workers(site).items():
        virtual_network = virtual_networks(site).get(workers.network)
        if node is None or virtual_network is None:
            continue
        path: YamlPath = (_WORKERS_SECTION, name, "network")
        network_name = virtual_network.network or workers.network
        network = site.networks.get(network_name)
        is_attached = network_name in (link.network_name for link in node.links)
        if network is not None and network.nat:
            report.problem(
                path,
                f"{workers.network!r} has NAT, so the Slurm controller cannot connect to"
                " its workers",
                "name a network without nat",
                depends_on=[("networks", network_name)],
            )
        elif network is not None and not is_attached and not network.has_gateway:
            report.problem(
                path,
                f"workers in {workers.network!r} cannot reach the Slurm controller on"
                f" {node.name}: the network has no gateway, and the node is not attached to it",
                f"attach {node.name} to the network, or name another one",
                depends_on=[("networks", network_name), ("nodes", node.name), ("hardware",)],
            )
        if _blocks_slurmd(site, virtual_network):
            report.problem(
                path,
                f"the security groups of {workers.network!r} do not let the Slurm controller"
                f" connect to TCP port {SLURMD_PORT} of its workers",
                "allow it in a rule:"
                f" {{protocol: tcp, direction: inbound, ports: '{SLURMD_PORT}'}}",
                depends_on=[("opennebula",)],
            )


def _blocks_slurmd(site: Site, network: CloudNetwork) -> bool:
    """Return whether a network's security groups are all known, and none opens slurmd's port."""
    groups = [site.opennebula.security_groups.get(name) for name in network.security_groups or ()]
    if not groups:
        return False
    for group in groups:
        if group is None or any(rule.opens("inbound", SLURMD_PORT) for rule in group.rules):
            return False
    return True

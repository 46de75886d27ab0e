"""Rules about workers: an organisation can start them, and the site has capacity for them."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import address_ranges, virtual_networks
from b2ct.derived.datastore_folders import datastore_location, datastore_root_mount
from b2ct.derived.datastores import datastores
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site, format_size
from b2ct.model.opennebula.cloud import (
    BUILTIN_GROUPS,
    BUILTIN_USERS,
    WORKER_IMAGE,
    CloudImage,
    DatastoreType,
)
from b2ct.model.services.workers import ORGANISATIONS, StartedBy
from b2ct.model.vault_values import vault_variable
from b2ct.shared.suggest import did_you_mean, nearest

_WORKERS_SECTION: Final = "workers"
_OPENNEBULA_SECTION: Final = "opennebula"
#: A DIRAC pilot takes jobs of up to a day by default (JobDescription, DefaultCPUTime), and the
#: worker also needs time to start and to upload.
_MIN_PILOT_HOURS: Final = 25


def check_organisations(report: Report) -> None:
    """Check the organisation of each ``workers`` entry, which becomes an OpenNebula group.

    It must not be a built-in group, which has more rights than workers need. Unless b2ct knows the
    organisation, the entry must list its CVMFS repositories.
    """
    for name, workers in report.site.workers.items():
        path: YamlPath = (_WORKERS_SECTION, name, "organisation")
        if workers.organisation in BUILTIN_GROUPS:
            report.problem(
                path,
                f"{workers.organisation!r} is a group of OpenNebula's own, with more rights than"
                " workers need",
                "write the organisation's name, such as belle",
            )
        elif workers.organisation not in ORGANISATIONS and workers.repositories is None:
            suggestion = nearest(workers.organisation, ORGANISATIONS)
            report.problem(
                path,
                f"unknown organisation {workers.organisation!r}",
                f"did you mean {suggestion!r}?"
                if suggestion
                else "list the CVMFS repositories that its jobs need: repositories: [...]",
            )


def check_name_conflicts(report: Report) -> None:
    """Check that no other OpenNebula user or template has the name of a ``workers`` entry."""
    cloud = report.site.opennebula
    for name in report.site.workers:
        if name in BUILTIN_USERS:
            report.problem(
                (_WORKERS_SECTION, name),
                f"{name!r} is a user of OpenNebula's own",
                "choose another name",
            )
        for section in ("users", "templates"):
            if name in getattr(cloud, section):
                report.problem(
                    (_OPENNEBULA_SECTION, section, name),
                    f"line {report.line((_WORKERS_SECTION, name))} already describes it, in"
                    f" {_WORKERS_SECTION}",
                    "remove it here, or choose another name",
                )


def check_images(report: Report) -> None:
    """Check that each worker's image exists, and that several VMs can boot from it at once."""
    cloud = report.site.opennebula
    for name, workers in report.site.workers.items():
        path: YamlPath = (_WORKERS_SECTION, name, "image")
        image = cloud.images.get(workers.image)
        if image is None:
            suggestion = nearest(workers.image, cloud.images)
            report.problem(
                path,
                f"unknown image {workers.image!r}",
                f"did you mean {suggestion!r}?"
                if suggestion
                else (
                    f"add it to {_OPENNEBULA_SECTION}.images, such as worker:"
                    f" {{cloud_image: {WORKER_IMAGE}}}"
                ),
                depends_on=[(_OPENNEBULA_SECTION,)],
            )
        elif reason := _why_unsuitable(image):
            report.problem(
                path,
                f"{workers.image!r} is {reason}",
                "name another image",
                depends_on=[(_OPENNEBULA_SECTION, "images", workers.image)],
            )


def _why_unsuitable(image: CloudImage) -> str:
    """Return why workers cannot boot from an image; empty if they can."""
    if image.persistent:
        return "persistent, so only one VM can use it"
    if image.type != "os":
        return "not an image of a system"
    return "an empty disk" if image.size is not None else ""


def check_lifetime(report: Report) -> None:
    """Check that a DIRAC worker lives longer than the pilot that runs jobs on it."""
    for name, workers in report.site.workers.items():
        if workers.started_by is StartedBy.DIRAC and workers.lifetime_hours < _MIN_PILOT_HOURS:
            report.problem(
                (_WORKERS_SECTION, name, "lifetime_hours"),
                f"{workers.lifetime_hours} hours are too short: DIRAC's pilots take jobs"
                " of 24 hours",
                f"write {_MIN_PILOT_HOURS} or more",
            )


def check_capacity(report: Report) -> None:
    """Check that all workers fit into their networks' addresses and the hypervisors' disks."""
    site = report.site
    networks = virtual_networks(site)
    workers_by_network: dict[str, list[str]] = {}
    for name, workers in site.workers.items():
        if workers.network in networks:
            workers_by_network.setdefault(workers.network, []).append(name)
            continue
        report.problem(
            (_WORKERS_SECTION, name, "network"),
            f"unknown virtual network {workers.network!r}",
            did_you_mean(workers.network, networks) or "give a network vm_ranges",
            depends_on=[("networks",), (_OPENNEBULA_SECTION,)],
        )
    for network, names in workers_by_network.items():
        ranges = address_ranges(site, network, networks[network])
        worker_count = sum(site.workers[name].number for name in names)
        address_count = sum(address_range.size for address_range in ranges)
        if worker_count > address_count:
            report.problem(
                (_WORKERS_SECTION, names[-1], "number"),
                f"{short_list(names)} need {worker_count} addresses, {network!r} has"
                f" {address_count}",
                "write a smaller number, or give the network larger vm_ranges",
                depends_on=[("networks", network), (_OPENNEBULA_SECTION, "virtual_networks")],
            )
    _check_disk_space(report)


def _check_disk_space(report: Report) -> None:
    """Check that the workers' disks fit on the hypervisors' local disks, if sizes are known."""
    site = report.site
    needed_bytes = sum(workers.number * workers.size.disk for workers in site.workers.values())
    available_bytes = _local_disk_space(site)
    if site.workers and available_bytes is not None and needed_bytes > available_bytes:
        report.problem(
            (_WORKERS_SECTION, list(site.workers)[-1], "size", "disk"),
            f"all workers need {format_size(needed_bytes)}, the hypervisors have"
            f" {format_size(available_bytes)} for {datastore_location(site)}",
            "write a smaller number or disk",
            depends_on=[("nodes",), ("hardware",), (_OPENNEBULA_SECTION, "datastores")],
        )


def _local_disk_space(site: Site) -> int | None:
    """Return the bytes for VM disks on all hypervisors' local disks, or None if unknown."""
    stores = datastores(site)
    if any(stores[name].type is DatastoreType.SYSTEM for name in site.opennebula.datastores):
        return None  # on a SAN or another server, whose size the site file does not say
    total = 0
    for node in site.resolved.values():
        if Role.HYPERVISOR not in node.roles:
            continue
        size_by_mount = {
            volume.mount: volume.size for volume in node.volumes.values() if volume.mount
        }
        datastore_mount = datastore_root_mount(site, node.name)
        size = size_by_mount.get(datastore_mount, "rest")
        holding_groups = (
            candidate
            for candidate in node.groups
            if any(volume.mount == datastore_mount for volume in candidate.volumes.values())
        )
        group = next(holding_groups, node.groups[0])
        if group.disk is None or group.disk.size is None:
            return None
        if isinstance(size, int):
            total += size
        else:  # the volume takes the rest of the disk
            sizes = (volume.size for volume in group.volumes.values())
            fixed_bytes = sum(volume_size for volume_size in sizes if isinstance(volume_size, int))
            total += group.disk.usable(group.disk.size) - fixed_bytes
    return total


def check_dirac_templates(report: Report) -> None:
    """Check that CPU and MEMORY are whole numbers in each VM template that DIRAC can see.

    DIRAC reads all templates that its users may use. If it cannot parse one, it starts no workers
    at all.
    """
    site = report.site
    dirac_groups = {
        workers.organisation
        for workers in site.workers.values()
        if workers.started_by is StartedBy.DIRAC
    }
    if not dirac_groups:
        return
    site_templates = site.opennebula.templates
    for name, template in with_workers(site).templates.items():
        path: YamlPath = (
            (_OPENNEBULA_SECTION, "templates", name)
            if name in site_templates
            else (_WORKERS_SECTION, name)
        )
        mode = template.mode or "600"
        group_bits, other_bits = int(mode[1]), int(mode[2])
        is_visible = other_bits & 4 or (
            template.group in dirac_groups and group_bits & 4
        )  # 4 is USE
        for key in ("CPU", "MEMORY"):
            value = template.attributes.get(key)
            if (
                is_visible
                and value is not None
                and not (str(value).isdigit() or vault_variable(value))
            ):
                hide_hint = "or hide the template from other groups: mode: '640'"
                report.problem(
                    (*path, "attributes", key),
                    f"DIRAC cannot read {value}, and would start no workers at all",
                    f"write a whole number, {hide_hint}"
                    if name in site_templates
                    else "write a whole number",
                )

"""Rules about workers: an organisation can start them, and the site has room for them."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import address_ranges, virtual_networks
from b2ct.derived.datastore_folders import holding_mount, location
from b2ct.derived.datastores import datastores
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site, format_size
from b2ct.model.opennebula.cloud import (
    OWN_GROUPS,
    OWN_USERS,
    WORKER_IMAGE,
    CloudImage,
    DatastoreType,
)
from b2ct.model.services.workers import ORGANISATIONS, StartedBy
from b2ct.model.vault_values import vault_variable
from b2ct.text.suggest import did_you_mean, nearest

_SECTION: Final = "workers"
_CLOUD: Final = "opennebula"
#: A pilot of DIRAC takes jobs of up to a day, unless they say otherwise (JobDescription,
#: DefaultCPUTime), and the worker starts before and uploads after them.
_PILOT_H: Final = 25


def organisations(report: Report) -> None:
    """Each organisation is known, or its repositories are; and its group has no further rights."""
    for name, one in report.site.workers.items():
        path: YamlPath = (_SECTION, name, "organisation")
        if one.organisation in OWN_GROUPS:
            report.problem(
                path,
                f"{one.organisation!r} is a group of OpenNebula's own, with more rights than"
                " workers need",
                "write the organisation's name, such as belle",
            )
        elif one.organisation not in ORGANISATIONS and one.repositories is None:
            near = nearest(one.organisation, ORGANISATIONS)
            report.problem(
                path,
                f"unknown organisation {one.organisation!r}",
                f"did you mean {near!r}?"
                if near
                else "list the CVMFS repositories that its jobs need: repositories: [...]",
            )


def names(report: Report) -> None:
    """Nothing else in OpenNebula has the name of the workers' user or template."""
    cloud = report.site.opennebula
    for name in report.site.workers:
        if name in OWN_USERS:
            report.problem(
                (_SECTION, name), f"{name!r} is a user of OpenNebula's own", "choose another name"
            )
        for section in ("users", "templates"):
            if name in getattr(cloud, section):
                report.problem(
                    (_CLOUD, section, name),
                    f"line {report.line((_SECTION, name))} already describes it, in {_SECTION}",
                    "remove it here, or choose another name",
                )


def images(report: Report) -> None:
    """A worker boots from an image that several machines can use at the same time."""
    cloud = report.site.opennebula
    for name, one in report.site.workers.items():
        path: YamlPath = (_SECTION, name, "image")
        image = cloud.images.get(one.image)
        if image is None:
            near = nearest(one.image, cloud.images)
            report.problem(
                path,
                f"unknown image {one.image!r}",
                f"did you mean {near!r}?"
                if near
                else f"add it to {_CLOUD}.images, such as worker: {{cloud_image: {WORKER_IMAGE}}}",
                depends_on=[(_CLOUD,)],
            )
        elif fault := _unfit(image):
            report.problem(
                path,
                f"{one.image!r} is {fault}",
                "name another image",
                depends_on=[(_CLOUD, "images", one.image)],
            )


def _unfit(image: CloudImage) -> str:
    """Return why workers cannot boot from an image; empty if they can."""
    if image.persistent:
        return "persistent, so only one VM can use it"
    if image.type != "os":
        return "not an image of a system"
    return "an empty disk" if image.size is not None else ""


def lifetime(report: Report) -> None:
    """A worker lives longer than the pilot that runs jobs on it."""
    for name, one in report.site.workers.items():
        if one.started_by is StartedBy.DIRAC and one.lifetime_hours < _PILOT_H:
            report.problem(
                (_SECTION, name, "lifetime_hours"),
                f"{one.lifetime_hours} hours are too short: DIRAC's pilots take jobs of 24 hours",
                f"write {_PILOT_H} or more",
            )


def room(report: Report) -> None:
    """The networks have addresses, and the hypervisors disks, for all workers."""
    site = report.site
    networks = virtual_networks(site)
    users: dict[str, list[str]] = {}
    for name, one in site.workers.items():
        if one.network in networks:
            users.setdefault(one.network, []).append(name)
            continue
        report.problem(
            (_SECTION, name, "network"),
            f"unknown virtual network {one.network!r}",
            did_you_mean(one.network, networks) or "give a network vm_ranges",
            depends_on=[("networks",), (_CLOUD,)],
        )
    for network, names in users.items():
        ranges = address_ranges(site, network, networks[network])
        number = sum(site.workers[name].number for name in names)
        addresses = sum(address_range.size for address_range in ranges)
        if number > addresses:
            report.problem(
                (_SECTION, names[-1], "number"),
                f"{short_list(names)} need {number} addresses, {network!r} has {addresses}",
                "write a smaller number, or give the network larger vm_ranges",
                depends_on=[("networks", network), (_CLOUD, "virtual_networks")],
            )
    _disks(report)


def _disks(report: Report) -> None:
    site = report.site
    needed = sum(one.number * one.size.disk for one in site.workers.values())
    own_room = _disk_room(site)
    if site.workers and own_room is not None and needed > own_room:
        report.problem(
            (_SECTION, list(site.workers)[-1], "size", "disk"),
            f"all workers need {format_size(needed)}, the hypervisors have {format_size(own_room)}"
            f" for {location(site)}",
            "write a smaller number or disk",
            depends_on=[("nodes",), ("hardware",), (_CLOUD, "datastores")],
        )


def _disk_room(site: Site) -> int | None:
    """Return the room for virtual machines on the hypervisors' own disks; None if unknown."""
    stores = datastores(site)
    if any(stores[name].type is DatastoreType.SYSTEM for name in site.opennebula.datastores):
        return None  # on a SAN or another server, whose size the site file does not say
    total = 0
    for node in site.resolved.values():
        if Role.HYPERVISOR not in node.roles:
            continue
        mounts = {volume.mount: volume.size for volume in node.volumes.values() if volume.mount}
        holder = holding_mount(site, node.name)
        size = mounts.get(holder, "rest")
        holding_groups = (
            candidate
            for candidate in node.groups
            if any(volume.mount == holder for volume in candidate.volumes.values())
        )
        group = next(holding_groups, node.groups[0])
        if group.disk is None or group.disk.size is None:
            return None
        if isinstance(size, int):
            total += size
        else:  # the volume takes the rest of the disk
            sizes = (volume.size for volume in group.volumes.values())
            others = sum(volume_size for volume_size in sizes if isinstance(volume_size, int))
            total += group.disk.usable(group.disk.size) - others
    return total


def readable(report: Report) -> None:
    """DIRAC can read all templates that its users see: one that it cannot stops all submissions."""
    site = report.site
    served = {
        one.organisation for one in site.workers.values() if one.started_by is StartedBy.DIRAC
    }
    if not served:
        return
    own = site.opennebula.templates
    for name, template in with_workers(site).templates.items():
        path: YamlPath = (_CLOUD, "templates", name) if name in own else (_SECTION, name)
        mode = template.mode or "600"
        group_bits, other_bits = int(mode[1]), int(mode[2])
        seen = other_bits & 4 or (template.group in served and group_bits & 4)  # 4 is USE
        for key in ("CPU", "MEMORY"):
            value = template.attributes.get(key)
            if seen and value is not None and not (str(value).isdigit() or vault_variable(value)):
                hide = "or hide the template from other groups: mode: '640'"
                report.problem(
                    (*path, "attributes", key),
                    f"DIRAC cannot read {value}, and would start no workers at all",
                    f"write a whole number, {hide}" if name in own else "write a whole number",
                )

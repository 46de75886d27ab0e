"""Rules about the objects inside OpenNebula: each name that one uses exists."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from b2ct.check.named import report_missing
from b2ct.check.opennebula.readers import places
from b2ct.check.report import Report
from b2ct.derived import host_failure
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.datastores import BUILT_IN, DEFAULT_CLUSTER
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.model.opennebula.cloud import (
    DIRECTORY_DRIVERS,
    NO_CLUSTER_IDS,
    OWN_GROUPS,
    OWN_USERS,
    WORKER_IMAGE,
    DatastoreType,
    Quota,
    is_published,
)
from b2ct.model.opennebula.lines import is_newer_than_table
from b2ct.text.suggest import did_you_mean

#: What a fresh OpenNebula holds.
_CLUSTERS = (DEFAULT_CLUSTER,)
_CLOUD = "opennebula"


def _known(report: Report, path: YamlPath, what: str, name: str, known: Collection[str]) -> None:
    if name not in known:
        report.problem(
            path,
            f"unknown {what} {name!r}",
            did_you_mean(name, known),
            depends_on=[path[:1]],
        )


def _all_known(
    report: Report, path: YamlPath, what: str, names: Iterable[str] | None, known: Collection[str]
) -> None:
    for position, name in enumerate(names or ()):
        _known(report, (*path, position), what, name, known)


def _people(report: Report) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of all users and groups, also those of workers."""
    cloud = with_workers(report.site)
    return (*OWN_USERS, *cloud.users), (*OWN_GROUPS, *cloud.groups)


def hosts(report: Report) -> None:
    """A host of OpenNebula is a hypervisor of the site."""
    site = report.site
    hypervisors = site.with_role(Role.HYPERVISOR)
    for name in site.opennebula.hosts:
        path: YamlPath = (_CLOUD, "hosts", name)
        if name in site.nodes and name not in hypervisors:
            report.problem(
                path,
                f"{name!r} is not a hypervisor",
                "give it the role hypervisor, or remove it here",
                depends_on=[("nodes", name)],
            )
        elif name not in site.nodes:
            report_missing(report, "nodes", path, name, hypervisors)


def clusters(report: Report) -> None:
    """Each cluster that is named exists."""
    cloud = report.site.opennebula
    known = (*_CLUSTERS, *cloud.clusters)
    for name, host in cloud.hosts.items():
        if host.cluster is not None:
            _known(report, (_CLOUD, "hosts", name, "cluster"), "cluster", host.cluster, known)
    for section in ("datastores", "virtual_networks"):
        for name, one in getattr(cloud, section).items():
            path: YamlPath = (_CLOUD, section, name, "clusters")
            _all_known(report, path, "cluster", one.clusters, known)


def images(report: Report) -> None:
    """An image has one source of its data, and a cloud image is in the catalogue."""
    for name, image in report.site.opennebula.images.items():
        path: YamlPath = (_CLOUD, "images", name)
        sources = [
            key for key in ("cloud_image", "path", "size") if getattr(image, key) is not None
        ]
        if image.existing:
            for key in (*sources, "format", "group", "mode", "attributes"):
                if getattr(image, key):
                    message = "b2ct neither creates nor changes an image with existing: true"
                    report.problem((*path, key), message, "remove one of the two")
            continue
        if not sources:
            report.problem(
                path,
                "has no data: neither cloud_image, path nor size is there",
                "write for example cloud_image: debian-13-cloud, size: 20GiB for an empty one,"
                " or existing: true for one that OpenNebula has already",
            )
        for other in sources[1:]:
            report.problem(
                (*path, other), f"the image has its data from {sources[0]}", "remove one of the two"
            )
        if image.cloud_image not in (None, WORKER_IMAGE):
            _cloud_image(report, (*path, "cloud_image"), image.cloud_image)


def _cloud_image(report: Report, path: YamlPath, ident: str) -> None:
    if is_published(ident):
        if not report.site.opennebula.publishers:
            report.problem(
                path,
                f"{ident!r} is a published image, and the site trusts no publisher",
                "add opennebula.publishers: {NAME: {address: https://…, key: RW…}}",
                depends_on=[(_CLOUD, "publishers")],
            )
        return
    # Only sites with cloud images need the catalogue.
    from b2ct.vendor.catalogue import BaseKind, load_catalogue

    try:
        catalogue = load_catalogue()
    except B2ctError:
        return  # `b2ct base` and `b2ct deploy` report what is wrong in the admin's own catalogue
    known = [entry.id for entry in catalogue.entries if entry.kind is BaseKind.CLOUD_IMAGE]
    if catalogue.find(ident) is None:
        # No problem: the admin who added it to a catalogue of his own may use another machine.
        report.note(
            path, f"{ident!r} is not in this workstation's catalogue", did_you_mean(ident, known)
        )
    elif ident not in known:
        report.problem(
            path, f"{ident!r} is an installer, not a cloud image", did_you_mean(ident, known)
        )


def test_template(report: Report) -> None:
    """The template of the test machine is one of the site's."""
    cloud = report.site.opennebula
    if cloud.test_template is not None:
        path: YamlPath = (_CLOUD, "test_template")
        known = with_workers(report.site).templates
        _known(report, path, "template", cloud.test_template, known)


def people(report: Report) -> None:
    """Users, groups and owners that are named exist."""
    cloud = report.site.opennebula
    users, groups = _people(report)
    for name, user in cloud.users.items():
        path: YamlPath = (_CLOUD, "users", name)
        _all_known(report, (*path, "groups"), "group", user.groups, groups)
        if user.auth_driver in DIRECTORY_DRIVERS and "groups" in user.model_fields_set:
            report.note(
                (*path, "groups"),
                f"counts only until the first login: then the driver {user.auth_driver} sets them",
                "remove it, and map the directory's groups to those of OpenNebula",
                depends_on=[(*path, "auth_driver")],
            )
    for name, group in cloud.groups.items():
        for position, admin in enumerate(group.admins or ()):
            path = (_CLOUD, "groups", name, "admins", position)
            _known(report, path, "user", admin, users)
            if admin in cloud.users and name not in cloud.users[admin].groups:
                report.problem(
                    path,
                    f"{admin!r} is not in the group, so cannot administer it",
                    f"add {name!r} to the user's groups",
                )
    for section in (
        "datastores",
        "virtual_networks",
        "images",
        "templates",
        "security_groups",
        "backup_jobs",
    ):
        for name, one in getattr(cloud, section).items():
            path = (_CLOUD, section, name)
            if one.owner is not None:
                _known(report, (*path, "owner"), "user", one.owner, users)
            if one.group is not None:
                _known(report, (*path, "group"), "group", one.group, groups)


def _quotas(report: Report) -> Iterator[tuple[YamlPath, Quota]]:
    for section in ("groups", "users"):
        for name, one in getattr(report.site.opennebula, section).items():
            if one.quota is not None:
                yield (_CLOUD, section, name, "quota"), one.quota


def quotas(report: Report) -> None:
    """Each object that a quota limits exists, and oned counts its use."""
    cloud = report.site.opennebula
    stores = all_datastores(report.site)
    known = {
        "clusters": (*_CLUSTERS, *cloud.clusters),
        "datastores": (*BUILT_IN, *cloud.datastores),
        "networks": tuple(virtual_networks(report.site)),
        "images": tuple(cloud.images),
    }
    for path, quota in _quotas(report):
        for what, names in known.items():
            for limited in getattr(quota, what):
                noun = "virtual network" if what == "networks" else what[:-1]
                _known(report, (*path, what, limited), noun, limited, names)
        if path[2] == "oneadmin" and quota != Quota():
            report.fault(path, "OpenNebula has no limits for oneadmin", "remove it")
        if quota.clusters and cloud.line.name == "6.10":
            report.problem(
                (*path, "clusters"),
                f"OpenNebula {cloud.version} has no quotas for a cluster",
                "remove it, or upgrade to 7.0 or newer",
                depends_on=[(_CLOUD, "version")],
            )
        for name in quota.datastores:
            if name in stores and stores[name].type is DatastoreType.SYSTEM:
                report.note(
                    (*path, "datastores", name),
                    "limits nothing: OpenNebula counts only images, and this datastore has none",
                    "write vm: {SYSTEM_DISK_SIZE: …} instead",
                    depends_on=[(_CLOUD, "datastores")],
                )


def metrics(report: Report) -> None:
    """Each limit has a name that oned keeps: it drops the others without an error."""
    cloud = report.site.opennebula
    added = cloud.settings.get("QUOTA_VM_ATTRIBUTE", ())
    own: list[str] = []
    for attribute in added if isinstance(added, tuple) else (added,):
        own += [f"{attribute}".upper(), f"RUNNING_{attribute}".upper()]
    for path, quota in _quotas(report):
        for option in Quota.model_fields:
            table = places()[f"quota/{option}"]
            known = [name for name, read in table.items() if cloud.line.name in read.lines]
            hint = f"choose from: {', '.join(known)}"
            if option in ("vm", "clusters"):
                known += own
                hint = f"choose from: {', '.join(known)}; settings.QUOTA_VM_ATTRIBUTE adds others"
            written = getattr(quota, option)
            limits_by_object = {"": written} if option == "vm" else written
            for name, limits in limits_by_object.items():
                for metric in limits:
                    if metric in known:
                        continue
                    where = (*path, option, name, metric) if name else (*path, option, metric)
                    if metric == "CLUSTER_IDS":
                        report.fault(where, *NO_CLUSTER_IDS)
                    elif not is_newer_than_table(cloud.version):
                        report.fault(
                            where,
                            f"limits nothing: OpenNebula {cloud.version} has no such quota",
                            hint,
                            depends_on=[(_CLOUD, "version"), (_CLOUD, "settings")],
                        )


def acls(report: Report) -> None:
    """The users, groups and clusters of an ACL rule exist, and no rule is written twice."""
    cloud = report.site.opennebula
    seen: dict[tuple[object, ...], int] = {}
    users, groups = _people(report)
    known = {
        "@": ("group", groups),
        "#": ("user", users),
        "%": ("cluster", (*_CLUSTERS, *cloud.clusters)),
    }
    for position, rule in enumerate(cloud.acls):
        path: YamlPath = (_CLOUD, "acls", position)
        for key, signs in (("users", "@#"), ("which", "@%")):
            text = getattr(rule, key)
            sign = text[:1]
            name = text[1:]
            if sign in signs and sign in known and not name.isdigit():
                kind, known_names = known[sign]
                _known(report, (*path, key), kind, name, known_names)
        unfit = [resource for resource in rule.resources if not _selects(rule.which[0], resource)]
        if unfit:
            kind, _ = known[rule.which[0]]
            report.fault(
                (*path, "which"),
                f"oned refuses to choose {unfit[0]} by {kind}",
                "write '*' or '#name', in a rule of its own",
            )
        same = rule.scope
        if same in seen:
            line = report.line((_CLOUD, "acls", seen[same]))
            # A site that writes one of them with IDs must still load.
            first = report.site.opennebula.acls[seen[same]]
            is_literal = (first.users, first.which) == (rule.users, rule.which)
            add_finding = report.problem if is_literal else report.fault
            add_finding(
                path,
                f"has the same users and resources as the rule on line {line}",
                "write one rule with all rights",
            )
        seen.setdefault(same, position)


def _selects(sign: str, resource: str) -> bool:
    """Whether oned takes a selector for a kind of resource (its AclRule.cc)."""
    if sign == "%":
        return resource in ("HOST", "NET", "DATASTORE", "BACKUPJOB")
    return sign != "@" or resource not in ("HOST", "GROUP", "CLUSTER", "ZONE", "VDC")


def backup_jobs(report: Report) -> None:
    """Each job has a datastore for backups, and no machine is in two jobs."""
    stores = all_datastores(report.site)
    known = [name for name, store in stores.items() if store.type is DatastoreType.BACKUP]
    jobs: dict[int, str] = {}
    for name, job in report.site.opennebula.backup_jobs.items():
        path: YamlPath = (_CLOUD, "backup_jobs", name)
        _known(report, (*path, "datastore"), "datastore for backups", job.datastore, known)
        for position, number in enumerate(job.machines or ()):
            if jobs.setdefault(number, name) != name:
                report.problem(
                    (*path, "machines", position),
                    f"VM {number} is in {jobs[number]!r} already",
                    "OpenNebula allows one job for each VM; remove it from one",
                )


def host_fencing(report: Report) -> None:
    """``fence_failed_hosts`` can take effect, and a SAN that gets no hook is told why."""
    site = report.site
    path: YamlPath = (_CLOUD, "fence_failed_hosts")
    setting = site.opennebula.fence_failed_hosts
    if host_failure.has_explicit_hook(site):
        if setting is False:
            message = "this has no effect beside the hook for failed hosts under hooks"
            report.problem(path, message, "remove one of the two")
        return
    running_on = [
        name for name in site.with_role(Role.HYPERVISOR)
        if name in site.resolved and not host_failure.cuts_power(site, name)
    ]  # fmt: skip
    depends_on: list[YamlPath] = [("nodes",), ("hardware",), ("cluster",)]
    if setting is False or host_failure.derived_hook(site) is not None:
        return
    if running_on and (setting or site.san):
        add_finding = report.problem if setting else report.note
        add_finding(
            path if setting else ("san",),
            f"VMs are not relaunched after a host failure: fencing leaves {running_on[0]} running",
            "use a fence agent that cuts the power, such as fence_ipmilan",
            depends_on=depends_on,
        )
    elif setting and site.with_role(Role.HYPERVISOR):
        hint = "add fence: with its BMC to each hypervisor"
        report.problem(path, "no hypervisor can be fenced", hint, depends_on=depends_on)


def hooks(report: Report) -> None:
    """Each hook has the keys of its trigger."""
    for name, hook in report.site.opennebula.hooks.items():
        path: YamlPath = (_CLOUD, "hooks", name)
        if hook.type == "api":
            if hook.call is None:
                report.problem(path, "call is missing", "write for example call: one.vm.allocate")
        elif hook.resource is None:
            report.problem(path, "resource is missing", "write VM, HOST, IMAGE or NET")
        elif hook.resource == "VM" and hook.event is None:
            report.problem(path, "event is missing", "write for example event: RUNNING")
        elif hook.resource != "VM" and hook.state is None:
            report.problem(path, "state is missing", "write for example state: ERROR")

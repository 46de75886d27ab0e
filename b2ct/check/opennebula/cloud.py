"""Rules about OpenNebula's objects: every name that an object refers to must exist."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from b2ct.check.named import report_missing
from b2ct.check.opennebula.readers import attribute_specs
from b2ct.check.report import Report
from b2ct.derived import host_failure
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.datastores import BUILT_IN_DATASTORES, DEFAULT_CLUSTER
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.model.opennebula.cloud import (
    BUILTIN_GROUPS,
    BUILTIN_USERS,
    DIRECTORY_DRIVERS,
    NO_CLUSTER_IDS,
    WORKER_IMAGE,
    DatastoreType,
    Quota,
    is_published,
)
from b2ct.model.opennebula.lines import is_newer_than_table
from b2ct.shared.suggest import did_you_mean

#: The clusters of a fresh OpenNebula.
_BUILT_IN_CLUSTERS = (DEFAULT_CLUSTER,)
_OPENNEBULA_SECTION = "opennebula"


def _check_name_exists(
    report: Report, path: YamlPath, kind: str, name: str, known_names: Collection[str]
) -> None:
    """Report ``name`` as an unknown object of this ``kind`` unless it is in ``known_names``."""
    if name not in known_names:
        report.problem(
            path,
            f"unknown {kind} {name!r}",
            did_you_mean(name, known_names),
            depends_on=[path[:1]],
        )


def _check_names_exist(
    report: Report,
    path: YamlPath,
    kind: str,
    names: Iterable[str] | None,
    known_names: Collection[str],
) -> None:
    """Report each name in the list at ``path`` that is not in ``known_names``."""
    for position, name in enumerate(names or ()):
        _check_name_exists(report, (*path, position), kind, name, known_names)


def _user_and_group_names(report: Report) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of all users and of all groups, including those of workers."""
    cloud = with_workers(report.site)
    return (*BUILTIN_USERS, *cloud.users), (*BUILTIN_GROUPS, *cloud.groups)


def check_hosts(report: Report) -> None:
    """Check that each entry of ``opennebula.hosts`` is a hypervisor of the site."""
    site = report.site
    hypervisors = site.with_role(Role.HYPERVISOR)
    for name in site.opennebula.hosts:
        path: YamlPath = (_OPENNEBULA_SECTION, "hosts", name)
        if name in site.nodes and name not in hypervisors:
            report.problem(
                path,
                f"{name!r} is not a hypervisor",
                "give it the role hypervisor, or remove it here",
                depends_on=[("nodes", name)],
            )
        elif name not in site.nodes:
            report_missing(report, "nodes", path, name, hypervisors)


def check_cluster_names(report: Report) -> None:
    """Check that the clusters of hosts, datastores and virtual networks exist."""
    cloud = report.site.opennebula
    known_names = (*_BUILT_IN_CLUSTERS, *cloud.clusters)
    for name, host in cloud.hosts.items():
        if host.cluster is not None:
            _check_name_exists(
                report,
                (_OPENNEBULA_SECTION, "hosts", name, "cluster"),
                "cluster",
                host.cluster,
                known_names,
            )
    for section in ("datastores", "virtual_networks"):
        for name, entry in getattr(cloud, section).items():
            path: YamlPath = (_OPENNEBULA_SECTION, section, name, "clusters")
            _check_names_exist(report, path, "cluster", entry.clusters, known_names)


def check_image_sources(report: Report) -> None:
    """Check that each image has exactly one data source, and that cloud images are known.

    The source is ``cloud_image``, ``path``, or ``size`` for an empty image. An image with
    ``existing: true`` must have none.
    """
    for name, image in report.site.opennebula.images.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "images", name)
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
        for extra_source in sources[1:]:
            report.problem(
                (*path, extra_source),
                f"the image has its data from {sources[0]}",
                "remove one of the two",
            )
        if image.cloud_image not in (None, WORKER_IMAGE):
            _check_cloud_image(report, (*path, "cloud_image"), image.cloud_image)


def _check_cloud_image(report: Report, path: YamlPath, image_id: str) -> None:
    """Check that a ``cloud_image`` is a cloud image in b2ct's catalogue of downloads.

    A name from `b2ct image publish` is not in the catalogue. For it, the site must trust a
    publisher instead.
    """
    if is_published(image_id):
        if not report.site.opennebula.publishers:
            report.problem(
                path,
                f"{image_id!r} is a published image, and the site trusts no publisher",
                "add opennebula.publishers: {NAME: {address: https://…, key: RW…}}",
                depends_on=[(_OPENNEBULA_SECTION, "publishers")],
            )
        return
    # Only sites with cloud images need the catalogue.
    from b2ct.downloads.catalogue import BaseKind, load_catalogue

    try:
        catalogue = load_catalogue()
    except B2ctError:
        return  # `b2ct base` and `b2ct deploy` report what is wrong in the admin's own catalogue
    cloud_image_ids = [
        entry.id for entry in catalogue.entries if entry.kind is BaseKind.CLOUD_IMAGE
    ]
    if catalogue.find(image_id) is None:
        # Only a note: the admin may have added it to a private catalogue on another workstation.
        report.note(
            path,
            f"{image_id!r} is not in this workstation's catalogue",
            did_you_mean(image_id, cloud_image_ids),
        )
    elif image_id not in cloud_image_ids:
        report.problem(
            path,
            f"{image_id!r} is an installer, not a cloud image",
            did_you_mean(image_id, cloud_image_ids),
        )


def check_test_template(report: Report) -> None:
    """Check that ``opennebula.test_template`` names one of the site's VM templates."""
    cloud = report.site.opennebula
    if cloud.test_template is not None:
        path: YamlPath = (_OPENNEBULA_SECTION, "test_template")
        known_names = with_workers(report.site).templates
        _check_name_exists(report, path, "template", cloud.test_template, known_names)


def check_users_and_groups(report: Report) -> None:
    """Check that the users, groups and owners that objects refer to exist."""
    cloud = report.site.opennebula
    users, groups = _user_and_group_names(report)
    for name, user in cloud.users.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "users", name)
        _check_names_exist(report, (*path, "groups"), "group", user.groups, groups)
        if user.auth_driver in DIRECTORY_DRIVERS and "groups" in user.model_fields_set:
            report.note(
                (*path, "groups"),
                f"counts only until the first login: then the driver {user.auth_driver} sets them",
                "remove it, and map the directory's groups to those of OpenNebula",
                depends_on=[(*path, "auth_driver")],
            )
    for name, group in cloud.groups.items():
        for position, admin in enumerate(group.admins or ()):
            path = (_OPENNEBULA_SECTION, "groups", name, "admins", position)
            _check_name_exists(report, path, "user", admin, users)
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
        for name, entry in getattr(cloud, section).items():
            path = (_OPENNEBULA_SECTION, section, name)
            if entry.owner is not None:
                _check_name_exists(report, (*path, "owner"), "user", entry.owner, users)
            if entry.group is not None:
                _check_name_exists(report, (*path, "group"), "group", entry.group, groups)


def _quotas(report: Report) -> Iterator[tuple[YamlPath, Quota]]:
    """Yield the path and the quota of each group and user that has one."""
    for section in ("groups", "users"):
        for name, entry in getattr(report.site.opennebula, section).items():
            if entry.quota is not None:
                yield (_OPENNEBULA_SECTION, section, name, "quota"), entry.quota


def check_quotas(report: Report) -> None:
    """Check that each object that a quota limits exists, and that oned enforces the quota."""
    cloud = report.site.opennebula
    stores = all_datastores(report.site)
    names_by_kind = {
        "clusters": (*_BUILT_IN_CLUSTERS, *cloud.clusters),
        "datastores": (*BUILT_IN_DATASTORES, *cloud.datastores),
        "networks": tuple(virtual_networks(report.site)),
        "images": tuple(cloud.images),
    }
    for path, quota in _quotas(report):
        for kind, names in names_by_kind.items():
            for object_name in getattr(quota, kind):
                noun = "virtual network" if kind == "networks" else kind[:-1]
                _check_name_exists(report, (*path, kind, object_name), noun, object_name, names)
        if path[2] == "oneadmin" and quota != Quota():
            report.fault(path, "OpenNebula has no limits for oneadmin", "remove it")
        if quota.clusters and cloud.line.name == "6.10":
            report.problem(
                (*path, "clusters"),
                f"OpenNebula {cloud.version} has no quotas for a cluster",
                "remove it, or upgrade to 7.0 or newer",
                depends_on=[(_OPENNEBULA_SECTION, "version")],
            )
        for name in quota.datastores:
            if name in stores and stores[name].type is DatastoreType.SYSTEM:
                report.note(
                    (*path, "datastores", name),
                    "limits nothing: OpenNebula counts only images, and this datastore has none",
                    "write vm: {SYSTEM_DISK_SIZE: …} instead",
                    depends_on=[(_OPENNEBULA_SECTION, "datastores")],
                )


def check_quota_metrics(report: Report) -> None:
    """Check that oned knows each quota metric: it silently drops unknown ones.

    A metric is a limit's name, such as CPU or LEASES. Unknown ones are accepted if the OpenNebula
    release is newer than b2ct's table of attributes.
    """
    cloud = report.site.opennebula
    custom_attributes = cloud.settings.get("QUOTA_VM_ATTRIBUTE", ())
    custom_metrics: list[str] = []
    for attribute in (
        custom_attributes if isinstance(custom_attributes, tuple) else (custom_attributes,)
    ):
        custom_metrics += [f"{attribute}".upper(), f"RUNNING_{attribute}".upper()]
    for path, option, limits in _limit_tables(report):
        metric_table = attribute_specs()[f"quota/{option}"]
        known_metrics = [
            name
            for name, metric_info in metric_table.items()
            if cloud.line.name in metric_info.lines
        ]
        hint = f"choose from: {', '.join(known_metrics)}"
        if option in ("vm", "clusters"):
            known_metrics += custom_metrics
            hint = (
                f"choose from: {', '.join(known_metrics)}; settings.QUOTA_VM_ATTRIBUTE adds others"
            )
        for metric in limits:
            if metric == "CLUSTER_IDS":
                report.fault((*path, metric), *NO_CLUSTER_IDS)
            elif metric not in known_metrics and not is_newer_than_table(cloud.version):
                report.fault(
                    (*path, metric),
                    f"limits nothing: OpenNebula {cloud.version} has no such quota",
                    hint,
                    depends_on=[
                        (_OPENNEBULA_SECTION, "version"),
                        (_OPENNEBULA_SECTION, "settings"),
                    ],
                )


def _limit_tables(report: Report) -> Iterator[tuple[YamlPath, str, Mapping[str, object]]]:
    """Yield each mapping of metrics to limits, with its path and its kind: a field of ``Quota``."""
    for path, quota in _quotas(report):
        yield (*path, "vm"), "vm", quota.vm
        for option in ("clusters", "datastores", "networks", "images"):
            for name, limits in getattr(quota, option).items():
                yield (*path, option, name), option, limits
    default = report.site.opennebula.default_quota
    path = (_OPENNEBULA_SECTION, "default_quota")
    yield (*path, "vm"), "vm", default.vm
    yield (*path, "each_datastore"), "datastores", default.each_datastore
    yield (*path, "each_network"), "networks", default.each_network


def check_acls(report: Report) -> None:
    """Check that each ACL rule's users, groups and clusters exist, and no rule is repeated."""
    cloud = report.site.opennebula
    position_by_scope: dict[tuple[object, ...], int] = {}
    users, groups = _user_and_group_names(report)
    names_by_sign = {
        "@": ("group", groups),
        "#": ("user", users),
        "%": ("cluster", (*_BUILT_IN_CLUSTERS, *cloud.clusters)),
    }
    for position, rule in enumerate(cloud.acls):
        path: YamlPath = (_OPENNEBULA_SECTION, "acls", position)
        for key, signs in (("users", "@#"), ("which", "@%")):
            selector = getattr(rule, key)
            sign = selector[:1]
            name = selector[1:]
            if sign in signs and sign in names_by_sign and not name.isdigit():
                kind, known_names = names_by_sign[sign]
                _check_name_exists(report, (*path, key), kind, name, known_names)
        unsupported = [
            resource
            for resource in rule.resources
            if not _is_valid_selector(rule.which[0], resource)
        ]
        if unsupported:
            kind, _ = names_by_sign[rule.which[0]]
            report.fault(
                (*path, "which"),
                f"oned refuses to choose {unsupported[0]} by {kind}",
                "write '*' or '#name', in a rule of its own",
            )
        scope = rule.scope
        if scope in position_by_scope:
            line = report.line((_OPENNEBULA_SECTION, "acls", position_by_scope[scope]))
            # A duplicate that is spelled differently, with IDs, must not stop the site file from
            # loading.
            first_rule = report.site.opennebula.acls[position_by_scope[scope]]
            is_literal = (first_rule.users, first_rule.which) == (rule.users, rule.which)
            add_finding = report.problem if is_literal else report.fault
            add_finding(
                path,
                f"has the same users and resources as the rule on line {line}",
                "write one rule with all rights",
            )
        position_by_scope.setdefault(scope, position)


def _is_valid_selector(sign: str, resource: str) -> bool:
    """Return whether oned lets an ACL rule select this type of resource in this way.

    ``sign`` is the selector's first character: ``%`` selects by cluster, and ``@`` by group. The
    rules are those of oned's AclRule.cc.
    """
    if sign == "%":
        return resource in ("HOST", "NET", "DATASTORE", "BACKUPJOB")
    return sign != "@" or resource not in ("HOST", "GROUP", "CLUSTER", "ZONE", "VDC")


def check_backup_jobs(report: Report) -> None:
    """Check that each backup job has a backup datastore, and that no VM is in two jobs."""
    stores = all_datastores(report.site)
    backup_stores = [name for name, store in stores.items() if store.type is DatastoreType.BACKUP]
    job_by_vm: dict[int, str] = {}
    for name, job in report.site.opennebula.backup_jobs.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "backup_jobs", name)
        _check_name_exists(
            report, (*path, "datastore"), "datastore for backups", job.datastore, backup_stores
        )
        for position, vm_id in enumerate(job.machines or ()):
            if job_by_vm.setdefault(vm_id, name) != name:
                report.problem(
                    (*path, "machines", position),
                    f"VM {vm_id} is in {job_by_vm[vm_id]!r} already",
                    "OpenNebula allows one job for each VM; remove it from one",
                )


def check_host_fencing(report: Report) -> None:
    """Check that b2ct can set up the hook that fences a failed host and relaunches its VMs.

    ``fence_failed_hosts`` asks for that hook, and a SAN implies it. It needs fence devices that cut
    the power. Their lack is a problem with the setting, and only a note with a SAN alone.
    """
    site = report.site
    path: YamlPath = (_OPENNEBULA_SECTION, "fence_failed_hosts")
    setting = site.opennebula.fence_failed_hosts
    if host_failure.has_explicit_hook(site):
        if setting is False:
            message = "this has no effect beside the hook for failed hosts under hooks"
            report.problem(path, message, "remove one of the two")
        return
    hosts_left_running = [
        name for name in site.with_role(Role.HYPERVISOR)
        if name in site.resolved and not host_failure.cuts_power(site, name)
    ]  # fmt: skip
    depends_on: list[YamlPath] = [("nodes",), ("hardware",), ("cluster",)]
    if setting is False or host_failure.derived_hook(site) is not None:
        return
    if hosts_left_running and (setting or site.san):
        add_finding = report.problem if setting else report.note
        add_finding(
            path if setting else ("san",),
            "VMs are not relaunched after a host failure: fencing leaves"
            f" {hosts_left_running[0]} running",
            "use a fence agent that cuts the power, such as fence_ipmilan",
            depends_on=depends_on,
        )
    elif setting and site.with_role(Role.HYPERVISOR):
        hint = "add fence: with its BMC to each hypervisor"
        report.problem(path, "no hypervisor can be fenced", hint, depends_on=depends_on)


def check_hook_triggers(report: Report) -> None:
    """Check that each hook has the settings that its trigger needs."""
    for name, hook in report.site.opennebula.hooks.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "hooks", name)
        if hook.type == "api":
            if hook.call is None:
                report.problem(path, "call is missing", "write for example call: one.vm.allocate")
        elif hook.resource is None:
            report.problem(path, "resource is missing", "write VM, HOST, IMAGE or NET")
        elif hook.resource == "VM" and hook.event is None:
            report.problem(path, "event is missing", "write for example event: RUNNING")
        elif hook.resource != "VM" and hook.state is None:
            report.problem(path, "state is missing", "write for example state: ERROR")

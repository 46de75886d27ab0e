"""Rules about the hypervisors' Pacemaker cluster."""

from __future__ import annotations

from b2ct.check.named import check_names, with_paths
from b2ct.check.report import Report, short_list
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.shared.rules import cluster as rules

_NODES_PATH: YamlPath = ("cluster", "nodes")


def check_members(report: Report) -> None:
    """Check that the cluster's members are at least two distinct hypervisors of the site."""
    site = report.site
    if site.cluster is None:
        return
    hypervisors = site.with_role(Role.HYPERVISOR)

    def is_hypervisor(path: YamlPath, name: str) -> bool:
        if name in hypervisors:
            return True
        report.problem(
            path,
            f"{name!r} is not a hypervisor",
            "name hypervisors only, or add the role to the node",
            depends_on=[("nodes", name)],
        )
        return False

    named_nodes = with_paths(_NODES_PATH, site.cluster.nodes)
    check_names(report, "nodes", named_nodes, suggestions=hypervisors, is_suitable=is_hypervisor)
    report.add(
        _NODES_PATH if site.cluster.nodes else ("cluster",),
        rules.too_few_members(
            len(_valid_members(site)), "name at least two hypervisors, or remove the section"
        ),
        depends_on=[("nodes",)],
    )


def check_releases(report: Report) -> None:
    """Check that the cluster's members all run Enterprise Linux, or all run Debian.

    Pacemaker and dlm differ between the two. Different releases of one family get only a note,
    because they occur during an upgrade.
    """
    site = report.site
    if site.cluster is None:
        return
    names_by_release: dict[str, list[str]] = {}
    for name in _valid_members(site):
        names_by_release.setdefault(site.resolved[name].release.group, []).append(name)
    if len(names_by_release) < 2:
        return
    families = {site.resolved[names[0]].release.family for names in names_by_release.values()}
    summary = ", ".join(
        f"{short_list(names)} {'has' if len(names) == 1 else 'have'} {release_group}"
        for release_group, names in names_by_release.items()
    )
    depends: list[YamlPath] = [("nodes",), ("install", "release")]
    path = _NODES_PATH if site.cluster.nodes else ("cluster",)
    if len(families) > 1:
        report.problem(
            path,
            f"the members must run one family of systems: {summary}",
            "in cluster.nodes name members of one family only",
            depends_on=depends,
        )
    else:
        report.note(
            path,
            f"different releases are supported only during an upgrade: {summary}",
            "install the same release on all members",
            depends_on=depends,
        )


def check_links(report: Report) -> None:
    """Check that each cluster link is a network on which every member has a fixed address."""
    site = report.site
    if site.cluster is None:
        return
    named_links = with_paths(("cluster", "links"), site.cluster.links)
    for path, network in check_names(report, "networks", named_links):
        _check_fixed_addresses(report, path, network)
    if not site.cluster.links:
        for network in site.cluster_links:
            _check_fixed_addresses(report, ("cluster",), network)
    if len(site.cluster_links) == 1:
        _suggest_second_link(report)


def _check_fixed_addresses(report: Report, path: YamlPath, network: str) -> None:
    """Report the members that have no fixed address on a network."""
    site = report.site
    lacking_members = [
        name for name in _valid_members(site) if not _has_fixed_address(site, name, network)
    ]
    verb = "has" if len(lacking_members) == 1 else "have"
    if lacking_members:
        report.problem(
            path,
            f"{short_list(lacking_members)} {verb} no fixed address on {network!r}",
            f"write one under addresses.{network} of each member, or name another network",
            depends_on=[
                ("networks", network),
                *(("nodes", name) for name in lacking_members),
                ("hardware",),
            ],
        )


def _suggest_second_link(report: Report) -> None:
    """Suggest another network as a second link, if all members have a fixed address on it.

    Not with a SAN: a second link makes dlm use SCTP, which Red Hat does not support.
    """
    site = report.site
    if site.san:
        return
    names = _valid_members(site)
    for network in site.networks:
        if network not in site.cluster_links and all(
            _has_fixed_address(site, name, network) for name in names
        ):
            report.note(
                ("cluster", "links") if site.cluster and site.cluster.links else ("cluster",),
                "the members are linked over one network only, and all of them also have an address"
                f" on {network!r}",
                f"write links: [{site.cluster_links[0]}, {network}]",
                depends_on=[("networks",), ("nodes",)],
            )
            return


def check_fencing(report: Report) -> None:
    """Check that each member has a fence device, without which storage must not be shared."""
    site = report.site
    if site.cluster is None and site.san is None:
        return
    section = "cluster" if site.cluster is not None else "san"
    for name in _valid_members(site):
        if not site.resolved[name].fence:
            report.problem(
                ("nodes", name),
                rules.no_fencing(name, section),
                "add fence: with its BMC (docs/core/set-up-the-san.md), or"
                " remove the section"
                f" {section}",
                depends_on=[(section,), ("hardware",)],
            )


def check_has_san(report: Report) -> None:
    """Note a cluster that has no SAN to share."""
    if report.site.cluster is not None and report.site.san is None:
        report.note(
            ("cluster",),
            "the site has no section san, so the cluster shares no storage",
            "add the section san, or remove this one",
        )


def _valid_members(site: Site) -> list[str]:
    """Return the cluster's members that are hypervisors of the site, without duplicates."""
    return [
        name
        for name in dict.fromkeys(site.cluster_nodes)
        if name in site.nodes and Role.HYPERVISOR in site.nodes[name].roles
    ]


def _has_fixed_address(site: Site, name: str, network: str) -> bool:
    link = site.resolved[name].link_on(network)
    return link is not None and bool(link.fixed)

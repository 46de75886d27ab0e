"""Rules about the cluster of the hypervisors."""

from __future__ import annotations

from b2ct.check.named import check_names, with_paths
from b2ct.check.report import Report, short_list
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site

_NODES: YamlPath = ("cluster", "nodes")


def members(report: Report) -> None:
    """The members are at least two different hypervisors of the site."""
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

    named = with_paths(_NODES, site.cluster.nodes)
    check_names(report, "nodes", named, among=hypervisors, fits=is_hypervisor)
    if len(_known(site)) < 2:
        report.problem(
            _NODES if site.cluster.nodes else ("cluster",),
            f"a cluster needs at least two hypervisors, not {len(_known(site))}",
            "name at least two hypervisors, or remove the section",
            depends_on=[("nodes",)],
        )


def releases(report: Report) -> None:
    """All members run Enterprise Linux, or all run Debian: Pacemaker and dlm differ."""
    site = report.site
    if site.cluster is None:
        return
    kinds: dict[str, list[str]] = {}
    for name in _known(site):
        kinds.setdefault(site.resolved[name].release.group, []).append(name)
    if len(kinds) < 2:
        return
    families = {site.resolved[names[0]].release.family for names in kinds.values()}
    summary = ", ".join(
        f"{short_list(names)} {'has' if len(names) == 1 else 'have'} {kind}"
        for kind, names in kinds.items()
    )
    depends: list[YamlPath] = [("nodes",), ("install", "release")]
    path = _NODES if site.cluster.nodes else ("cluster",)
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


def links(report: Report) -> None:
    """Each link is a network on which each member has a fixed address."""
    site = report.site
    if site.cluster is None:
        return
    named = with_paths(("cluster", "links"), site.cluster.links)
    for path, network in check_names(report, "networks", named):
        _fixed(report, path, network)
    if not site.cluster.links:
        for network in site.cluster_links:
            _fixed(report, ("cluster",), network)
    if len(site.cluster_links) == 1:
        _second_link(report)


def _fixed(report: Report, path: YamlPath, network: str) -> None:
    site = report.site
    without = [name for name in _known(site) if not _has_fixed(site, name, network)]
    has = "has" if len(without) == 1 else "have"
    if without:
        report.problem(
            path,
            f"{short_list(without)} {has} no fixed address on {network!r}",
            f"write one under addresses.{network} of each member, or name another network",
            depends_on=[
                ("networks", network),
                *(("nodes", name) for name in without),
                ("hardware",),
            ],
        )


def _second_link(report: Report) -> None:
    site = report.site
    names = _known(site)
    for network in site.networks:
        if network not in site.cluster_links and all(
            _has_fixed(site, name, network) for name in names
        ):
            report.note(
                ("cluster", "links") if site.cluster and site.cluster.links else ("cluster",),
                "the members are linked over one network only, and all of them also have an address"
                f" on {network!r}",
                f"write links: [{site.cluster_links[0]}, {network}]",
                depends_on=[("networks",), ("nodes",)],
            )
            return


def fenced(report: Report) -> None:
    """Each member has fencing, without which storage must not be shared."""
    site = report.site
    if site.cluster is None and site.san is None:
        return
    what = "cluster" if site.cluster is not None else "san"
    for name in _known(site):
        if not site.resolved[name].fence:
            report.problem(
                ("nodes", name),
                f"no fencing: the members of the {what} cannot switch {name} off, so its data "
                "would stay locked, or two nodes would write to it",
                "add fence: with its BMC (docs/core/set-up-the-san.md), or"
                " remove the section"
                f" {what}",
                depends_on=[(what,), ("hardware",)],
            )


def use(report: Report) -> None:
    """A cluster has storage to share."""
    if report.site.cluster is not None and report.site.san is None:
        report.note(
            ("cluster",),
            "the site has no section san, so the cluster shares no storage",
            "add the section san, or remove this one",
        )


def _known(site: Site) -> list[str]:
    return [
        name
        for name in dict.fromkeys(site.cluster_nodes)
        if name in site.nodes and Role.HYPERVISOR in site.nodes[name].roles
    ]


def _has_fixed(site: Site, name: str, network: str) -> bool:
    link = site.resolved[name].link_on(network)
    return link is not None and bool(link.fixed)

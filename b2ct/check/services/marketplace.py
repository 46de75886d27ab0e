"""Rules for the section ``marketplace``."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.derived.workers_resolved import with_workers
from b2ct.model import HaService, Role
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import BUILTIN_GROUPS
from b2ct.shared.node.appliances import FOLDER
from b2ct.shared.suggest import did_you_mean


def check_publisher_groups(report: Report) -> None:
    """Check that the marketplace's groups exist, and no ACL rule conflicts with theirs.

    b2ct generates an ACL rule for each of ``marketplace.groups``. A rule in site.yml with the same
    users and resources (``scope``) would compete with it.
    """
    site = report.site
    if site.marketplace is None:
        return
    known_groups = (*BUILTIN_GROUPS, *with_workers(site).groups)
    for position, group in enumerate(site.marketplace.groups):
        if group not in known_groups:
            report.problem(
                ("marketplace", "groups", position),
                f"unknown group {group!r}",
                did_you_mean(group, known_groups) or "add the group to opennebula.groups",
                depends_on=[("opennebula", "groups")],
            )
    rules_by_scope = {rule.scope: rule for rule in site.marketplace.acls()}
    for position, rule in enumerate(site.opennebula.acls):
        if marketplace_rule := rules_by_scope.get(rule.scope):
            # Only an exact copy is a problem: a site that writes the rule with IDs must still load.
            add_finding = report.problem if marketplace_rule.users == rule.users else report.fault
            add_finding(
                ("opennebula", "acls", position),
                f"marketplace.groups already sets the rights of {rule.users} to all appliances",
                "remove this rule, or limit it with which",
            )


def check_publicity(report: Report) -> None:
    """Check that the site accepts that OpenNebula's marketplaces have no login."""
    if report.site.marketplace is not None:
        report.risk(
            Risk.PUBLIC_APPLIANCES,
            ("marketplace",),
            "anyone who reaches the front-end can download the users' appliances, without a login",
            "remove the section, and share images by their permissions",
        )


def check_storage(report: Report) -> None:
    """Check that a control node serves the marketplace, and appliances survive a failover."""
    site = report.site
    if site.marketplace is None:
        return
    if not site.with_role(Role.CONTROL):
        report.problem(
            ("marketplace",),
            "the site has no control node to serve it",
            "give a node the role control, or remove the section",
            depends_on=[("nodes",)],
        )
    if site.ha and HaService.OPENNEBULA in site.ha.services:
        mounts = tuple(f"{volume.mount}/" for volume in site.ha.volumes.values())
        if not f"{FOLDER}/".startswith(mounts):
            report.problem(
                ("marketplace",),
                f"{FOLDER} is not on a replicated volume: a failover would lose the appliances",
                f"add a volume with mount: {FOLDER} to ha.volumes",
                depends_on=[("ha",)],
            )

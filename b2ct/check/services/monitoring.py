"""Rules about monitoring."""

from __future__ import annotations

from typing import Final

from b2ct.check.el import lacks
from b2ct.check.report import Report, short_list
from b2ct.model import Family, Role, Site

#: Shortest prefixes: a larger network than this belongs to more than one site.
_WIDEST: Final = {4: 8, 6: 24}


def addresses(report: Report) -> None:
    """Every exporter has an address of its own to listen on."""
    site = report.site
    if not site.monitoring.enabled:
        return
    for name, node in site.resolved.items():
        if not node.service_address:
            report.problem(
                ("nodes", name),
                "has no fixed address on the service network, on which its exporter could listen",
                "give it one under addresses, or write monitoring: {enabled: false}",
                depends_on=[("hardware",), ("networks",), ("nodes", name, "addresses")],
            )


def readers(report: Report) -> None:
    """The status page is not for the world."""
    for position, subnet in enumerate(report.site.monitoring.readers):
        if subnet.prefixlen < _WIDEST[subnet.version]:
            report.problem(
                ("monitoring", "readers", position),
                f"{subnet} is larger than any site: the page would show strangers what is broken",
                "name the networks of the site's admins",
            )


def packages(report: Report) -> None:
    """On EL the packages of monitoring are in a repository that the site names."""
    site = report.site
    if not site.monitoring.enabled:
        return
    strangers = [
        name for name, node in site.nodes.items() if site.release_of(node).family is Family.EL
    ]
    without = [name for name in strangers if _serves_without_prometheus(site, name)]
    if without:
        report.note(
            ("monitoring", "enabled"),
            f"{short_list(without)} will run Prometheus, which EPEL has for EL 8 and 9 only",
            "choose EL 9 or Debian for control nodes, or name a repository that has"
            " /usr/bin/prometheus in install.repositories",
            depends_on=[("install", "release"), ("nodes",)],
        )
    known = [f"{one.name} {one.url}".lower() for one in site.install.repositories]
    if strangers and not any("epel" in text for text in known):
        report.note(
            ("monitoring", "enabled"),
            f"{short_list(strangers)} will look for node_exporter in EPEL, which"
            " install.repositories does not name",
            "add EPEL, or another repository that has it",
            depends_on=[("install", "repositories"), ("nodes",)],
        )


def _serves_without_prometheus(site: Site, name: str) -> bool:
    node = site.nodes[name]
    release = site.release_of(node)
    return Role.CONTROL in node.roles and lacks(release, "/usr/bin/prometheus")


def without_use(report: Report) -> None:
    """Settings of monitoring are used: it is enabled."""
    section = report.site.monitoring
    if section.model_fields_set - {"enabled"} and not section.enabled:
        report.note(
            ("monitoring",),
            "monitoring is not enabled, so this section is not used",
            "write enabled: true, or remove the section",
        )


def mail(report: Report) -> None:
    """The password of the mail server is not sent in the clear."""
    section = report.site.monitoring.mail
    if section is not None and section.user and not section.encrypted:
        report.problem(
            ("monitoring", "mail", "tls"),
            "without TLS, Alertmanager refuses to log in",
            "remove tls: false, or user",
        )

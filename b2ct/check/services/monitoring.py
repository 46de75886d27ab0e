"""Rules about monitoring."""

from __future__ import annotations

from typing import Final

from b2ct.check.el import lacks_package
from b2ct.check.report import Report, short_list
from b2ct.model import Family, Role, Site

#: The shortest allowed prefix by IP version: a larger network belongs to more than one site.
_MIN_PREFIX_LENGTH: Final = {4: 8, 6: 24}


def check_exporter_addresses(report: Report) -> None:
    """Check that every node has a fixed service address for its exporter to listen on."""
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


def check_reader_subnets(report: Report) -> None:
    """Check that the status page is not open to overly large subnets."""
    for position, subnet in enumerate(report.site.monitoring.readers):
        if subnet.prefixlen < _MIN_PREFIX_LENGTH[subnet.version]:
            report.problem(
                ("monitoring", "readers", position),
                f"{subnet} is larger than any site: the page would show strangers what is broken",
                "name the networks of the site's admins",
            )


def check_el_packages(report: Report) -> None:
    """Note EL nodes for which no configured repository has Prometheus or node_exporter."""
    site = report.site
    if not site.monitoring.enabled:
        return
    el_nodes = [
        name for name, node in site.nodes.items() if site.release_of(node).family is Family.EL
    ]
    lacking_prometheus = [name for name in el_nodes if _control_lacks_prometheus(site, name)]
    if lacking_prometheus:
        report.note(
            ("monitoring", "enabled"),
            f"{short_list(lacking_prometheus)} will run Prometheus, which EPEL has for EL 8"
            " and 9 only",
            "choose EL 9 or Debian for control nodes, or name a repository that has"
            " /usr/bin/prometheus in install.repositories",
            depends_on=[("install", "release"), ("nodes",)],
        )
    repository_texts = [
        f"{repository.name} {repository.url}".lower() for repository in site.install.repositories
    ]
    if el_nodes and not any("epel" in text for text in repository_texts):
        report.note(
            ("monitoring", "enabled"),
            f"{short_list(el_nodes)} will look for node_exporter in EPEL, which"
            " install.repositories does not name",
            "add EPEL, or another repository that has it",
            depends_on=[("install", "repositories"), ("nodes",)],
        )


def _control_lacks_prometheus(site: Site, name: str) -> bool:
    """Return whether a node is a control node whose release has no Prometheus package."""
    node = site.nodes[name]
    release = site.release_of(node)
    return Role.CONTROL in node.roles and lacks_package(release, "/usr/bin/prometheus")


def check_enabled(report: Report) -> None:
    """Note monitoring settings that have no effect because monitoring is not enabled."""
    section = report.site.monitoring
    if section.model_fields_set - {"enabled"} and not section.enabled:
        report.note(
            ("monitoring",),
            "monitoring is not enabled, so this section is not used",
            "write enabled: true, or remove the section",
        )


def check_mail_tls(report: Report) -> None:
    """Check that the mail server's password is not sent without TLS."""
    section = report.site.monitoring.mail
    if section is not None and section.user and not section.encrypted:
        report.problem(
            ("monitoring", "mail", "tls"),
            "without TLS, Alertmanager refuses to log in",
            "remove tls: false, or user",
        )

"""Rules for the section ``backup``."""

from __future__ import annotations

import re

from b2ct.check.report import Report


def check_repository(report: Report) -> None:
    """Check that the backup repository is not on a node, and its URL has no password.

    A backup on a node would be lost with it. The pattern takes the user and the host from restic's
    ``sftp:``, ``rest:`` and ``s3:`` repositories; other kinds are not checked.
    """
    site = report.site
    path = ("backup", "repository")
    if site.backup is None:
        return
    match = re.match(
        r"(?:sftp|rest|s3):(?:\w+:)?(?://)?(?:([^@/]*)@)?(\[[^]]*\]|[^:/]*)",
        re.sub(r"^(sftp:)(?!//)", r"\1//", site.backup.repository),
    )
    if match is None:
        return
    userinfo, server = match.groups()
    if ":" in (userinfo or ""):
        hint = "give the credentials in restic's environment, such as RESTIC_REST_PASSWORD"
        report.problem(path, "the address holds a password", hint)
    host = server.strip("[]").lower()
    for name, node in site.resolved.items():
        if host in {name, node.fqdn, *(ip for link in node.links for ip in link.fixed)}:
            hint = "choose a server that is not a node of the site, best in another building"
            report.problem(path, f"is on {name}, and would be lost with it", hint)

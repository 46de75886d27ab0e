"""Rules about the cloud's own services and their certificates."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.text.suggest import did_you_mean

#: Services that may have a certificate of the admin's.
CERTIFIED: Final = ("opennebula", "grid")


def certificates(report: Report) -> None:
    """A given certificate is for a service that there is, and renewal comes before the end."""
    section = report.site.tls
    for name in section.certificates:
        if name not in CERTIFIED:
            report.problem(
                ("tls", "certificates", name),
                f"{name!r} is not a service that has a certificate",
                did_you_mean(name, CERTIFIED) or f"choose from: {', '.join(CERTIFIED)}",
            )
    if section.renew_days >= section.days:
        depends: list[YamlPath] = [("tls", "days")]
        report.problem(
            ("tls", "renew_days"),
            f"a certificate of {section.days} days would be renewed every day",
            "write a smaller number, such as 30",
            depends_on=depends,
        )

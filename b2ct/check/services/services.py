"""Rules about the cloud's own services and their certificates."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.shared.suggest import did_you_mean

#: The services for which the admin may supply a certificate.
TLS_SERVICES: Final = ("opennebula", "grid")


def check_certificates(report: Report) -> None:
    """Check the section ``tls``: each custom certificate is for a service that b2ct knows.

    Also check that ``renew_days`` is less than a certificate's lifetime, ``days``. Otherwise it
    would be renewed every day.
    """
    section = report.site.tls
    for name in section.certificates:
        if name not in TLS_SERVICES:
            report.problem(
                ("tls", "certificates", name),
                f"{name!r} is not a service that has a certificate",
                did_you_mean(name, TLS_SERVICES) or f"choose from: {', '.join(TLS_SERVICES)}",
            )
    if section.renew_days >= section.days:
        depends: list[YamlPath] = [("tls", "days")]
        report.problem(
            ("tls", "renew_days"),
            f"a certificate of {section.days} days would be renewed every day",
            "write a smaller number, such as 30",
            depends_on=depends,
        )

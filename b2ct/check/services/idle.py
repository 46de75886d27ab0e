"""Rules about idle machines: they are measured, their owners can be told, the window fits."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.model.services.idle import IdleAction

#: The timer, which runs every five minutes, must meet the part of the window in which they start.
_MARGIN_MINUTES: Final = 10


def measurements(report: Report) -> None:
    """Something measures the machines."""
    if report.site.idle and report.site.usage is None:
        report.problem(
            ("idle",),
            "nothing measures what the VMs do",
            "add the section usage: {}",
            depends_on=[("usage",)],
        )


def mail(report: Report) -> None:
    """Owners can be told, and the password of the mail server stays secret."""
    idle = report.site.idle
    alerts = report.site.monitoring.mail
    if idle and idle.mail is None and idle.action is not IdleAction.REPORT:
        report.problem(
            ("idle", "action"),
            "the owners of idle VMs cannot be notified without a mail server",
            'add mail: {server: "smtp.example.org:587"}',
            depends_on=[("idle", "mail")],
        )
    if not (idle and idle.mail and idle.mail.user):
        return
    if not idle.mail.encrypted:
        report.problem(
            ("idle", "mail", "tls"),
            "without TLS, the password would be sent in the clear",
            "remove tls: false, or user",
        )
    if (
        alerts
        and alerts.user
        and (alerts.server, alerts.user) != (idle.mail.server, idle.mail.user)
    ):
        report.problem(
            ("idle", "mail", "user"),
            "monitoring.mail has other credentials, and there is only one vault_mail_password",
            "name the same server and user in both",
        )


def window(report: Report) -> None:
    """A woken machine has its time within the window."""
    wake = report.site.idle.wake if report.site.idle else None
    if not wake:
        return
    _, window_minutes = wake.span
    needed_minutes = wake.minutes + _MARGIN_MINUTES
    if window_minutes < needed_minutes:
        report.problem(
            ("idle", "wake", "window"),
            f"the window has {window_minutes} minutes, and each VM runs for {wake.minutes}",
            f"make it at least {needed_minutes} minutes long, or lower minutes",
            depends_on=[("idle", "wake", "minutes")],
        )

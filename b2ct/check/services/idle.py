"""Rules about idle VMs: usage is measured, owners can be notified, and the wake window fits."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.model.services.idle import IdleAction

#: The timer runs every five minutes, and must hit the part of the window in which VMs can start.
_MARGIN_MINUTES: Final = 10


def check_usage_enabled(report: Report) -> None:
    """Check that a site with ``idle`` also has ``usage``, which measures the VMs."""
    if report.site.idle and report.site.usage is None:
        report.problem(
            ("idle",),
            "nothing measures what the VMs do",
            "add the section usage: {}",
            depends_on=[("usage",)],
        )


def check_mail(report: Report) -> None:
    """Check that owners can be notified by mail, and that the mail password stays secret."""
    idle = report.site.idle
    alert_mail = report.site.monitoring.mail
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
        alert_mail
        and alert_mail.user
        and (alert_mail.server, alert_mail.user) != (idle.mail.server, idle.mail.user)
    ):
        report.problem(
            ("idle", "mail", "user"),
            "monitoring.mail has other credentials, and there is only one vault_mail_password",
            "name the same server and user in both",
        )


def check_wake_window(report: Report) -> None:
    """Check that ``idle.wake.window``, in which idle VMs are started again, is long enough.

    It must hold a VM's run time (``minutes``), and a margin for the timer that starts the VMs.
    """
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

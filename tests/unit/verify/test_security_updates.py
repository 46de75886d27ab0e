"""Tests of the nightly security update check where the repositories have no errata."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.verify.checks import test_base as checks


@pytest.mark.parametrize(
    ("release", "warns"),
    [("CentOS Stream release 9", True), ("AlmaLinux release 9.6 (Sage Margay)", False)],
)
def test_centos_stream_gets_update_warning_despite_running_timer(release, warns):
    """CentOS Stream publishes no errata, so its nightly security updates install nothing."""
    host = SimpleNamespace(
        file=lambda _: SimpleNamespace(exists=True, content_string=f"{release}\n"),
        service=lambda _: SimpleNamespace(is_enabled=True, is_running=True),
        run=lambda *_: SimpleNamespace(stdout="TimersCalendar={ OnCalendar=*-*-* 03:00:00 ; }"),
    )
    warnings = []
    checks.test_security_updates(host, {}, warnings.append)
    assert ["run b2ct update" in warning for warning in warnings] == [True] * warns

"""What `b2ct verify` says of the nightly updates where the repositories have no errata."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.verify.checks import test_base as checks


@pytest.mark.parametrize(
    ("release", "warns"),
    [("CentOS Stream release 9", True), ("AlmaLinux release 9.6 (Sage Margay)", False)],
)
def test_a_running_timer_is_not_enough_on_centos_stream(release, warns):
    host = SimpleNamespace(
        file=lambda _: SimpleNamespace(exists=True, content_string=f"{release}\n"),
        service=lambda _: SimpleNamespace(is_enabled=True, is_running=True),
        run=lambda *_: SimpleNamespace(stdout="TimersCalendar={ OnCalendar=*-*-* 03:00:00 ; }"),
    )
    warnings = []
    checks.test_security_updates(host, {}, warnings.append)
    assert ["run b2ct update" in one for one in warnings] == [True] * warns

"""Checks of the role ``usage``: usage is counted, includes CPU times, and reaches APEL."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula.frontend import is_active
from b2ct.opennebula.usage.report import PROGRAM, STALE_S
from b2ct.shared.node import causes
from b2ct.verify.failure import CheckError

GROUPS = ("usage",)
UNITS = ("b2ct-usage", "b2ct-usage-purge", "b2ct-apel")
#: These pass only after a timer's next run, or the hosts' next report.
LATER = ("test_counting", "test_cpu_time", "test_purging", "test_apel_delivery")
NOT_NEEDED = ("test_apel_sender",)
_DAY_S = 86400


@pytest.fixture(scope="module")
def status(host: Host, variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the status of the usage store; skip the check on a standby front-end."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end stands by")
    result = host.run(f"{PROGRAM} status")
    assert result.rc == 0, result.stderr
    return dict(json.loads(result.stdout))


@pytest.fixture
def apel(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the site's APEL settings; skip the check if it does not report to APEL."""
    if not variables["usage_apel"]:
        pytest.skip("the site does not report to APEL")
    return dict(variables["usage_apel"])


def _assert_timer_works(host: Host, unit: str) -> None:
    """Assert that a unit's timer runs, and that its service's last run did not fail."""
    assert host.service(f"{unit}.timer").is_running, f"{unit}.timer is not running"
    if host.run("systemctl is-failed %s", f"{unit}.service").rc == 0:
        cause = causes.of_unit(f"{unit}.service")
        raise CheckError(f"the last run failed; see journalctl -u {unit}", cause)


def test_counting(host: Host, status: Mapping[str, Any], warn: Callable[[str], None]) -> None:
    """Usage is counted every few minutes."""
    _assert_timer_works(host, "b2ct-usage")
    # Right after a restore or a start of the site, the timer has not run yet.
    if status["counted_s"] > STALE_S:
        warn(f"the last count is {status['counted_s'] // 60} minutes old")
    for warning in status.get("left_out", ()):
        warn(warning)


def test_cpu_time(status: Mapping[str, Any]) -> None:
    """The hypervisors report the CPU time of their VMs."""
    if silent := status["silent"]:
        message = f"none comes from {', '.join(silent)}; as oneadmin, run onehost sync --force"
        raise CheckError(message, nodes=silent)


@pytest.mark.usefixtures("status")
def test_purging(host: Host, variables: Mapping[str, Any]) -> None:
    """Old VMs are purged each night."""
    if not variables["usage_purge_after_days"]:
        pytest.skip("the site purges nothing")
    _assert_timer_works(host, "b2ct-usage-purge")


def test_apel_sender(host: Host, apel: Mapping[str, Any]) -> None:
    """APEL's sender is installed, and has a valid certificate with its key."""
    as_oneadmin = "runuser -u oneadmin --"
    assert host.run(f"{as_oneadmin} ssmsend --version").rc == 0, (
        "ssmsend does not run; install apel-ssm"
    )
    # ssmsend refuses a certificate on its last day.
    certificate = host.run(
        f"{as_oneadmin} openssl x509 -noout -pubkey -checkend {_DAY_S} -in %s", apel["certificate"]
    )
    assert certificate.rc == 0, f"{apel['certificate']} expires, or oneadmin cannot read it"
    key = host.run(f"{as_oneadmin} openssl pkey -pubout -passin pass: -in %s", apel["key"])
    assert key.rc == 0, f"oneadmin cannot read {apel['key']}"
    assert key.stdout.strip() in certificate.stdout, f"{apel['key']} is another certificate's key"


@pytest.mark.usefixtures("apel")
def test_apel_delivery(host: Host, status: Mapping[str, Any], warn: Callable[[str], None]) -> None:
    """The records of the last night were delivered to APEL."""
    _assert_timer_works(host, "b2ct-apel")
    if status["sent_s"] is None or status["sent_s"] > 2 * _DAY_S:
        warn("nothing was sent in the last two days; to send now: systemctl start b2ct-apel")

"""End-to-end check: a test VM starts, ssh works, and security groups block other ports."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model import Role
from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.opennebula.trial.report import VmReport
from b2ct.opennebula.trial.vm import STEPS, try_vm
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.failure import CheckError
from b2ct.verify.job import STEP, Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# Rerun no role after a failure, because it does not point to any single role.
ROLES = ()


@pytest.fixture(scope="module")
def report(host: Host, variables: Mapping[str, Any], job: Job) -> VmReport:
    """Start a test VM from ``opennebula.test_template``, and return the report on it."""
    template = job.site.opennebula.test_template
    if template is None:
        pytest.skip("opennebula.test_template is not set in site.yml")
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    names = (job.target.name, *job.site.with_role(Role.HYPERVISOR))
    with job.open(RemoteHosts, names) as hosts:
        return try_vm(hosts, Frontend.of(job.target.name, variables), template)


def test_machine_starts(report: VmReport, record_property: Callable[[str, object], None]) -> None:
    """A virtual machine starts, and ssh works"""
    for step in report.steps:
        record_property(STEP, step)
    if not (report.good or _only_the_filter_failed(report)):
        raise CheckError(report.explanation, nodes=[report.host])


def test_closed_port(report: VmReport, warn: Callable[[str], None]) -> None:
    """Security groups drop a request for a port that they do not open"""
    assert not _only_the_filter_failed(report), report.explanation
    if not report.closed_port:
        pytest.skip(report.filtering or "no VM answered")
    if report.was_open_at_first:
        warn(f"{report.filtering}, because {report.host} is slow to add the rules")


def _only_the_filter_failed(report: VmReport) -> bool:
    """Return whether the test VM completed all steps, but its security group test failed.

    ``report.filtering`` has a text if that test passed or was skipped.
    """
    return len(report.steps) == len(STEPS) and not report.filtering

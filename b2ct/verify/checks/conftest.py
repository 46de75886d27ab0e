"""The fixtures of every check; ``b2ct.verify.worker`` loads this file as a pytest plugin.

A check looks like this; its docstring is its title in the report::

    GROUPS = ("cache",)
    UNITS = ("squid",)  # whose journal explains a failure

    def test_port(host: Host, variables: Mapping[str, Any]) -> None:
        "Squid listens on its port"
        port = variables["squid_port"]
        assert host.socket(f"tcp://0.0.0.0:{port}").is_listening, f"nothing listens on {port}"
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.opennebula.shared_datastores import DATASTORES_SCRIPT
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import JOB, WARNING, Job


@pytest.fixture(scope="session")
def host(pytestconfig: pytest.Config) -> Host:
    """Return testinfra's host: commands run on it as root."""
    return pytestconfig.stash[JOB].host


@pytest.fixture(scope="session")
def variables(pytestconfig: pytest.Config) -> Mapping[str, Any]:
    """Return the host's variables: those of the inventory, and the defaults of the roles."""
    return pytestconfig.stash[JOB].target.variables


@pytest.fixture(scope="session")
def groups(pytestconfig: pytest.Config) -> Mapping[str, tuple[str, ...]]:
    """Return the host names in each inventory group of the site."""
    return pytestconfig.stash[JOB].fleet.groups


@pytest.fixture(scope="session")
def job(pytestconfig: pytest.Config) -> Job:
    """Return the Job, which holds the site, the inventory and the host under test."""
    return pytestconfig.stash[JOB]


@pytest.fixture(scope="session")
def advice(job: Job) -> None:
    """Skip the check in a deployment, which would not show what it finds."""
    if not job.advice:
        pytest.skip("a deployment does not ask: this is advice, which no role can follow")


@pytest.fixture(scope="module")
def oned(host: Host, variables: Mapping[str, Any], job: Job) -> Iterator[Oned]:
    """Return a client for this front-end's oned; skip the check on a standby."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    frontend = Frontend.of(job.target.name, variables)
    with job.open(RemoteHosts, [frontend.name]) as hosts, open_oned(hosts, frontend) as client:
        yield client


@pytest.fixture(scope="module")
def oned_datastores(host: Host, variables: Mapping[str, Any], job: Job) -> list[dict[str, Any]]:
    """Return the datastores that oned lists; skip the check on a standby."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    frontend = Frontend.of(job.target.name, variables)
    arguments = (DATASTORES_SCRIPT, frontend.endpoint, frontend.auth_file, frontend.ca_file)
    result = host.run("python3 -c %s %s %s %s", *arguments)
    assert result.rc == 0, f"oned gives no answer: {result.stderr.strip().splitlines()[-1:]}"
    return list(json.loads(result.stdout))


@pytest.fixture
def warn(record_property: Callable[[str, object], None]) -> Callable[[str], None]:
    """Return a function that adds a warning to the report; the check still passes."""
    return partial(record_property, WARNING)

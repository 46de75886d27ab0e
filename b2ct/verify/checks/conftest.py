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

from b2ct.compat.old_names import Kind, plain_aliases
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
    """Return the names of the hosts of every group of the site."""
    return pytestconfig.stash[JOB].fleet.groups


@pytest.fixture(scope="session")
def job(pytestconfig: pytest.Config) -> Job:
    """Return everything known about the host that is verified."""
    return pytestconfig.stash[JOB]


@pytest.fixture(scope="module")
def oned(host: Host, variables: Mapping[str, Any], job: Job) -> Iterator[Oned]:
    """Return the oned of this front-end."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    front = Frontend.of(job.target.name, variables)
    with job.open(RemoteHosts, [front.name]) as hosts, open_oned(hosts, front) as client:
        yield client


@pytest.fixture(scope="module")
def oned_datastores(host: Host, variables: Mapping[str, Any], job: Job) -> list[dict[str, Any]]:
    """Return oned's datastores."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    front = Frontend.of(job.target.name, variables)
    words = (DATASTORES_SCRIPT, front.endpoint, front.auth_file, front.ca_file)
    done = host.run("python3 -c %s %s %s %s", *words)
    assert done.rc == 0, f"oned gives no answer: {done.stderr.strip().splitlines()[-1:]}"
    return list(json.loads(done.stdout))


@pytest.fixture
def warn(record_property: Callable[[str, object], None]) -> Callable[[str], None]:
    """Return a function that adds a warning to the report; the check still passes."""
    return partial(record_property, WARNING)


def _old_fixture(old: str, new: str) -> object:
    """Return a fixture with an old name. Checks that ask for it know the old variables."""

    @pytest.fixture(scope="session", name=old)
    def alias(request: pytest.FixtureRequest) -> object:
        value = request.getfixturevalue(new)
        if not isinstance(value, Mapping):
            return value
        names = plain_aliases(Kind.VARIABLE).items()
        return {then: value[now] for then, now in names if now in value} | dict(value)

    return alias


globals().update({old: _old_fixture(old, new) for old, new in plain_aliases(Kind.FIXTURE).items()})

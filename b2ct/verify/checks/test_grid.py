"""Checks of the role ``grid``: the ARC compute element in front of Slurm."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.services.batch import BATCH_HOMES
from b2ct.model.services.grid import GRID_JOBS
from b2ct.shared.node.causes import Cause, Problem
from b2ct.verify import companions
from b2ct.verify.failure import assert_none

GROUPS = ("grid",)
UNITS = ("arc-arex", "arc-arex-ws", "b2ct-grid-gate", "b2ct-grid-bans")
LATER = ("test_ban_list_is_applied",)
_CURL = "curl --silent --show-error --max-time 20 --noproxy '*'"
_GATE = "/usr/local/sbin/b2ct-grid-gate"


def test_ce_needs_a_token(host: Host, variables: Mapping[str, Any]) -> None:
    """The CE runs, has a trusted certificate, and refuses a client without a token"""
    for unit in ("arc-arex", "arc-arex-ws", "b2ct-grid-gate", "b2ct-grid-relay.socket"):
        assert host.service(unit).is_enabled, f"{unit} will not start at boot"
        assert host.service(unit).is_running, f"{unit} does not run"
    url = f"https://{variables['grid_name']}:{variables['grid_port']}/arex/rest/1.1/jobs"
    result = host.run(f"{_CURL} --include --connect-to ::localhost: %s", url)
    assert result.rc == 0, result.stderr.strip()
    http_status = result.stdout.split()[1]
    assert http_status == "403", result.stdout.splitlines()[0]


def test_arc_is_behind_the_gate(host: Host) -> None:
    """ARC accepts the gate's tokens, and has no port of its own on the node"""
    assert '"arched"' not in host.check_output("ss -ltnp"), "stop arc-arex-ws, and deploy"
    relay_options = "--insecure --unix-socket /run/b2ct-grid-relay.socket"
    url = "https://localhost/arex/rest/1.1/jobs"
    result = host.run(f"{_GATE} header | {_CURL} --fail --header @- {relay_options} {url}")
    assert result.rc == 0, f"{result.stderr.strip()}; see /var/log/arc"


def test_issuers_answer(host: Host) -> None:
    """The CE can fetch the keys of each token issuer"""
    failures = host.check_output(f"{_GATE} issuers").splitlines()
    assert_none(Problem(failure, Cause.OUTSIDE) for failure in failures)


def test_homes_are_closed(host: Host, variables: Mapping[str, Any]) -> None:
    """No grid account can enter a batch user's home directory"""
    find_arguments = f"{BATCH_HOMES}/ -mindepth 1 -maxdepth 1 -type d ! -path {GRID_JOBS}"
    for account in variables["grid_accounts"]:
        user_name = f"grid-{account['name']}"
        accessible_homes = host.check_output(
            f"cd / && runuser -u %s -- find {find_arguments} -executable", user_name
        )
        assert not accessible_homes, (
            f"{user_name} can enter {', '.join(accessible_homes.split())}; use chmod o="
        )


def test_jobs_are_not_reported(host: Host, variables: Mapping[str, Any]) -> None:
    """APEL gets the time of the worker VMs or that of their jobs, not both"""
    if not variables["usage_apel"]:
        pytest.skip("site.yml has no usage.apel")
    settings = host.check_output("arcctl config dump")
    assert "[arex/jura/apel" not in settings, "remove [arex/jura/apel] from /etc/arc.conf.d"


def test_ban_list_is_applied(host: Host, variables: Mapping[str, Any]) -> None:
    """The CE has a current copy of the ban list"""
    if not variables["grid_ban_list"]:
        pytest.skip("site.yml has no ban_list")
    companions.last_round_is_good(host, "grid-bans")

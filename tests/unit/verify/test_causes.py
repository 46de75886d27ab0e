"""What the failure of a check means, and what it stops."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from b2ct.errors import B2ctError
from b2ct.node import rounds
from b2ct.node.causes import Cause, Problem
from b2ct.node.client import OneError
from b2ct.verify import Check, Outcome, companions, gate, tunnels
from b2ct.verify.areas import BUILTIN_CHECKS, areas
from b2ct.verify.checks import test_monitoring, test_system
from b2ct.verify.failure import CheckError
from b2ct.verify.needed_units import is_needed
from b2ct.verify.worker import cause_of
from tests.containers.places import ROOT

DOWN = "the tunnel to b is down"
HOURS = Problem("the hours are used up", Cause.LIMIT)


@pytest.fixture(scope="module")
def builtin():
    return {area.name: area for area in areas([BUILTIN_CHECKS])}


def host_that_says(text):
    answer = SimpleNamespace(stdout=text, rc=0)
    return SimpleNamespace(run=lambda *_: answer, check_output=lambda *_: text)


def cause(check, *arguments):
    with pytest.raises(CheckError) as caught:
        check(*arguments)
    return caught.value.cause


@pytest.mark.parametrize(
    ("program", "problems", "expected"),
    [
        ("vpn", [DOWN], Cause.OUTSIDE),
        ("overflow", [HOURS], Cause.LIMIT),
        ("overflow", [HOURS, "its machines cannot be listed"], Cause.OUTSIDE),
        ("overflow", [HOURS, Problem("Slurm does not answer")], Cause.SITE),
        ("vpn", [DOWN, OneError("wg has failed")], Cause.SITE),
        ("a-new-program", ["something"], Cause.SITE),
    ],
)
def test_the_check_has_the_cause_of_the_round(tmp_path, monkeypatch, program, problems, expected):
    def work():
        for problem in problems:
            if isinstance(problem, OneError):
                raise problem
            yield problem

    def stop(_seconds):
        raise StopIteration

    monkeypatch.setattr(rounds, "STATE", f"{tmp_path}/{{}}")
    monkeypatch.setattr(rounds, "time", SimpleNamespace(time=lambda: 0, sleep=stop))
    with pytest.raises(StopIteration):
        rounds.run_forever(program, work, 1)
    host = host_that_says(f"0\n{(tmp_path / program).read_text()}")
    assert cause(companions.last_round_is_good, host, program) is expected


@pytest.mark.parametrize(("now", "expected"), [(1, Cause.OUTSIDE), (3, Cause.SITE)])
def test_the_state_of_an_earlier_release_and_one_that_is_stale(now, expected):
    host = host_that_says(f"{now}\n" + json.dumps({"problems": [DOWN], "due": 2}))
    assert cause(companions.last_round_is_good, host, "vpn") is expected


def test_a_program_that_does_not_run_is_the_sites_fault():
    assert cause(companions.last_round_is_good, host_that_says("0\n"), "vpn") is Cause.SITE


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("it does not answer through the tunnel", Cause.OUTSIDE),
        ("it gives an unknown answer", Cause.OUTSIDE),
        ("it reaches this node's ssh port through the tunnel", Cause.SITE),
    ],
)
def test_the_faults_of_a_tunnel(fault, expected):
    assert fault in tunnels.PROBE_SCRIPT.replace("\\'", "'")
    assert cause(tunnels.assert_sound, host_that_says(fault), {"b": "192.0.2.1"}) is expected


def test_a_unit_that_fails_for_somebody_elses_server_hides_no_other():
    check = test_system.test_no_unit_has_failed
    assert cause(check, host_that_says("b2ct-apel.service"), print) is Cause.OUTSIDE
    assert cause(check, host_that_says("b2ct-apel.service\nsquid.service"), print) is Cause.SITE


@pytest.mark.parametrize("unit", ["mcelog.service", "NetworkManager-wait-online.service"])
def test_a_failed_unit_that_the_site_does_not_need_is_a_warning(unit):
    warnings = []
    test_system.test_no_unit_has_failed(host_that_says(unit), warnings.append)
    assert warnings == [f"failed, but b2ct does not need it: {unit}"]


def test_every_unit_that_a_role_installs_or_changes_is_needed():
    files = ROOT.glob("roles/*/*/etc/systemd/system/*")
    units = {file.name.removesuffix(".j2").removesuffix(".d") for file in files}
    # These templates get another name on the node.
    units -= {"backing-devices.conf", "companion.service", "timer"}
    assert {"mariadb.service"} < units
    assert sorted(unit for unit in units if not is_needed(unit)) == []


@pytest.mark.parametrize(
    ("label", "expected"),
    [({"cause": "limit"}, Cause.LIMIT), ({}, Cause.SITE), ({"cause": "other"}, Cause.SITE)],
)
def test_an_alert_has_the_cause_of_its_label(monkeypatch, label, expected):
    labels = {"alertname": "A"} | label
    alert = {"state": "firing", "labels": labels, "annotations": {"summary": "a"}}
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": [alert]})
    assert cause(test_monitoring.test_no_alert_is_raised, None, print) is expected


def test_the_alert_of_a_unit_that_the_site_does_not_need_is_a_warning(monkeypatch):
    labels = {"alertname": "UnitFailed", "unit": "mcelog.service", "cause": "site"}
    alert = {"state": "firing", "labels": labels, "annotations": {"summary": "it has failed"}}
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": [alert]})
    warnings = []
    test_monitoring.test_no_alert_is_raised(None, warnings.append)
    assert warnings == ["it has failed"]
    labels["unit"] = "squid.service"
    assert cause(test_monitoring.test_no_alert_is_raised, None, print) is Cause.SITE


def test_a_bug_in_a_check_is_never_blamed_on_others(builtin):
    area = builtin["identity"]
    name = "test_the_directory_answers"
    assert cause_of(area, name, AssertionError()) is Cause.OUTSIDE
    assert cause_of(area, name, KeyError()) is Cause.SITE
    assert cause_of(area, "test_says_nothing", AssertionError()) is Cause.SITE


@pytest.mark.parametrize(
    ("ident", "ignored", "needs", "stops"),
    [
        ("system.test_no_unit_has_failed", (), (), True),
        ("system.test_no_unit_has_failed", (), ("cluster",), False),
        ("system.test_no_unit_has_failed", ("system.test_no_raid_is_degraded",), (), True),
        (
            "system.test_file_systems_have_room[space]",
            ("system.test_file_systems_have_room",),
            (),
            False,
        ),
        ("base.test_next_kernel", (), (), False),
        ("connection.reachable", ("connection.reachable",), ("cluster",), True),
    ],
)
def test_what_stops_a_step(builtin, ident, ignored, needs, stops):
    area, _, name = ident.partition(".")
    check = Check("node1", area, name, "", Outcome.FAILED, 0, 0)
    assert (not gate.excuse_in_step(check, builtin.get(area), ignored, needs)) == stops


@pytest.mark.parametrize("typed", ["test_no_unit_has_failed", "system.no_unit_has_failed"])
def test_an_unknown_check_cannot_be_ignored(builtin, typed):
    with pytest.raises(B2ctError, match="unknown check") as caught:
        gate.refuse_unknown([typed], builtin.values())
    assert "system.test_no_unit_has_failed" in caught.value.hint


def test_a_sites_own_check_may_have_a_limit_of_another_kind(tmp_path):
    (tmp_path / "test_own.py").write_text('GROUPS = ("all",)\nLIMIT = 90\n')
    assert areas([tmp_path])[0].limit == ()

"""Tests of the cause assigned to a failed check, and of which failures stop an operation."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from b2ct.errors import B2ctError
from b2ct.shared.node import rounds
from b2ct.shared.node.causes import Cause, Problem
from b2ct.shared.node.client import OneError
from b2ct.verify import Check, Outcome, companions, gate, tunnels
from b2ct.verify.areas import BUILTIN_CHECKS, areas
from b2ct.verify.checks import test_monitoring, test_system
from b2ct.verify.failure import CheckError
from b2ct.verify.needed_units import is_needed
from b2ct.verify.worker import cause_of
from tests.containers.places import ROOT

TUNNEL_DOWN = "the tunnel to b is down"
HOURS_USED_UP = Problem("the hours are used up", Cause.LIMIT)


@pytest.fixture(scope="module")
def builtin_areas():
    return {area.name: area for area in areas([BUILTIN_CHECKS])}


def host_with_output(text):
    """Return a fake host on which every command prints ``text``."""
    result = SimpleNamespace(stdout=text, rc=0)
    return SimpleNamespace(run=lambda *_: result, check_output=lambda *_: text)


def failure_cause(check, *arguments):
    """Run a check that must fail, and return the cause of its failure."""
    with pytest.raises(CheckError) as caught:
        check(*arguments)
    return caught.value.cause


@pytest.mark.parametrize(
    ("program", "problems", "expected"),
    [
        ("vpn", [TUNNEL_DOWN], Cause.OUTSIDE),
        ("overflow", [HOURS_USED_UP], Cause.LIMIT),
        ("overflow", [HOURS_USED_UP, "its machines cannot be listed"], Cause.OUTSIDE),
        ("overflow", [HOURS_USED_UP, Problem("Slurm does not answer")], Cause.SITE),
        ("vpn", [TUNNEL_DOWN, OneError("wg has failed")], Cause.SITE),
        ("a-new-program", ["something"], Cause.SITE),
    ],
)
def test_check_takes_its_cause_from_helper_services_last_round(
    tmp_path, monkeypatch, program, problems, expected
):
    """A helper service runs one round and saves its problems, which the check then reads.

    The most serious cause wins: SITE, then OUTSIDE, then LIMIT. A plain string counts as OUTSIDE
    only for services that depend on external systems. The host prints the current time, 0, and then
    the saved state.
    """

    def run_round():
        for problem in problems:
            if isinstance(problem, OneError):
                raise problem
            yield problem

    def stop_after_round(_seconds):
        raise StopIteration

    monkeypatch.setattr(rounds, "STATE", f"{tmp_path}/{{}}")
    monkeypatch.setattr(rounds, "time", SimpleNamespace(time=lambda: 0, sleep=stop_after_round))
    with pytest.raises(StopIteration):
        rounds.run_forever(program, run_round, 1)
    host = host_with_output(f"0\n{(tmp_path / program).read_text()}")
    assert failure_cause(companions.last_round_is_good, host, program) is expected


@pytest.mark.parametrize(("now", "expected"), [(1, Cause.OUTSIDE), (3, Cause.SITE)])
def test_state_without_cause_blames_outside_unless_it_is_stale(now, expected):
    """An earlier release of the VPN helper service saved its problems without a cause.

    The host prints the time ``now``, then that state. The next update is due at time 2, so at time
    3 the service itself has stopped working.
    """
    host = host_with_output(f"{now}\n" + json.dumps({"problems": [TUNNEL_DOWN], "due": 2}))
    assert failure_cause(companions.last_round_is_good, host, "vpn") is expected


def test_helper_service_without_state_file_is_the_sites_fault():
    """The host prints only the current time, 0, and no saved state after it."""
    assert (
        failure_cause(companions.last_round_is_good, host_with_output("0\n"), "vpn") is Cause.SITE
    )


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("{REMOTE_MARKER}it does not answer through the tunnel", Cause.OUTSIDE),
        ("{REMOTE_MARKER}it gives an unknown answer", Cause.OUTSIDE),
        ("it reaches this node's ssh port through the tunnel", Cause.SITE),
    ],
)
def test_tunnel_fault_is_blamed_on_site_only_for_open_ssh_port(fault, expected):
    assert fault in tunnels.PROBE_SCRIPT.replace("\\'", "'")
    host = host_with_output(fault.format(REMOTE_MARKER=tunnels.REMOTE_MARKER))
    assert failure_cause(tunnels.assert_sound, host, {"b": "192.0.2.1"}) is expected


def test_unit_failing_for_outside_cause_does_not_hide_other_failed_units():
    """b2ct-apel fails whenever an external server is down. A failed squid is the site's fault."""
    check = test_system.test_no_unit_has_failed
    assert failure_cause(check, host_with_output("b2ct-apel.service"), print) is Cause.OUTSIDE
    assert (
        failure_cause(check, host_with_output("b2ct-apel.service\nsquid.service"), print)
        is Cause.SITE
    )


@pytest.mark.parametrize("unit", ["mcelog.service", "NetworkManager-wait-online.service"])
def test_failed_unit_that_site_does_not_need_is_only_a_warning(unit):
    warnings = []
    test_system.test_no_unit_has_failed(host_with_output(unit), warnings.append)
    assert warnings == [f"failed, but b2ct does not need it: {unit}"]


def test_every_unit_that_a_role_installs_or_changes_counts_as_needed():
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
def test_alert_takes_cause_from_its_label_and_defaults_to_site(monkeypatch, label, expected):
    labels = {"alertname": "A"} | label
    alert = {"state": "firing", "labels": labels, "annotations": {"summary": "a"}}
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": [alert]})
    assert failure_cause(test_monitoring.test_no_alert_is_raised, None, print) is expected


@pytest.mark.parametrize(
    ("labels", "nodes"),
    [({}, {"control1"}), ({"node": "node3"}, {"node3"}), ({"datastore": "images"}, set())],
)
def test_alert_is_about_the_node_that_its_labels_name(monkeypatch, labels, nodes):
    labels = {"alertname": "A", "host": "control1"} | labels
    alert = {"state": "firing", "labels": labels, "annotations": {"summary": "node1"}}
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": [alert]})
    with pytest.raises(AssertionError) as failure:
        test_monitoring.test_no_alert_is_raised(None, print)
    assert failure.value.nodes == nodes


def test_alert_for_unit_that_site_does_not_need_is_only_a_warning(monkeypatch):
    labels = {"alertname": "UnitFailed", "unit": "mcelog.service", "cause": "site"}
    alert = {"state": "firing", "labels": labels, "annotations": {"summary": "it has failed"}}
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": [alert]})
    warnings = []
    test_monitoring.test_no_alert_is_raised(None, warnings.append)
    assert warnings == ["it has failed"]
    labels["unit"] = "squid.service"
    assert failure_cause(test_monitoring.test_no_alert_is_raised, None, print) is Cause.SITE


def test_unexpected_exception_in_check_is_never_blamed_on_outside(builtin_areas):
    """The LDAP check is declared as OUTSIDE, but that covers only its failed assertions."""
    area = builtin_areas["identity"]
    name = "test_the_directory_answers"
    assert cause_of(area, name, AssertionError()) is Cause.OUTSIDE
    assert cause_of(area, name, KeyError()) is Cause.SITE
    assert cause_of(area, "test_says_nothing", AssertionError()) is Cause.SITE


@pytest.mark.parametrize(
    ("check_id", "ignored", "needed_areas", "stops"),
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
def test_failed_check_stops_step_unless_ignored_or_irrelevant(
    builtin_areas, check_id, ignored, needed_areas, stops
):
    """``excuse_in_step`` returns why a maintenance step tolerates a failure, or "".

    Empty ``needed_areas`` means that the step needs all areas of checks. No step needs
    test_next_kernel, and an unreachable host can never be ignored.
    """
    area, _, name = check_id.partition(".")
    check = Check("node1", area, name, "", Outcome.FAILED, 0, 0)
    assert (not gate.excuse_in_step(check, builtin_areas.get(area), ignored, needed_areas)) == stops


@pytest.mark.parametrize("mistyped_id", ["test_no_unit_has_failed", "system.no_unit_has_failed"])
def test_an_unknown_check_cannot_be_ignored(builtin_areas, mistyped_id):
    with pytest.raises(B2ctError, match="unknown check") as caught:
        gate.refuse_unknown([mistyped_id], builtin_areas.values())
    assert "system.test_no_unit_has_failed" in caught.value.hint


def test_unrelated_limit_constant_in_sites_own_check_is_ignored(tmp_path):
    """In a check file, ``LIMIT`` normally lists the checks that fail at a configured limit."""
    (tmp_path / "test_own.py").write_text('GROUPS = ("all",)\nLIMIT = 90\n')
    assert areas([tmp_path])[0].limit == ()

"""A switchover has time for as long as further services come up."""

from types import SimpleNamespace

import pytest

from b2ct.clusters import switch
from b2ct.clusters.pair_nodes import NodeStatus
from b2ct.errors import B2ctError
from iso_builder.progress import silent

NODES = SimpleNamespace(site=SimpleNamespace(site=SimpleNamespace(name="torino")))


def wait_for_units(monkeypatch, active_count_at):
    """Wait for three units, of which a function gives the active ones at each second."""
    clock = SimpleNamespace(now=0)

    def status(_nodes):
        clock.now += 10
        count = active_count_at(clock.now)
        units = {f"unit{n}": "active" if n < count else "activating" for n in range(3)}
        node = NodeStatus("control2", holds="all", address=True, units=units)
        return SimpleNamespace(nodes=[node])

    fake_time = SimpleNamespace(monotonic=lambda: clock.now, sleep=lambda _: None)
    monkeypatch.setattr(switch, "time", fake_time)
    monkeypatch.setattr(switch, "query_pair_status", status)
    return switch.wait_active(NODES, "control2", 0, silent)


def test_slow_services_do_not_fail_a_switch(monkeypatch):
    assert wait_for_units(monkeypatch, lambda second: second // 400) == 1200


@pytest.mark.parametrize(
    ("active_count_at", "message"),
    [
        (lambda _: 0, "within 600 s: unit0 is activating"),
        (lambda second: second // 100 % 2, "within 700 s: unit. is activating"),
    ],
    ids=["stuck", "restarting"],
)
def test_a_switch_that_gets_no_further_fails(monkeypatch, active_count_at, message):
    with pytest.raises(B2ctError, match=message):
        wait_for_units(monkeypatch, active_count_at)

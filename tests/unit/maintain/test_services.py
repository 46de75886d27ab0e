"""Test stopping and starting OpenNebula without causing a failover."""

from __future__ import annotations

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain.services import start_opennebula, stop_opennebula
from tests.support.maintain.control import active_units, install_units, make_ha_pair, masked_units

pytestmark = pytest.mark.integration


def test_single_front_end_stays_stopped_and_keeps_admins_mask(bench):
    """Stopping masks the units and removes oned's lock, unless a stray oned still runs.

    Starting copes with a first attempt that fails, and leaves masked the timer that the admin
    masked.
    """
    install_units(bench, "control1")
    active_before = active_units(bench, "control1")
    bench.put("control1", "units/opennebula-showback.timer")
    (bench.nodes / "control1/etc/systemd/system/opennebula-showback.timer").symlink_to("/dev/null")
    oned_lock = bench.put("control1", "var/lock/one/one")
    with bench.running() as running_site:
        stray_oned = bench.put("control1", "stray-oned")
        with pytest.raises(B2ctError, match="an oned runs that systemd has not started"):
            stop_opennebula(running_site)
        assert oned_lock.exists()
        stray_oned.unlink()
        stop_opennebula(running_site)
        assert not active_units(bench, "control1") and not oned_lock.exists()
        assert running_site.hosts.run("control1", "systemctl start opennebula").code == 1
        bench.put("control1", "units/opennebula.service", "test -e /run/1 || ! touch /run/1")
        start_opennebula(running_site)
        start_opennebula(running_site)
    assert (active_units(bench, "control1"), masked_units(bench, "control1")) == (
        active_before,
        {"opennebula-showback"},
    )


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_ha_pair_stops_without_failover_and_keeps_gateway_up(bench, engine):
    """control2 is active; not even a manual start may bring OpenNebula up on control1."""
    make_ha_pair(bench, engine)
    active_before = active_units(bench, "control2")
    with bench.running() as running_site:
        stop_opennebula(running_site)
        running_site.run(
            "control1", "wait", "crm_resource --wait; systemctl start opennebula; true"
        )
        stop_opennebula(running_site)
        assert (active_units(bench, "control1"), active_units(bench, "control2")) == (
            set(),
            {"b2ct-vm-gateway"},
        )
        assert (bench.nodes / "target-stopped").exists() == (engine == "pacemaker")
        start_opennebula(running_site)
    assert active_units(bench, "control2") | {"opennebula-hem"} == active_before
    assert (
        not active_units(bench, "control1")
        | masked_units(bench, "control1")
        | masked_units(bench, "control2")
    )

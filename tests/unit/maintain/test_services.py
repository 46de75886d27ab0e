"""Stop and start OpenNebula without a failover."""

from __future__ import annotations

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain.services import start_opennebula, stop_opennebula
from tests.support.maintain.control import active_units, install_units, make_ha_pair, masked_units

pytestmark = pytest.mark.integration


def test_alone_it_stays_stopped_and_the_admins_mask_stays(bench):
    install_units(bench, "control1")
    before = active_units(bench, "control1")
    bench.put("control1", "units/opennebula-showback.timer")
    (bench.nodes / "control1/etc/systemd/system/opennebula-showback.timer").symlink_to("/dev/null")
    lock = bench.put("control1", "var/lock/one/one")
    with bench.running() as running:
        stray = bench.put("control1", "stray-oned")
        with pytest.raises(B2ctError, match="an oned runs that systemd has not started"):
            stop_opennebula(running)
        assert lock.exists()
        stray.unlink()
        stop_opennebula(running)
        assert not active_units(bench, "control1") and not lock.exists()
        assert running.hosts.run("control1", "systemctl start opennebula").code == 1
        bench.put("control1", "units/opennebula.service", "test -e /run/1 || ! touch /run/1")
        start_opennebula(running)
        start_opennebula(running)
    assert (active_units(bench, "control1"), masked_units(bench, "control1")) == (
        before,
        {"opennebula-showback"},
    )


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_a_pair_keeps_its_place_and_the_gateway(bench, engine):
    make_ha_pair(bench, engine)
    before = active_units(bench, "control2")
    with bench.running() as running:
        stop_opennebula(running)
        running.run("control1", "wait", "crm_resource --wait; systemctl start opennebula; true")
        stop_opennebula(running)
        assert (active_units(bench, "control1"), active_units(bench, "control2")) == (
            set(),
            {"b2ct-vm-gateway"},
        )
        assert (bench.nodes / "target-stopped").exists() == (engine == "pacemaker")
        start_opennebula(running)
    assert active_units(bench, "control2") | {"opennebula-hem"} == before
    assert (
        not active_units(bench, "control1")
        | masked_units(bench, "control1")
        | masked_units(bench, "control2")
    )

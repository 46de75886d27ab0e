"""The order in which a member of the SAN stops its units."""

import re

from b2ct.render.role import role_file

DROP_IN = "etc/systemd/system/pacemaker.service.d/b2ct-san.conf"


def test_pacemaker_stops_before_everything_that_takes_its_disks_away():
    variables = {"san_mount": "/srv/one-data", "__san_iscsi_service": "iscsi.service"}
    text = role_file("san", DROP_IN, variables)
    later_units = " ".join(re.findall(r"(?m)^After=(.*)", text)).split()
    assert set(later_units) == {
        "blk-availability.service",
        "iscsi.service",
        "multipathd.service",
        r"srv-one\x2ddata.mount",
    }

"""The lab site that tests the network drivers is valid and needs only the lab's single switch."""

import yaml

from b2ct.derived.wiring import wirings
from b2ct.lab.plan import plan_lab
from b2ct.lab.settings import read_settings
from b2ct.lab.site import lab_site
from b2ct.load import check_text, read_site
from tests.lab import real
from tests.lab.cloud import bonded_site
from tests.lab.cloud.network import SERVICE_BRIDGE
from tests.lab.cloud.variants import VARIANTS


def test_bonded_site_fits_one_lab_switch_and_keeps_its_drivers(tmp_path):
    """The lab's site for the OpenNebula network drivers needs only one virtual switch.

    Two of its three VMs have a bond of two NICs. Adapting site.yml to the lab must not change the
    driver of any virtual network.
    """
    variant = VARIANTS["networks"]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    (tmp_path / "lab.yml").write_text(yaml.safe_dump(variant.lab_settings()))
    loaded = read_site(tmp_path)
    assert [str(note) for note in loaded.notes if "networks" in note.message] == []
    lab_plan = plan_lab(loaded.site, read_settings(loaded.path), [real.RELEASE.id])
    assert [names[0] for names in lab_plan.segments] == [SERVICE_BRIDGE]
    assert [len(guest.nics) for guest in lab_plan.guests] == [1, 2, 2]
    site = check_text(lab_site(loaded, loaded.site.nodes, rehearsal=False).text, loaded.path)
    drivers = [wirings(site)[name].driver for name in bonded_site.NETWORKS]
    assert drivers == ["fw", "fw", "802.1Q", "802.1Q", "vxlan"]

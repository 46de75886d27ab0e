"""The lab's site for the network drivers is valid, and fits the lab's one switch."""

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


def test_the_lab_can_run_it(tmp_path):
    variant = VARIANTS["networks"]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    (tmp_path / "lab.yml").write_text(yaml.safe_dump(variant.lab_settings()))
    loaded = read_site(tmp_path)
    assert [str(note) for note in loaded.notes if "networks" in note.message] == []
    planned = plan_lab(loaded.site, read_settings(loaded.path), [real.RELEASE.id])
    assert [names[0] for names in planned.segments] == [SERVICE_BRIDGE]
    assert [len(guest.nics) for guest in planned.guests] == [1, 2, 2]
    site = check_text(lab_site(loaded, loaded.site.nodes, rehearsal=False).text, loaded.path)
    drivers = [wirings(site)[name].driver for name in bonded_site.NETWORKS]
    assert drivers == ["fw", "fw", "802.1Q", "802.1Q", "vxlan"]

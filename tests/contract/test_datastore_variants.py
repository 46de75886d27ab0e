"""The lab's sites with local, NFS and Ceph datastores are valid, and their stages exist."""

import inspect
import re

import pytest
import yaml

from b2ct.lab.plan import plan_lab
from b2ct.lab.settings import read_settings
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from tests.lab import real
from tests.lab.cloud import datastore_stages
from tests.lab.cloud.datastore_variants import VARIANTS
from tests.support.sites.cloud_sites import check_site


@pytest.mark.parametrize("name", VARIANTS)
def test_a_variant_passes_check_and_keeps_its_storage_in_the_lab(name, tmp_path):
    """A variant is a three-node lab site with local, NFS or Ceph datastores.

    ``cut_off`` lists the settings that the lab changes because they name outside servers. Each
    stage of the variant must have a test.
    """
    variant = VARIANTS[name]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    (tmp_path / "lab.yml").write_text(yaml.safe_dump(variant.lab_settings()))
    problems, notes = check_site(tmp_path / "site.yml")
    assert problems == []
    assert [note for note in notes if "scheduler" in note or "tm_mad" in note] == []
    loaded = read_site(tmp_path)
    assert len(plan_lab(loaded.site, read_settings(loaded.path), [real.RELEASE.id]).guests) == 3
    assert lab_site(loaded, loaded.site.nodes, rehearsal=False).cut_off == ()
    assert all(hasattr(datastore_stages, f"test_{stage}") for stage in variant.stages)


def test_guide_contains_every_command_that_datastore_stages_run():
    """The lab's datastore tests look up their commands in the guide, by their first words."""
    command_prefixes = re.findall(
        r'documented_command\("(.+?)"\)', inspect.getsource(datastore_stages)
    )
    assert command_prefixes and all(map(datastore_stages.documented_command, command_prefixes))

"""`b2ct image stage` against the double of oned; the front-end's program is a stand-in."""

from __future__ import annotations

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.template import (
    compose,
    normalised,
)

from b2ct.derived.starts import CACHE_ATTRIBUTE
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.model.opennebula.cloud import CloudDatastore
from b2ct.opennebula import staging
from tests.support.doubles.ssh_vms import EXAMPLE, small_cloud

SITE = load_site(EXAMPLE)
PROGRAM = """
printf '%s\\n' "$*" >"$0"
echo '{"node": "node2", "problem": "no room"}'
echo '{"node": "node1", "problem": ""}'
"""


@pytest.fixture
def cloud(tmp_path, monkeypatch):
    monkeypatch.setattr(staging, "COMMAND", ("sh", "-c", PROGRAM, str(tmp_path / "words")))
    with small_cloud(tmp_path / "no-sshd", tmp_path) as cloud:
        deployed = compose(normalised({"TM_MAD": "local", **CACHE_ATTRIBUTE}))
        cloud.call("one.datastore.update", 1, deployed, 1)
        yield cloud


@pytest.mark.parametrize(
    ("image", "nodes", "words"),
    [("wroker", (), "site.yml has no image"), ("worker", ("control1",), "is not a hypervisor")],
)
def test_wrong_names_are_refused_before_a_node_is_asked(image, nodes, words) -> None:
    with pytest.raises(B2ctError, match=words):
        staging.staging_targets(SITE, image, nodes)


def test_a_site_without_a_cache_is_told_the_key() -> None:
    with pytest.raises(B2ctError) as caught:
        staging.staging_targets(SITE.model_copy(update={"workers": {}}), "worker", ())
    assert "opennebula.image_cache_percent" in caught.value.hint


def test_a_site_with_only_shared_datastores_is_not_told_to_enable_the_cache() -> None:
    shared = {"default": CloudDatastore(tm_mad="qcow2")}
    opennebula = SITE.opennebula.model_copy(update={"datastores": shared})
    with pytest.raises(B2ctError) as caught:
        staging.staging_targets(SITE.model_copy(update={"opennebula": opennebula}), "worker", ())
    assert "need no staging" in caught.value.hint


def test_each_hypervisor_is_reported(cloud, tmp_path) -> None:
    staged = staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1", "node2", "node3"])
    assert staged.as_text().splitlines() == [
        "node2: no room",
        "node3: the copy has not ended",
        "0 is on 1 of 3 hypervisors.",
    ]
    assert not staged.good
    verb, source, *others = (tmp_path / "words").read_text().split()
    assert (verb, others) == ("stage", ["/var/lib/one/datastores", "node1", "node2", "node3"])
    assert source.startswith(":/var/lib/one/")


def test_an_image_that_no_cache_serves(cloud) -> None:
    with pytest.raises(B2ctError, match="OpenNebula has no image worker"):
        staging.stage_image(cloud.hosts, cloud.frontend, "worker", ["node1"])
    cloud.call("one.image.persistent", 0, True)
    with pytest.raises(B2ctError, match="it is persistent"):
        staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1"])
    cloud.call("one.datastore.update", 1, 'TM_MAD="ssh"', 1)
    with pytest.raises(B2ctError, match="lacks the driver local or the cache"):
        staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1"])

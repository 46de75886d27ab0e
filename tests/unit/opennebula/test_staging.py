"""``b2ct image stage`` against the oned mock, with a fake of the front-end's staging program."""

from __future__ import annotations

import pytest

from b2ct.derived.starts import CACHE_ATTRIBUTE
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.model.opennebula.cloud import CloudDatastore
from b2ct.opennebula import staging
from b2ct.shared.opennebula.template import (
    compose,
    normalised,
)
from tests.support.doubles.ssh_vms import EXAMPLE, small_cloud

SITE = load_site(EXAMPLE)
FAKE_STAGE_PROGRAM = """
printf '%s\\n' "$*" >"$0"
echo '{"node": "node2", "problem": "no room"}'
echo '{"node": "node1", "problem": ""}'
"""


@pytest.fixture
def cloud(tmp_path, monkeypatch):
    """Yield a small cloud whose image datastore uses the hypervisors' image cache."""
    monkeypatch.setattr(
        staging, "COMMAND", ("sh", "-c", FAKE_STAGE_PROGRAM, str(tmp_path / "words"))
    )
    with small_cloud(tmp_path / "no-sshd", tmp_path) as cloud:
        cache_attributes = compose(normalised({"TM_MAD": "local", **CACHE_ATTRIBUTE}))
        cloud.call("one.datastore.update", 1, cache_attributes, 1)
        yield cloud


@pytest.mark.parametrize(
    ("image", "nodes", "message"),
    [("wroker", (), "site.yml has no image"), ("worker", ("control1",), "is not a hypervisor")],
)
def test_unknown_image_or_non_hypervisor_is_refused_from_site_yml_alone(
    image, nodes, message
) -> None:
    with pytest.raises(B2ctError, match=message):
        staging.staging_targets(SITE, image, nodes)


def test_site_without_a_cache_gets_a_hint_to_the_cache_setting() -> None:
    """The example site has an image cache only because it has workers."""
    with pytest.raises(B2ctError) as caught:
        staging.staging_targets(SITE.model_copy(update={"workers": {}}), "worker", ())
    assert "opennebula.image_cache_percent" in caught.value.hint


def test_site_with_only_shared_datastores_gets_a_hint_to_skip_staging() -> None:
    shared = {"default": CloudDatastore(tm_mad="qcow2")}
    opennebula = SITE.opennebula.model_copy(update={"datastores": shared})
    with pytest.raises(B2ctError) as caught:
        staging.staging_targets(SITE.model_copy(update={"opennebula": opennebula}), "worker", ())
    assert "need no staging" in caught.value.hint


def test_staging_reports_failed_and_unfinished_hypervisors(cloud, tmp_path) -> None:
    """The fake program reports success for node1, a problem for node2 and nothing for node3."""
    report = staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1", "node2", "node3"])
    assert report.as_text().splitlines() == [
        "node2: no room",
        "node3: the copy has not ended",
        "0 is on 1 of 3 hypervisors.",
    ]
    assert not report.good
    verb, source, *other_arguments = (tmp_path / "words").read_text().split()
    assert (verb, other_arguments) == (
        "stage",
        ["/var/lib/one/datastores", "node1", "node2", "node3"],
    )
    assert source.startswith(":/var/lib/one/")


def test_staging_refuses_a_missing_persistent_or_uncached_image(cloud) -> None:
    with pytest.raises(B2ctError, match="OpenNebula has no image worker"):
        staging.stage_image(cloud.hosts, cloud.frontend, "worker", ["node1"])
    cloud.call("one.image.persistent", 0, True)
    with pytest.raises(B2ctError, match="it is persistent"):
        staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1"])
    cloud.call("one.datastore.update", 1, 'TM_MAD="ssh"', 1)
    with pytest.raises(B2ctError, match="lacks the driver local or the cache"):
        staging.stage_image(cloud.hosts, cloud.frontend, "0", ["node1"])

"""The scheduler's limits, the dispatcher and the caches of images: rules and variables."""

from __future__ import annotations

import pytest

from b2ct.derived import starts
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import alter_site_text, notes_of, problems_of

HERE = "hardware:\n  box:"
WORKERS = """  images:
    worker: {{path: /var/tmp/worker.qcow2}}
workers:
  belle: {{organisation: belle, image: worker, network: private, number: 4, opportunistic: {},
          size: {{cpu: 4, memory: 8GiB, disk: 20GiB}}}}
"""


def text(cloud: str) -> str:
    return alter_site_text(HERE, f"opennebula:\n{cloud}{HERE}")[0]


def site_with(tmp_path, cloud: str) -> Site:
    (tmp_path / "site.yml").write_text(text(cloud))
    return load_site(tmp_path / "site.yml")


def of_frontend(site: Site) -> dict:
    variables = inventory(site).host_variables["control1"]
    return {key.removeprefix("opennebula_frontend_"): value for key, value in variables.items()}


@pytest.mark.parametrize(
    ("hosts", "per_host", "in_all"),
    [(1, 8, 128), (16, 8, 128), (17, 4, 128), (50, 2, 128), (128, 1, 128), (1000, 1, 1024)],
)
def test_the_default_suits_the_size(tmp_path, monkeypatch, hosts, per_host, in_all) -> None:
    site = site_with(tmp_path, "  version: '7.4'\n")
    monkeypatch.setattr(Site, "with_role", lambda *_: range(hosts))
    limits = starts.with_scheduler_settings(site, {})
    assert (limits[starts.PER_HOST_SETTING], limits[starts.PER_CLUSTER_SETTING]) == (
        per_host,
        in_all,
    )
    assert starts.scheduler_limits(site) == {"MAX_HOST": per_host}


@pytest.mark.parametrize("cloud", ["starts_per_host: 3", "settings: {MAX_ACTIONS_PER_HOST: 3}"])
def test_the_limits_are_set_together(tmp_path, cloud) -> None:
    found = of_frontend(site_with(tmp_path, f"  {cloud}\n"))
    assert found["scheduler_settings"] == {"MAX_HOST": 3}
    assert (
        found["settings"][starts.PER_HOST_SETTING],
        found["settings"][starts.PER_CLUSTER_SETTING],
    ) == (3, 48)
    assert notes_of(tmp_path, text(f"  {cloud}\n")) == []


def test_oned_reads_the_scheduler_in_threads_whatever_else_the_site_sets(tmp_path) -> None:
    found = of_frontend(site_with(tmp_path, "  settings: {SCHED_MAD: {ARGUMENTS: -p one_drs}}\n"))
    assert found["settings"]["SCHED_MAD"] == {"THREADS": 64, "ARGUMENTS": "-p one_drs"}


def test_the_scheduler_of_6_10_has_both_limits_itself(tmp_path) -> None:
    found = of_frontend(site_with(tmp_path, "  version: '6.10'\n  starts_per_host: 3\n"))
    assert found["scheduler_settings"] == {"MAX_HOST": 3, "MAX_DISPATCH": 48}
    assert starts.PER_HOST_SETTING not in found["settings"]


def test_a_limit_that_contradicts_the_others(tmp_path) -> None:
    own = "  settings: {MAX_ACTIONS_PER_CLUSTER: 2}\n"
    (note,) = notes_of(tmp_path, text(own))
    assert "MAX_ACTIONS_PER_CLUSTER: is 2, but the scheduler plans" in note
    both = "  starts_per_host: 4\n  settings: {MAX_ACTIONS_PER_HOST: 1}\n"
    (problem,) = problems_of(tmp_path, text(both))
    assert "is 1, but the scheduler plans 4 starts" in problem


@pytest.mark.parametrize(
    ("cloud", "percent"),
    [
        ("  version: '7.4'\n", 0),
        ("  image_cache_percent: 20%\n", 20),
        (WORKERS.format(False), 10),
        ("  image_cache_percent: 0\n" + WORKERS.format(False), 0),
        ("  version: '6.10'\n" + WORKERS.format(False), 0),
    ],
)
def test_the_cache_is_on_in_all_its_places_or_in_none(tmp_path, cloud, percent) -> None:
    site = site_with(tmp_path, cloud)
    found = of_frontend(site)
    known = inventory(site)
    stores = known.site_variables.get("opennebula_objects_datastores", [])
    assert found.get("image_cache_percent", 0) == percent
    assert {
        "B2CT_CACHE" in found["settings"].get("INHERIT_DATASTORE_ATTR", ()),
        any("B2CT_CACHE" in one["attributes"] for one in stores),
        known.host_variables["node1"].get("opennebula_node_image_cache", False),
    } == {bool(percent)}
    assert not any("tm_mad" in one for one in stores), "an upgraded site keeps its driver"


def test_a_cache_that_cannot_work_and_one_that_fails_starts(tmp_path) -> None:
    (problem,) = problems_of(tmp_path, text("  version: '6.10'\n  image_cache_percent: 20\n"))
    assert "only the transfer driver local of OpenNebula 7 has a cache" in problem
    (note,) = notes_of(
        tmp_path, text("  datastores: {default: {attributes: {CACHE_ENABLE: true}}}\n")
    )
    assert "is full" in note


def test_the_dispatcher_is_for_opportunistic_workers_and_for_many(tmp_path) -> None:
    found = of_frontend(site_with(tmp_path, WORKERS.format(True)))
    assert found["paced_workers"] == found["opportunistic_workers"] == ["belle"]
    site = site_with(tmp_path, WORKERS.format(False))
    assert "paced_workers" not in of_frontend(site)
    many = {"belle": site.workers["belle"].model_copy(update={"number": 129})}
    assert starts.paced_workers(site.model_copy(update={"workers": many})) == ["belle"]

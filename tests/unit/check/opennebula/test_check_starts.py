"""Scheduler limits, the dispatcher and the image cache: their checks and role variables."""

from __future__ import annotations

import pytest

from b2ct.derived import starts
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import alter_site_text, notes_of, problems_of

INSERT_BEFORE = "hardware:\n  box:"
WORKERS_TEMPLATE = """  images:
    worker: {{path: /var/tmp/worker.qcow2}}
workers:
  belle: {{organisation: belle, image: worker, network: private, number: 4, opportunistic: {},
          size: {{cpu: 4, memory: 8GiB, disk: 20GiB}}}}
"""


def site_text(settings: str) -> str:
    """Return the text of a site with these lines as its ``opennebula`` section."""
    return alter_site_text(INSERT_BEFORE, f"opennebula:\n{settings}{INSERT_BEFORE}")[0]


def site_with(tmp_path, settings: str) -> Site:
    (tmp_path / "site.yml").write_text(site_text(settings))
    return load_site(tmp_path / "site.yml")


def frontend_variables(site: Site) -> dict:
    """Return control1's host variables, without the prefix ``opennebula_frontend_``."""
    variables = inventory(site).host_variables["control1"]
    return {key.removeprefix("opennebula_frontend_"): value for key, value in variables.items()}


@pytest.mark.parametrize(
    ("host_count", "per_host", "total"),
    [(1, 8, 128), (16, 8, 128), (17, 4, 128), (50, 2, 128), (128, 1, 128), (1000, 1, 1024)],
)
def test_default_start_limits_scale_with_the_number_of_hosts(
    tmp_path, monkeypatch, host_count, per_host, total
) -> None:
    """About 128 simultaneous VM starts are divided among the hosts, with at least one each.

    The host count is first rounded up to a power of two, and to at least 16.
    """
    site = site_with(tmp_path, "  version: '7.4'\n")
    monkeypatch.setattr(Site, "with_role", lambda *_: range(host_count))
    limits = starts.with_scheduler_settings(site, {})
    assert (limits[starts.PER_HOST_SETTING], limits[starts.PER_CLUSTER_SETTING]) == (
        per_host,
        total,
    )
    assert starts.scheduler_limits(site) == {"MAX_HOST": per_host}


@pytest.mark.parametrize("settings", ["starts_per_host: 3", "settings: {MAX_ACTIONS_PER_HOST: 3}"])
def test_one_per_host_limit_sets_all_scheduler_and_oned_limits(tmp_path, settings) -> None:
    """The cluster limit is 48, because a small site counts as 16 hosts with 3 starts each."""
    frontend = frontend_variables(site_with(tmp_path, f"  {settings}\n"))
    assert frontend["scheduler_settings"] == {"MAX_HOST": 3}
    assert (
        frontend["settings"][starts.PER_HOST_SETTING],
        frontend["settings"][starts.PER_CLUSTER_SETTING],
    ) == (3, 48)
    assert notes_of(tmp_path, site_text(f"  {settings}\n")) == []


def test_sched_mad_keeps_its_threads_when_site_sets_other_keys(tmp_path) -> None:
    frontend = frontend_variables(
        site_with(tmp_path, "  settings: {SCHED_MAD: {ARGUMENTS: -p one_drs}}\n")
    )
    assert frontend["settings"]["SCHED_MAD"] == {"THREADS": 64, "ARGUMENTS": "-p one_drs"}


def test_on_6_10_both_limits_go_to_the_scheduler_configuration(tmp_path) -> None:
    """MAX_DISPATCH is 48, because a small site counts as 16 hosts with 3 starts each."""
    frontend = frontend_variables(site_with(tmp_path, "  version: '6.10'\n  starts_per_host: 3\n"))
    assert frontend["scheduler_settings"] == {"MAX_HOST": 3, "MAX_DISPATCH": 48}
    assert starts.PER_HOST_SETTING not in frontend["settings"]


def test_oned_limit_below_the_scheduler_limit_is_reported(tmp_path) -> None:
    low_cluster_limit = "  settings: {MAX_ACTIONS_PER_CLUSTER: 2}\n"
    (note,) = notes_of(tmp_path, site_text(low_cluster_limit))
    assert "MAX_ACTIONS_PER_CLUSTER: is 2, but the scheduler plans" in note
    conflicting_limits = "  starts_per_host: 4\n  settings: {MAX_ACTIONS_PER_HOST: 1}\n"
    (problem,) = problems_of(tmp_path, site_text(conflicting_limits))
    assert "is 1, but the scheduler plans 4 starts" in problem


@pytest.mark.parametrize(
    ("settings", "percent"),
    [
        ("  version: '7.4'\n", 0),
        ("  image_cache_percent: 20%\n", 20),
        (WORKERS_TEMPLATE.format(False), 10),
        ("  image_cache_percent: 0\n" + WORKERS_TEMPLATE.format(False), 0),
        ("  version: '6.10'\n" + WORKERS_TEMPLATE.format(False), 0),
    ],
)
def test_image_cache_is_enabled_in_all_roles_or_in_none(tmp_path, settings, percent) -> None:
    """oned.conf, the datastores and the hypervisor role agree on whether there is a cache.

    By default it takes 10 % on a site with workers, and is off without workers or on 6.10.
    """
    site = site_with(tmp_path, settings)
    frontend = frontend_variables(site)
    site_inventory = inventory(site)
    datastores = site_inventory.site_variables.get("opennebula_objects_datastores", [])
    assert frontend.get("image_cache_percent", 0) == percent
    assert {
        "B2CT_CACHE" in frontend["settings"].get("INHERIT_DATASTORE_ATTR", ()),
        any("B2CT_CACHE" in datastore["attributes"] for datastore in datastores),
        site_inventory.host_variables["node1"].get("opennebula_node_image_cache", False),
    } == {bool(percent)}
    assert not any("tm_mad" in datastore for datastore in datastores), (
        "an upgraded site keeps its driver"
    )


def test_cache_on_6_10_is_refused_and_upstream_cache_gets_a_note(tmp_path) -> None:
    """b2ct's image cache needs OpenNebula 7. OpenNebula's own cache fails when it is full."""
    (problem,) = problems_of(tmp_path, site_text("  version: '6.10'\n  image_cache_percent: 20\n"))
    assert "only the transfer driver local of OpenNebula 7 has a cache" in problem
    (note,) = notes_of(
        tmp_path, site_text("  datastores: {default: {attributes: {CACHE_ENABLE: true}}}\n")
    )
    assert "is full" in note


def test_dispatcher_paces_opportunistic_workers_and_more_than_128(tmp_path) -> None:
    """Paced workers are those that the dispatcher releases to the scheduler a few at a time.

    Workers are paced if they are opportunistic, or if the site has more than 128 of them.
    """
    frontend = frontend_variables(site_with(tmp_path, WORKERS_TEMPLATE.format(True)))
    assert frontend["paced_workers"] == frontend["opportunistic_workers"] == ["belle"]
    site = site_with(tmp_path, WORKERS_TEMPLATE.format(False))
    assert "paced_workers" not in frontend_variables(site)
    many = {"belle": site.workers["belle"].model_copy(update={"number": 129})}
    assert starts.paced_workers(site.model_copy(update={"workers": many})) == ["belle"]

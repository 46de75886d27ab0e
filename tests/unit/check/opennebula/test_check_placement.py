"""`b2ct check` refuses a template or worker that no hypervisor can run."""

from __future__ import annotations

import copy
from pathlib import Path

import pytest
import yaml

from b2ct.load import load_site
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE, WORKERS, check_site, write_site
from tests.support.sites.placement import PLACEMENT_CASES, PRODUCTION, template_attributes

EXAMPLE = Path(__file__).parents[4] / "inventories" / "example"


@pytest.mark.parametrize("name", PLACEMENT_CASES)
def test_template_needs_a_hypervisor(name: str, tmp_path: Path) -> None:
    parts, reason = PLACEMENT_CASES[name]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL_TEMPLATE, *parts)
    problems, _ = check_site(file)
    if reason is None:
        assert problems == []
        return
    (problem,) = problems
    assert problem.startswith("opennebula.templates.small: no hypervisor can run it: ")
    assert reason in problem
    assert load_site(file), "the other commands accept it: the running cloud may differ"


def test_worker_needs_a_hypervisor(tmp_path: Path) -> None:
    parts, reason = PLACEMENT_CASES["network_elsewhere"]
    (problem,), _ = check_site(
        write_site(tmp_path, PRODUCTION, "images: {os: {path: /a}}", *parts, workers=WORKERS)
    )
    assert problem.startswith("workers.jobs: no hypervisor can run it: ")
    assert reason in problem


def test_the_hosts_of_its_cluster_need_the_bridge(tmp_path: Path) -> None:
    parts, _ = PLACEMENT_CASES["all_in_one_cluster"]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL_TEMPLATE, *parts)
    site = yaml.safe_load(file.read_text())
    box = site["hardware"]["box"]
    site["hardware"]["plain"] = copy.deepcopy(box | {"attach": {"service": {"device": "eno1"}}})
    site["nodes"]["node1"]["hardware"] = "plain"
    file.write_text(yaml.safe_dump(site))
    problems, _ = check_site(file)
    assert any("'private' has no bridge or NIC on node1" in one for one in problems), problems


def test_system_datastore_that_may_be_chosen_in_vain_gets_a_note(tmp_path: Path) -> None:
    stores = "datastores: {default: {tm_mad: qcow2}, san: {type: system, tm_mad: qcow2}}"
    problems, notes = check_site(write_site(tmp_path, IMAGE, SMALL_TEMPLATE, stores))
    assert problems == []
    (note,) = [note for note in notes if "scheduler" in note]
    assert "may choose the system datastore 'system'" in note
    assert "{TM_MAD_SYSTEM: qcow2}" in note
    _, notes = check_site(
        write_site(
            tmp_path, IMAGE, SMALL_TEMPLATE, stores, template_attributes("{TM_MAD_SYSTEM: qcow2}")
        )
    )
    assert not [note for note in notes if "scheduler" in note]


def test_the_example_can_run_its_workers() -> None:
    assert check_site(EXAMPLE / "site.yml")[0] == []


def test_the_advice_on_system_datastores_keeps_the_image_cache(tmp_path):
    cloud = (
        IMAGE,
        SMALL_TEMPLATE,
        "image_cache_percent: 10",
        "datastores: {san: {type: system, tm_mad: qcow2}}",
    )
    advice = """{SCHED_DS_REQUIREMENTS: 'TM_MAD = "local"'}"""
    assert advice in "".join(check_site(write_site(tmp_path, *cloud))[1])
    _, notes = check_site(write_site(tmp_path, *cloud, template_attributes(advice)))
    assert not [note for note in notes if "templates" in note]
    _, notes = check_site(
        write_site(tmp_path, *cloud, template_attributes("{TM_MAD_SYSTEM: local}"))
    )
    assert "TM_MAD_SYSTEM: with it, VMs bypass the image cache" in str(notes)

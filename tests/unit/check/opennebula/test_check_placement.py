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
def test_template_is_refused_if_no_hypervisor_can_run_it(name: str, tmp_path: Path) -> None:
    """Each case has site settings and the reason for the refusal, or None if it is valid.

    Only `b2ct check` refuses such a site, because the running cloud may differ from site.yml.
    """
    settings, reason = PLACEMENT_CASES[name]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL_TEMPLATE, *settings)
    problems, _ = check_site(file)
    if reason is None:
        assert problems == []
        return
    (problem,) = problems
    assert problem.startswith("opennebula.templates.small: no hypervisor can run it: ")
    assert reason in problem
    assert load_site(file), "the other commands accept it: the running cloud may differ"


def test_workers_are_refused_if_no_hypervisor_can_run_them(tmp_path: Path) -> None:
    settings, reason = PLACEMENT_CASES["network_elsewhere"]
    (problem,), _ = check_site(
        write_site(tmp_path, PRODUCTION, "images: {os: {path: /a}}", *settings, workers=WORKERS)
    )
    assert problem.startswith("workers.jobs: no hypervisor can run it: ")
    assert reason in problem


def test_template_is_refused_if_host_of_its_cluster_lacks_the_bridge(tmp_path: Path) -> None:
    settings, _ = PLACEMENT_CASES["all_in_one_cluster"]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL_TEMPLATE, *settings)
    site = yaml.safe_load(file.read_text())
    box = site["hardware"]["box"]
    site["hardware"]["plain"] = copy.deepcopy(box | {"attach": {"service": {"device": "eno1"}}})
    site["nodes"]["node1"]["hardware"] = "plain"
    file.write_text(yaml.safe_dump(site))
    problems, _ = check_site(file)
    assert any("'private' has no bridge or NIC on node1" in problem for problem in problems), (
        problems
    )


def test_incompatible_system_datastore_gets_note_unless_ruled_out(tmp_path: Path) -> None:
    """The scheduler could pick a system datastore that cannot use the template's image.

    The note suggests TM_MAD_SYSTEM, and disappears once the template sets it.
    """
    datastores = "datastores: {default: {tm_mad: qcow2}, san: {type: system, tm_mad: qcow2}}"
    problems, notes = check_site(write_site(tmp_path, IMAGE, SMALL_TEMPLATE, datastores))
    assert problems == []
    (note,) = [note for note in notes if "scheduler" in note]
    assert "may choose the system datastore 'system'" in note
    assert "{TM_MAD_SYSTEM: qcow2}" in note
    _, notes = check_site(
        write_site(
            tmp_path,
            IMAGE,
            SMALL_TEMPLATE,
            datastores,
            template_attributes("{TM_MAD_SYSTEM: qcow2}"),
        )
    )
    assert not [note for note in notes if "scheduler" in note]


def test_example_site_has_no_placement_problems() -> None:
    assert check_site(EXAMPLE / "site.yml")[0] == []


def test_suggested_datastore_requirement_does_not_bypass_image_cache(tmp_path):
    """With the image cache on, the note suggests SCHED_DS_REQUIREMENTS, not TM_MAD_SYSTEM.

    Both would keep the VM off the wrong system datastore, but TM_MAD_SYSTEM bypasses the cache.
    """
    settings = (
        IMAGE,
        SMALL_TEMPLATE,
        "image_cache_percent: 10",
        "datastores: {san: {type: system, tm_mad: qcow2}}",
    )
    suggestion = """{SCHED_DS_REQUIREMENTS: 'TM_MAD = "local"'}"""
    assert suggestion in "".join(check_site(write_site(tmp_path, *settings))[1])
    _, notes = check_site(write_site(tmp_path, *settings, template_attributes(suggestion)))
    assert not [note for note in notes if "templates" in note]
    _, notes = check_site(
        write_site(tmp_path, *settings, template_attributes("{TM_MAD_SYSTEM: local}"))
    )
    assert "TM_MAD_SYSTEM: with it, VMs bypass the image cache" in str(notes)

"""The ``workers`` section: its checks, and the OpenNebula objects that are derived from it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.inventory import Secret, inventory
from b2ct.inventory.roles import opennebula_objects
from b2ct.load import load_site
from tests.support.sites.site_texts import InvalidCase, alter_site_text, notes_of, problems_of
from tests.support.sites.workers import INSERTION_POINT, workers

EXAMPLE = Path(__file__).parents[4] / "inventories" / "example"


ERROR_CASES = [
    InvalidCase(
        "misspelt_organisation",
        INSERTION_POINT,
        workers("organisation: bele #!"),
        "workers.belle.organisation: unknown organisation 'bele'; did you mean 'belle'?",
    ),
    InvalidCase(
        "organisation_that_b2ct_does_not_know",
        INSERTION_POINT,
        workers("organisation: juno #!"),
        "workers.belle.organisation: unknown organisation 'juno'; list the CVMFS repositories that"
        " its jobs need: repositories: [...]",
    ),
    InvalidCase(
        "workers_for_htcondor",
        INSERTION_POINT,
        workers("started_by: htcondor #!"),
        "workers.belle.started_by: 'htcondor' is not a valid value; HTCondor starts workers"
        " through EC2: write ec2 (see docs/optional/offer-an-ec2-api.md)",
    ),
    InvalidCase(
        "group_of_the_administrators",
        INSERTION_POINT,
        workers("organisation: oneadmin #!"),
        "workers.belle.organisation: 'oneadmin' is a group of OpenNebula's own, with more rights"
        " than workers need; write the organisation's name, such as belle",
    ),
    InvalidCase(
        "image_that_nothing_defines",
        INSERTION_POINT,
        workers("image: wrker #!"),
        "workers.belle.image: unknown image 'wrker'; did you mean 'worker'?",
    ),
    InvalidCase(
        "image_for_one_machine_only",
        INSERTION_POINT,
        workers(
            "image: login #!",
            extra_opennebula="\n    login: {path: /var/tmp/login.qcow2, persistent: true}",
        ),
        "workers.belle.image: 'login' is persistent, so only one VM can use it; name another image",
    ),
    InvalidCase(
        "empty_image",
        INSERTION_POINT,
        workers("image: blank #!", extra_opennebula="\n    blank: {size: 20GiB}"),
        "workers.belle.image: 'blank' is an empty disk; name another image",
    ),
    InvalidCase(
        "unknown_network",
        INSERTION_POINT,
        workers("network: privat #!"),
        "workers.belle.network: unknown virtual network 'privat'; did you mean 'private'?",
    ),
    InvalidCase(
        "shorter_than_a_pilot",
        INSERTION_POINT,
        workers("lifetime_hours: 12 #!"),
        "workers.belle.lifetime_hours: 12 hours are too short: DIRAC's pilots take jobs of 24"
        " hours; write 25 or more",
    ),
    InvalidCase(
        "more_than_addresses",
        INSERTION_POINT,
        workers("number: 64001 #!", size="{cpu: 1, memory: 1GiB, disk: 1MiB}"),
        "workers.belle.number: belle need 64001 addresses, 'private' has 64000; write a smaller"
        " number, or give the network larger vm_ranges",
    ),
    InvalidCase(
        "more_than_disks",
        INSERTION_POINT,
        workers("size: {cpu: 4, memory: 8GiB, disk: 400GiB} #!"),
        "workers.belle.size.disk: all workers need 1.6 TiB, the hypervisors have 846.1 GiB for"
        " /var/lib/one/datastores; write a smaller number or disk",
    ),
    InvalidCase(
        "user_written_twice",
        INSERTION_POINT,
        workers(extra_opennebula="\n  users:\n    belle: {groups: [users]} #!"),
        "opennebula.users.belle: line 36 already describes it, in workers; remove it here, or"
        " choose another name",
    ),
    InvalidCase(
        "name_of_an_administrator",
        INSERTION_POINT,
        workers(name="oneadmin").replace("  oneadmin:\n", "  oneadmin: #!\n"),
        "workers.oneadmin: 'oneadmin' is a user of OpenNebula's own; choose another name",
    ),
    InvalidCase(
        "template_that_stops_dirac",
        INSERTION_POINT,
        workers(
            extra_opennebula='\n  templates:\n    tiny: {mode: "644", attributes: {CPU: 0.5}} #!'
        ),
        "opennebula.templates.tiny.attributes.CPU: DIRAC cannot read 0.5, and would start no"
        " workers at all; write a whole number, or hide the template from other groups:"
        " mode: '640'",
    ),
    InvalidCase(
        "attribute_that_stops_dirac",
        INSERTION_POINT,
        workers("attributes: {CPU: 0.5} #!"),
        "workers.belle.attributes.CPU: DIRAC cannot read 0.5, and would start no workers at all;"
        " write a whole number",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_workers_setting_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    """Each case edits a valid site, and must cause one error, on the line marked ``#!``."""
    text, line = alter_site_text(case.old, case.new)
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]


@pytest.mark.parametrize(
    "section",
    [
        workers(),
        workers("organisation: juno\nrepositories: [juno.ihep.ac.cn]"),
        workers("lifetime_hours: 48"),
        workers(extra_opennebula='\n  templates:\n    tiny: {mode: "640", attributes: {CPU: 0.5}}'),
        workers(
            extra_opennebula='\n  acls:\n    - {users: "@belle", resources: [VM], rights: [USE]}'
        ),
        workers(extra_opennebula="\n  test_template: belle"),
    ],
)
def test_valid_workers_section_loads(section: str, tmp_path: Path) -> None:
    """The test passes if loading the site raises no error."""
    notes_of(tmp_path, alter_site_text(INSERTION_POINT, section)[0])


def derived_objects(folder: Path) -> dict[str, Any]:
    """Return the site's ``opennebula_objects_*`` variables, without that prefix."""
    variables = opennebula_objects.site_variables(load_site(folder))
    return {name.removeprefix("opennebula_objects_"): value for name, value in variables.items()}


def test_workers_section_yields_template_user_quota_and_hook() -> None:
    """The example site has 50 workers, each with 4 CPUs, 8 GiB of memory and a 40 GiB disk.

    The quota is 50 times that size, and a worker is terminated after 96 hours (345600 s).
    """
    objects_by_kind = derived_objects(EXAMPLE)
    (template,) = objects_by_kind["templates"]
    attributes = template["attributes"]
    assert (template["name"], template["group"], template["mode"]) == ("belle", "belle", "640")
    assert template["owner"] == "oneadmin", "another user's template of this name is not changed"
    assert (attributes["CPU"], attributes["MEMORY"]) == (4, 8192)
    # Other users find the image and the network only if the owner's name is given.
    assert attributes["DISK"] == [{"IMAGE": "worker", "IMAGE_UNAME": "oneadmin", "SIZE": 40960}]
    assert attributes["NIC"] == [{"NETWORK": "private", "NETWORK_UNAME": "oneadmin"}]
    assert attributes["SCHED_ACTION"] == [{"ACTION": "terminate-hard", "TIME": "+345600"}]
    assert attributes["B2CT_EPHEMERAL"] == "YES"
    assert objects_by_kind["users"] == [
        {"name": "belle", "groups": ["belle"], "auth_driver": "core", "service": True}
    ]
    (quota,) = objects_by_kind["quotas"]
    assert quota == {
        "user": "belle",
        "vm": {"VMS": 50, "CPU": 200, "MEMORY": 409600, "SYSTEM_DISK_SIZE": 2048000},
        "networks": {"private": {"LEASES": 50}, "public": {"LEASES": 0}},
    }
    hook = next(entry for entry in objects_by_kind["hooks"] if entry["name"] == "finished_workers")
    assert "arguments" not in hook, "oned would store them, with the credentials of the jobs"
    site_inventory = inventory(load_site(EXAMPLE))
    assert site_inventory.host_variables["control1"]["opennebula_frontend_workers"] is True
    passwords = site_inventory.site_variables["opennebula_objects_user_passwords"]
    assert passwords == Secret("vault_opennebula_user_passwords", keys=("belle",))


def test_worker_user_may_use_the_security_groups_of_its_network(tmp_path: Path) -> None:
    """Starting a VM on a network with security groups needs the right to use these groups.

    The host here uses the qemu driver instead of KVM, so the template also gets no CPU_MODEL.
    """
    settings = (
        "\n  security_groups:\n    ssh: {rules: [{protocol: all, direction: outbound}]}"
        "\n  virtual_networks: {private: {security_groups: [ssh]}}"
        "\n  hosts: {node1: {drivers: qemu}}"
    )
    text, _ = alter_site_text(INSERTION_POINT, workers(extra_opennebula=settings))
    (tmp_path / "site.yml").write_text(text)
    objects_by_kind = derived_objects(tmp_path)
    rules = {
        (acl["users"], *acl["resources"], acl["which"], *acl["rights"])
        for acl in objects_by_kind["acls"]
    }
    assert rules == {
        ("#belle", "TEMPLATE", "*", "CREATE"),
        ("#belle", "IMAGE", "#worker", "USE"),
        ("#belle", "SECGROUP", "#ssh", "USE"),
    }
    assert "CPU_MODEL" not in objects_by_kind["templates"][0]["attributes"], (
        "only KVM passes it through"
    )


def test_workers_may_use_an_existing_image_that_b2ct_leaves_alone(tmp_path: Path) -> None:
    text = alter_site_text(INSERTION_POINT, workers())[0].replace(
        "path: /var/tmp/worker.qcow2", "existing: true"
    )
    assert [note for note in notes_of(tmp_path, text) if "image" in note] == []
    images = inventory(load_site(tmp_path)).site_variables["opennebula_objects_images"]
    assert images == [{"name": "worker", "existing": True}]
    (problem,) = problems_of(tmp_path, text.replace("existing: true", "existing: true, mode: 644"))
    assert "images.worker.mode: b2ct neither creates nor changes an image with existing" in problem

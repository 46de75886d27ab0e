"""The ``batch`` section: its checks, and its effects on the controller and the worker image."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.image.workers.debian import worker_recipe
from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import (
    BASE,
    SSH_KEY,
    InvalidCase,
    alter_site_text,
    notes_of,
    problems_of,
)
from tests.support.sites.workers import INSERTION_POINT, workers

#: The small site, with Debian.
DEBIAN_SITE = BASE.replace("almalinux-9", "debian-12")
STARTED_BY_SLURM = "started_by: slurm"


def batch_users(*names: str) -> str:
    """Return a ``batch`` section with these users."""
    entries = ", ".join(f"{{name: {name}, ssh_keys: [{SSH_KEY}]}}" for name in names)
    return f"batch:\n  users: [{entries}]\n"


ERROR_CASES = [
    InvalidCase(
        "node_that_is_no_control_node",
        INSERTION_POINT,
        f"batch:\n  node: node1 #!\n{workers(STARTED_BY_SLURM)}",
        "batch.node: 'node1' is not a control node; choose from: control1",
    ),
    InvalidCase(
        "user_who_is_an_admin",
        INSERTION_POINT,
        f"{batch_users('ada').rstrip()} #!\n{workers(STARTED_BY_SLURM)}",
        "batch.users[0].name: 'ada' is an admin, whose home directory the workers do not have; "
        "choose another"
        " login name for submitting jobs",
    ),
    InvalidCase(
        "user_with_two_accounts",
        INSERTION_POINT,
        f"{batch_users('phys', 'phys').rstrip()} #!\n{workers(STARTED_BY_SLURM)}",
        "batch.users[1].name: 'phys' is listed twice; remove one of the two",
    ),
    InvalidCase(
        "user_without_a_group",
        INSERTION_POINT,
        f"{batch_users('phys').rstrip()} #!\n  shares: {{belle: 3}}\n{workers(STARTED_BY_SLURM)}",
        "batch.users[0]: 'phys' is in no group, and would get no share of the workers; add group:"
        " with one of belle",
    ),
    InvalidCase(
        "group_without_a_share",
        INSERTION_POINT,
        f"{batch_users('phys, group: belle').rstrip()} #!\n{workers(STARTED_BY_SLURM)}",
        "batch.users[0].group: the group 'belle' has no share; add shares: {belle: 1}",
    ),
    InvalidCase(
        "group_named_root",
        INSERTION_POINT,
        f"batch:\n  shares: {{root: 3}} #!\n{workers(STARTED_BY_SLURM)}",
        "batch.shares.root: Slurm has an account 'root'; choose another name",
    ),
    InvalidCase(
        "image_without_slurm",
        INSERTION_POINT,
        workers(
            f"{STARTED_BY_SLURM}\nimage: vendor #!",
            extra_opennebula="\n    vendor: {cloud_image: debian-13-cloud}",
        ),
        "workers.belle.image: 'vendor' is a distribution's cloud image, without Slurm's "
        "daemon; name an"
        " image with cloud_image: worker",
    ),
    InvalidCase(
        "security_group_that_keeps_the_controller_out",
        INSERTION_POINT,
        workers(
            f"{STARTED_BY_SLURM}\nnetwork: private #!",
            extra_opennebula="\n  virtual_networks: {private: {security_groups: [ssh]}}\n "
            " security_groups:\n    ssh: {rules: [{protocol: tcp, direction: inbound, ports:"
            " '22,80:90'}]}",
        ),
        "workers.belle.network: the security groups of 'private' do not let the Slurm controller"
        " connect to TCP port 6818 of its workers; allow it in a rule: {protocol: tcp, direction:"
        " inbound, ports: '6818'}",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_batch_setting_is_reported_with_its_line(tmp_path: Path, case: InvalidCase) -> None:
    """Each case edits a valid site, and must cause one error, on the line marked ``#!``."""
    text, line = alter_site_text(case.old, case.new, DEBIAN_SITE)
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]


def test_slurm_controller_on_non_debian_node_is_refused(tmp_path: Path) -> None:
    text, line = alter_site_text(INSERTION_POINT, workers(f"{STARTED_BY_SLURM} #!"))
    assert problems_of(tmp_path, text) == [
        f"{line}: workers.belle.started_by: the Slurm controller needs Debian; control1 has"
        " AlmaLinux 9; name a control node with Debian: batch: {node: …}"
    ]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (
            "vlan: 31, ipv4: {",
            "workers in 'alone' cannot reach the Slurm controller on control1: the network has no"
            " gateway, and the node is not attached to it; attach control1 to the network, or name"
            " another one",
        ),
        (
            "nat: true, ipv4: {gateway: 10.31.0.1, ",
            "'alone' has NAT, so the Slurm controller cannot connect to its workers; name a network"
            " without nat",
        ),
    ],
    ids=["no_way", "nat"],
)
def test_worker_network_cut_off_from_the_controller_is_refused(
    tmp_path: Path, settings: str, message: str
) -> None:
    text, _ = alter_site_text(
        INSERTION_POINT, workers(f"{STARTED_BY_SLURM}\nnetwork: alone #!"), DEBIAN_SITE
    )
    subnet_and_range = "subnet: 10.31.0.0/24, vm_ranges: [{first: 10.31.0.10, last: 10.31.0.20}]}"
    isolated_network = f"  alone: {{purpose: private, {settings}{subnet_and_range}}}"
    text = text.replace("install:\n", f"{isolated_network}\ninstall:\n", 1)
    line = next(line_number for line_number, row in enumerate(text.splitlines(), 1) if "#!" in row)
    assert problems_of(tmp_path, text) == [f"{line}: workers.belle.network: {message}"]


def test_published_image_is_accepted_for_slurm_workers(tmp_path: Path) -> None:
    """An image from another site's publisher is allowed, unlike a distribution's image.

    The site must load without raising. Its notes do not matter.
    """
    published = (
        "\n    shared: {cloud_image: debian-12-20261219-0123456789ab}"
        "\n  publishers: {kek: {address: https://example.org/images,"
        " key: RWQUT9ZqEINDkf7EfIBSnY86j11hIdu5KCyrOhHSIHuFpC0DdjqhsVU0}}"
    )
    text, _ = alter_site_text(
        INSERTION_POINT,
        workers(f"{STARTED_BY_SLURM}\nimage: shared", extra_opennebula=published),
        DEBIAN_SITE,
    )
    notes_of(tmp_path, text)


def test_missing_home_volume_is_a_risk_and_unused_batch_section_a_note(tmp_path: Path) -> None:
    text, _ = alter_site_text(
        INSERTION_POINT,
        batch_users("phys") + workers(f"{STARTED_BY_SLURM}\nown_network: true"),
        DEBIAN_SITE,
    )
    (note,) = (entry for entry in notes_of(tmp_path, text) if "batch" in entry)
    assert "which has no volume for them: they could fill the system disk" in note
    assert "add batch_homes_on_system_disk to site.accepted_risks" in note
    text, _ = alter_site_text(INSERTION_POINT, f"{batch_users('phys')}{workers()}", DEBIAN_SITE)
    (note,) = (entry for entry in notes_of(tmp_path, text) if "batch" in entry)
    assert "Slurm starts no workers, so this section is not used" in note


def test_controller_gets_worker_pools_and_opens_slurm_ports_to_them(tmp_path: Path) -> None:
    text, _ = alter_site_text(
        INSERTION_POINT,
        batch_users("phys") + workers(STARTED_BY_SLURM, name="belle_jobs"),
        DEBIAN_SITE,
    )
    (tmp_path / "site.yml").write_text(text)
    site_inventory = inventory(load_site(tmp_path))
    (group,) = (candidate for candidate in site_inventory.groups if candidate.name == "batch")
    assert group.hosts == ("control1",)
    variables = site_inventory.host_variables["control1"]
    assert variables["batch_pools"] == [
        {
            "name": "belle_jobs",
            "nodes": "belle-jobs",
            "number": 4,
            "cpus": 4,
            "memory": 8192,
            "lifetime_hours": 96,
            "controller": "10.20.0.11",
        }
    ]
    assert variables["batch_endpoint"] == "http://127.0.0.1:2633/RPC2"
    assert variables["batch_passwords"].keys == ("belle_jobs",)
    rules_by_name = {rule["name"]: rule for rule in variables["base_firewall_rules"]}
    assert rules_by_name["Slurm"]["ports"] == ["6817", "60001-61000"]
    assert rules_by_name["Slurm"]["sources"] == variables["batch_networks"]
    assert variables["batch_networks"][0] == "10.30.1.0/24"
    assert not [
        name for name in site_inventory.host_variables["node1"] if name.startswith("batch_")
    ]


def test_slurm_worker_image_uses_controller_release_and_has_slurmd(tmp_path: Path) -> None:
    """The controller has Debian 12. Without Slurm, the image is Debian 13 and lacks slurmd."""
    text, _ = alter_site_text(INSERTION_POINT, workers(STARTED_BY_SLURM), DEBIAN_SITE)
    (tmp_path / "site.yml").write_text(text)
    recipe = worker_recipe(load_site(tmp_path))
    assert recipe.release.id == "debian-12"
    assert {"munge", "nfs-common", "slurmd"} <= set(recipe.packages)
    text, _ = alter_site_text(INSERTION_POINT, workers(), DEBIAN_SITE)
    (tmp_path / "site.yml").write_text(text)
    recipe = worker_recipe(load_site(tmp_path))
    assert recipe.release.id == "debian-13"
    assert "slurmd" not in recipe.packages

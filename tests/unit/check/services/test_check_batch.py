"""Section ``batch``: its faults, and what the controller and the workers' image get from it."""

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
DEBIAN = BASE.replace("almalinux-9", "debian-12")
SLURM = "started_by: slurm"


def users(*names: str) -> str:
    listed = ", ".join(f"{{name: {name}, ssh_keys: [{SSH_KEY}]}}" for name in names)
    return f"batch:\n  users: [{listed}]\n"


PROBLEMS = [
    InvalidCase(
        "node_that_is_no_control_node",
        INSERTION_POINT,
        f"batch:\n  node: node1 #!\n{workers(SLURM)}",
        "batch.node: 'node1' is not a control node; choose from: control1",
    ),
    InvalidCase(
        "user_who_is_an_admin",
        INSERTION_POINT,
        f"{users('ada').rstrip()} #!\n{workers(SLURM)}",
        "batch.users[0].name: 'ada' is an admin, whose home directory the workers do not have; "
        "choose another"
        " login name for submitting jobs",
    ),
    InvalidCase(
        "user_with_two_accounts",
        INSERTION_POINT,
        f"{users('phys', 'phys').rstrip()} #!\n{workers(SLURM)}",
        "batch.users[1].name: 'phys' is listed twice; remove one of the two",
    ),
    InvalidCase(
        "user_without_a_group",
        INSERTION_POINT,
        f"{users('phys').rstrip()} #!\n  shares: {{belle: 3}}\n{workers(SLURM)}",
        "batch.users[0]: 'phys' is in no group, and would get no share of the workers; add group:"
        " with one of belle",
    ),
    InvalidCase(
        "group_without_a_share",
        INSERTION_POINT,
        f"{users('phys, group: belle').rstrip()} #!\n{workers(SLURM)}",
        "batch.users[0].group: the group 'belle' has no share; add shares: {belle: 1}",
    ),
    InvalidCase(
        "group_named_root",
        INSERTION_POINT,
        f"batch:\n  shares: {{root: 3}} #!\n{workers(SLURM)}",
        "batch.shares.root: Slurm has an account 'root'; choose another name",
    ),
    InvalidCase(
        "image_without_slurm",
        INSERTION_POINT,
        workers(
            f"{SLURM}\nimage: vendor #!",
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
            f"{SLURM}\nnetwork: private #!",
            extra_opennebula="\n  virtual_networks: {private: {security_groups: [ssh]}}\n "
            " security_groups:\n    ssh: {rules: [{protocol: tcp, direction: inbound, ports:"
            " '22,80:90'}]}",
        ),
        "workers.belle.network: the security groups of 'private' do not let the Slurm controller"
        " connect to TCP port 6818 of its workers; allow it in a rule: {protocol: tcp, direction:"
        " inbound, ports: '6818'}",
    ),
]


@pytest.mark.parametrize("apple", PROBLEMS, ids=lambda apple: apple.name)
def test_problem_is_told_with_its_line(tmp_path: Path, apple: InvalidCase) -> None:
    text, line = alter_site_text(apple.old, apple.new, DEBIAN)
    assert problems_of(tmp_path, text) == [f"{line}: {apple.message}"]


def test_controller_needs_debian(tmp_path: Path) -> None:
    text, line = alter_site_text(INSERTION_POINT, workers(f"{SLURM} #!"))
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
def test_workers_must_reach_the_controller(tmp_path: Path, settings: str, message: str) -> None:
    text, _ = alter_site_text(INSERTION_POINT, workers(f"{SLURM}\nnetwork: alone #!"), DEBIAN)
    vms = "subnet: 10.31.0.0/24, vm_ranges: [{first: 10.31.0.10, last: 10.31.0.20}]}"
    alone = f"  alone: {{purpose: private, {settings}{vms}}}"
    text = text.replace("install:\n", f"{alone}\ninstall:\n", 1)
    line = next(number for number, found in enumerate(text.splitlines(), 1) if "#!" in found)
    assert problems_of(tmp_path, text) == [f"{line}: workers.belle.network: {message}"]


def test_a_published_image_may_have_slurm(tmp_path: Path) -> None:
    published = (
        "\n    shared: {cloud_image: debian-12-20261219-0123456789ab}"
        "\n  publishers: {kek: {address: https://example.org/images,"
        " key: RWQUT9ZqEINDkf7EfIBSnY86j11hIdu5KCyrOhHSIHuFpC0DdjqhsVU0}}"
    )
    text, _ = alter_site_text(
        INSERTION_POINT, workers(f"{SLURM}\nimage: shared", extra_opennebula=published), DEBIAN
    )
    notes_of(tmp_path, text)


def test_advice(tmp_path: Path) -> None:
    text, _ = alter_site_text(
        INSERTION_POINT, users("phys") + workers(f"{SLURM}\nown_network: true"), DEBIAN
    )
    (note,) = (one for one in notes_of(tmp_path, text) if "batch" in one)
    assert "which has no volume for them: they could fill the system disk" in note
    text, _ = alter_site_text(INSERTION_POINT, f"{users('phys')}{workers()}", DEBIAN)
    (note,) = (one for one in notes_of(tmp_path, text) if "batch" in one)
    assert "Slurm starts no workers, so this section is not used" in note


def test_the_controller_gets_the_workers_and_opens_its_ports_to_them(tmp_path: Path) -> None:
    text, _ = alter_site_text(
        INSERTION_POINT, users("phys") + workers(SLURM, name="belle_jobs"), DEBIAN
    )
    (tmp_path / "site.yml").write_text(text)
    found = inventory(load_site(tmp_path))
    (group,) = (one for one in found.groups if one.name == "batch")
    assert group.hosts == ("control1",)
    variables = found.host_variables["control1"]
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
    opened = {one["name"]: one for one in variables["base_firewall_rules"]}
    assert opened["Slurm"]["ports"] == ["6817", "60001-61000"]
    assert opened["Slurm"]["sources"] == variables["batch_networks"]
    assert variables["batch_networks"][0] == "10.30.1.0/24"
    assert not [name for name in found.host_variables["node1"] if name.startswith("batch_")]


def test_workers_of_the_queue_have_slurm_of_the_controllers_release(tmp_path: Path) -> None:
    text, _ = alter_site_text(INSERTION_POINT, workers(SLURM), DEBIAN)
    (tmp_path / "site.yml").write_text(text)
    recipe = worker_recipe(load_site(tmp_path))
    assert recipe.release.id == "debian-12"
    assert {"munge", "nfs-common", "slurmd"} <= set(recipe.packages)
    text, _ = alter_site_text(INSERTION_POINT, workers(), DEBIAN)
    (tmp_path / "site.yml").write_text(text)
    recipe = worker_recipe(load_site(tmp_path))
    assert recipe.release.id == "debian-13"
    assert "slurmd" not in recipe.packages

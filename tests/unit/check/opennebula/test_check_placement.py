"""`b2ct check` refuses a template or worker that no hypervisor can run."""

from __future__ import annotations

import copy
from pathlib import Path

import pytest
import yaml

from b2ct.load import load_site
from tests.support.sites.cloud_sites import IMAGE, SMALL, WORKERS, checked, write_site

EXAMPLE = Path(__file__).parents[4] / "inventories" / "example"
PRODUCTION = "clusters: {production: {}}"
THERE = "{clusters: [production]}"
NODE1 = "hosts: {node1: {cluster: production}}"
MOVED = f"{{datastores: {{default: {THERE}}}, virtual_networks: {{private: {THERE}}}}}"
CEPH = "{ds_mad: ceph, attributes: {DISK_TYPE: RBD, BRIDGE_LIST: node1}}"


def more(attributes: str) -> str:
    return f"templates: {{small: {{attributes: {attributes}}}}}"


#: By name: parts of the section opennebula, and the reason; None where a machine starts.
CLOUDS: dict[str, tuple[list[str], str | None]] = {
    "nothing_said": ([], None),
    "one_host_elsewhere": ([NODE1], None),
    "all_in_one_cluster": ([NODE1, MOVED, f"datastores: {{system: {THERE}}}"], None),
    "network_elsewhere": (
        [NODE1, f"datastores: {{default: {THERE}, system: {THERE}}}"],
        "no common cluster (datastore 'default' is in 'production', virtual network 'private' is"
        " in 'default')",
    ),
    "network_nowhere": (["virtual_networks: {private: {clusters: []}}"], "'private' is in none"),
    "kernel_elsewhere": (
        [
            f"datastores: {{files: {THERE}}}",
            "images: {linux: {type: kernel, datastore: files, path: /var/tmp/linux}}",
            more("{OS: {KERNEL_DS: '$FILE[IMAGE=linux]'}}"),
        ],
        "datastore 'files' is in 'production'",
    ),
    "no_host_there": ([MOVED], "are in cluster 'production', but no host is"),
    "all_hosts_elsewhere": (
        [NODE1, "hosts: {node2: {cluster: production}}"],
        "are in cluster 'default', but no host is",
    ),
    "no_system_datastore": ([NODE1, MOVED], "cluster 'production' has no system datastore"),
    "hosts_out_of_service": (
        ["hosts: {node1: {status: disabled}, node2: {status: offline}}"],
        "it needs a disabled or offline host: node1 and node2",
    ),
    "one_host_disabled": (["hosts: {node1: {status: disabled}}"], None),
    "shared_images_on_local": (
        ["datastores: {default: {tm_mad: shared}}"],
        "needs a system datastore with tm_mad shared or ssh",
    ),
    "shared_images_on_ssh": (
        ["datastores: {default: {tm_mad: shared}, system: {tm_mad: ssh}}"],
        None,
    ),
    "shared_images_with_6_10": (
        ["version: '6.10'", "datastores: {default: {tm_mad: qcow2}}"],
        None,
    ),
    "local_images_on_ssh": (["datastores: {system: {tm_mad: ssh}}"], "and 'system' has ssh"),
    "ceph_on_shared": (
        [f"datastores: {{default: {CEPH}, system: {{tm_mad: shared}}}}"],
        "and 'system' has shared",
    ),
    "ceph_on_shared_with_7_0": (
        ["version: '7.0'", f"datastores: {{default: {CEPH}, system: {{tm_mad: shared}}}}"],
        None,
    ),
    "images_of_two_drivers": (
        [
            "datastores: {other: {ds_mad: fs, tm_mad: qcow2}}",
            "images: {data: {size: 1GiB, datastore: other}}",
            more("{DISK: [{IMAGE: os}, {IMAGE: data}]}"),
        ],
        "no system datastore can take images of both 'default' and 'other'",
    ),
    "asks_for_another_driver": ([more("{TM_MAD_SYSTEM: ssh}")], "with tm_mad ssh, and"),
    "pinned_machine": ([more("{TOPOLOGY: {PIN_POLICY: CORE}}")], "it is pinned to processors"),
    "pinning_hosts": (
        ["clusters: {default: {attributes: {PIN_POLICY: PINNED}}}"],
        "it is not pinned to processors",
    ),
    "objects_made_by_hand": ([NODE1, more("{DISK: {IMAGE: old}, NIC: {NETWORK: old}}")], None),
}


@pytest.mark.parametrize("name", CLOUDS)
def test_template_needs_a_hypervisor(name: str, tmp_path: Path) -> None:
    parts, reason = CLOUDS[name]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL, *parts)
    problems, _ = checked(file)
    if reason is None:
        assert problems == []
        return
    (problem,) = problems
    assert problem.startswith("opennebula.templates.small: no hypervisor can run it: ")
    assert reason in problem
    assert load_site(file), "the other commands accept it: the running cloud may differ"


def test_worker_needs_a_hypervisor(tmp_path: Path) -> None:
    parts, reason = CLOUDS["network_elsewhere"]
    (problem,), _ = checked(
        write_site(tmp_path, PRODUCTION, "images: {os: {path: /a}}", *parts, workers=WORKERS)
    )
    assert problem.startswith("workers.jobs: no hypervisor can run it: ")
    assert reason in problem


def test_the_hosts_of_its_cluster_need_the_bridge(tmp_path: Path) -> None:
    parts, _ = CLOUDS["all_in_one_cluster"]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL, *parts)
    site = yaml.safe_load(file.read_text())
    box = site["hardware"]["box"]
    site["hardware"]["plain"] = copy.deepcopy(box | {"attach": {"service": {"device": "eno1"}}})
    site["nodes"]["node1"]["hardware"] = "plain"
    file.write_text(yaml.safe_dump(site))
    problems, _ = checked(file)
    assert any("'private' has no bridge or NIC on node1" in one for one in problems), problems


def test_system_datastore_that_may_be_chosen_in_vain_gets_a_note(tmp_path: Path) -> None:
    stores = "datastores: {default: {tm_mad: qcow2}, san: {type: system, tm_mad: qcow2}}"
    problems, notes = checked(write_site(tmp_path, IMAGE, SMALL, stores))
    assert problems == []
    (note,) = [note for note in notes if "scheduler" in note]
    assert "may choose the system datastore 'system'" in note
    assert "{TM_MAD_SYSTEM: qcow2}" in note
    _, notes = checked(write_site(tmp_path, IMAGE, SMALL, stores, more("{TM_MAD_SYSTEM: qcow2}")))
    assert not [note for note in notes if "scheduler" in note]


def test_the_example_can_run_its_workers() -> None:
    assert checked(EXAMPLE / "site.yml")[0] == []


def test_the_advice_on_system_datastores_keeps_the_image_cache(tmp_path):
    cloud = (
        IMAGE,
        SMALL,
        "image_cache_percent: 10",
        "datastores: {san: {type: system, tm_mad: qcow2}}",
    )
    advice = """{SCHED_DS_REQUIREMENTS: 'TM_MAD = "local"'}"""
    assert advice in "".join(checked(write_site(tmp_path, *cloud))[1])
    _, notes = checked(write_site(tmp_path, *cloud, more(advice)))
    assert not [note for note in notes if "templates" in note]
    _, notes = checked(write_site(tmp_path, *cloud, more("{TM_MAD_SYSTEM: local}")))
    assert "TM_MAD_SYSTEM: with it, VMs bypass the image cache" in str(notes)

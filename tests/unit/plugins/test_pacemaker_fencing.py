"""Pacemaker's fence device configuration: placement, fencing levels, delays and passwords."""

from __future__ import annotations

import pytest

from tests.support.clusters.fencing import SBD, bmc_devices, device, fencing


def test_fence_device_targets_its_node_and_never_runs_on_that_node() -> None:
    configuration = fencing(bmc_devices("node1", "node2", "node3"))
    assert configuration["resources"][0] == {
        "name": "fence-node1-1-ipmilan",
        "agent": "stonith:fence_ipmilan",
        "parameters": {"ip": "bmc-node1", "pcmk_host_list": "node1"},
        "meta": {},
        "operations": {
            "start": {"timeout": "120s"},
            "monitor": {"interval": "300s", "timeout": "120s"},
        },
    }
    assert configuration["locations"] == [
        {"resource": f"fence-{name}-1-ipmilan", "node": name, "score": "-INFINITY"}
        for name in ("node1", "node2", "node3")
    ]
    assert configuration["secrets"] == {}


@pytest.mark.parametrize(
    ("node_count", "delay", "delays", "priorities"),
    [
        (2, 10, ["10s", None], [None, None]),
        (2, 0, [None, None], [None, 1]),
        (3, 10, [None] * 3, [None] * 3),
        (3, 0, [None] * 3, [None] * 3),
    ],
)
def test_only_a_two_node_cluster_gets_a_fence_delay_or_priority(
    node_count: int, delay: int, delays: list[str | None], priorities: list[int | None]
) -> None:
    """Two nodes must not fence each other at once. The lists have a value per fence device.

    The device for node1 is delayed. Without a delay, the device for node2 gets a priority, which
    favours node1, where it runs.
    """
    names = [f"node{index + 1}" for index in range(node_count)]
    resources = fencing(bmc_devices(*names), delay)["resources"]
    assert [resource["parameters"].get("pcmk_delay_base") for resource in resources] == delays
    assert [resource["meta"].get("priority") for resource in resources] == priorities


def test_fence_devices_are_grouped_into_ordered_levels() -> None:
    """``device`` takes the node, the level and the agent. A plug becomes a host map."""
    devices = [
        device("node1", 2, "fence_apc", plug="7"),
        device("node1", 1, "fence_ipmilan"),
        device("node1", 2, "fence_sbd"),
    ]
    configuration = fencing({"node1": devices})
    assert configuration["levels"] == [
        {"node": "node1", "level": 1, "devices": ["fence-node1-1-ipmilan"]},
        {"node": "node1", "level": 2, "devices": ["fence-node1-2-apc", "fence-node1-2-sbd"]},
    ]
    pdu_outlet, bmc, sbd_disk = (resource["parameters"] for resource in configuration["resources"])
    assert pdu_outlet == {
        "pcmk_host_list": "node1",
        "pcmk_host_map": "node1:7",
        "pcmk_host_check": "static-list",
    }
    assert bmc == {"pcmk_host_list": "node1"}
    assert sbd_disk == {"pcmk_host_list": "node1", **SBD}


def test_only_a_device_with_a_username_gets_its_nodes_password() -> None:
    devices = {
        "node1": [
            device("node1", 1, "fence_ipmilan", username="b2ct"),
            device("node1", 2, "fence_apc"),
        ],
        "node2": [device("node2", 1, "fence_ipmilan", username="b2ct")],
    }
    configuration = fencing(devices, passwords={"node1": "sesame"})
    assert configuration["secrets"] == {"fence-node1-1-ipmilan": {"password": "sesame"}}
    assert "sesame" not in str(configuration["resources"])

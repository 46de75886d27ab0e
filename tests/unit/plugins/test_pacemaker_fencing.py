"""What Pacemaker is told of fence devices: who uses them, in which order, and who is first."""

from __future__ import annotations

import pytest

from tests.support.clusters.fencing import SBD, bmc_devices, device, fencing


def test_a_device_switches_its_member_off_and_is_run_by_the_others() -> None:
    described = fencing(bmc_devices("node1", "node2", "node3"))
    assert described["resources"][0] == {
        "name": "fence-node1-1-ipmilan",
        "agent": "stonith:fence_ipmilan",
        "parameters": {"ip": "bmc-node1", "pcmk_host_list": "node1"},
        "meta": {},
        "operations": {
            "start": {"timeout": "120s"},
            "monitor": {"interval": "300s", "timeout": "120s"},
        },
    }
    assert described["locations"] == [
        {"resource": f"fence-{name}-1-ipmilan", "node": name, "score": "-INFINITY"}
        for name in ("node1", "node2", "node3")
    ]
    assert described["secrets"] == {}


@pytest.mark.parametrize(
    ("members", "delay", "delays", "priorities"),
    [
        (2, 10, ["10s", None], [None, None]),
        (2, 0, [None, None], [None, 1]),
        (3, 10, [None] * 3, [None] * 3),
        (3, 0, [None] * 3, [None] * 3),
    ],
)
def test_one_of_two_members_is_first(
    members: int, delay: int, delays: list[str | None], priorities: list[int | None]
) -> None:
    names = [f"node{number + 1}" for number in range(members)]
    resources = fencing(bmc_devices(*names), delay)["resources"]
    assert [one["parameters"].get("pcmk_delay_base") for one in resources] == delays
    assert [one["meta"].get("priority") for one in resources] == priorities


def test_devices_of_a_level_work_together_and_levels_in_their_order() -> None:
    devices = [
        device("node1", 2, "fence_apc", plug="7"),
        device("node1", 1, "fence_ipmilan"),
        device("node1", 2, "fence_sbd"),
    ]
    described = fencing({"node1": devices})
    assert described["levels"] == [
        {"node": "node1", "level": 1, "devices": ["fence-node1-1-ipmilan"]},
        {"node": "node1", "level": 2, "devices": ["fence-node1-2-apc", "fence-node1-2-sbd"]},
    ]
    outlet, board, disk = (one["parameters"] for one in described["resources"])
    assert outlet == {
        "pcmk_host_list": "node1",
        "pcmk_host_map": "node1:7",
        "pcmk_host_check": "static-list",
    }
    assert board == {"pcmk_host_list": "node1"}
    assert disk == {"pcmk_host_list": "node1", **SBD}


def test_only_a_device_with_a_user_gets_the_password_of_its_member() -> None:
    devices = {
        "node1": [
            device("node1", 1, "fence_ipmilan", username="b2ct"),
            device("node1", 2, "fence_apc"),
        ],
        "node2": [device("node2", 1, "fence_ipmilan", username="b2ct")],
    }
    described = fencing(devices, passwords={"node1": "sesame"})
    assert described["secrets"] == {"fence-node1-1-ipmilan": {"password": "sesame"}}
    assert "sesame" not in str(described["resources"])

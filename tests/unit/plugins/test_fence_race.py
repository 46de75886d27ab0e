"""Which node of an HA pair wins the fence race, as decided by Pacemaker's real scheduler."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from b2ct.shared.cib import merged
from tests.support.clusters.fencing import bmc_devices, fencing
from tests.support.clusters.scheduler import CIB, ONLINE_MEMBER, STARTED_RESOURCE, simulate

__all__ = ["simulate"]  # for pytest

LOST_NODE_STATE = 'in_ccm="false" crmd="offline" join="down" expected="member"'


@pytest.mark.slow
@pytest.mark.parametrize(
    ("active", "protected_node"),
    [("", "node1"), ("node1", "node1"), ("node2", "node2")],
    ids=["nothing_runs", "the_first_is_active", "the_second_is_active"],
)
def test_split_brain_delays_fencing_of_the_active_or_else_the_first_node(
    simulate: tuple[str, dict[str, str]], tmp_path: Path, active: str, protected_node: str
) -> None:
    """Simulate each side's view of the split, and compare the delays before fencing the peer."""
    program, environment = simulate
    service = {"name": "service", "agent": "ocf:heartbeat:Dummy", "meta": {"priority": 10}}
    devices = fencing(bmc_devices("node1", "node2"), delay=0)["resources"]
    desired = {
        "properties": {"stonith-enabled": True, "priority-fencing-delay": "5s"},
        "resources": [*devices, service],
    }
    delays = {}
    for lost_node, survivor_id in (("node1", 2), ("node2", 1)):
        states_xml = ""
        for node_id, name in enumerate(("node1", "node2"), 1):
            peer = f"node{3 - node_id}"
            resources_xml = STARTED_RESOURCE.format(
                name=f"fence-{peer}-1-ipmilan", kind="stonith", agent="fence_ipmilan"
            )
            if name == active:
                service_xml = STARTED_RESOURCE.format(
                    name="service", kind='ocf" provider="heartbeat', agent="Dummy"
                )
                resources_xml += service_xml
            state = LOST_NODE_STATE if name == lost_node else ONLINE_MEMBER
            states_xml += (
                f'<node_state id="{node_id}" uname="{name}" {state}><lrm id="{node_id}">'
                f"<lrm_resources>{resources_xml}</lrm_resources></lrm></node_state>"
            )
        cib = CIB.format(here=survivor_id, states=states_xml)
        cib_head, _, cib_tail = cib.partition("<configuration>")
        full_cib = cib_head + merged(cib, desired) + cib_tail.partition("</configuration>")[2]
        (tmp_path / "cib.xml").write_text(full_cib)
        argv = [program, "-R", "-x", str(tmp_path / "cib.xml"), "-G", str(tmp_path / "graph.xml")]
        subprocess.run(argv, env=environment, check=True, capture_output=True)
        graph = (tmp_path / "graph.xml").read_text()
        fence_actions = re.findall(r'on_node="(node\d)" .*priority_fencing_delay="(\d+)"', graph)
        assert [name for name, _ in fence_actions] == [lost_node]
        delays[lost_node] = int(fence_actions[0][1])
    assert delays == {"node1": 0, "node2": 0} | {protected_node: 5}

"""Who of a pair shoots first, as Pacemaker's own scheduler decides it."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from plugins.module_utils.cib import merged
from tests.support.clusters.fencing import bmc_devices, fencing
from tests.support.clusters.scheduler import CIB, ONLINE_MEMBER, STARTED_RESOURCE, simulate

__all__ = ["simulate"]  # for pytest

LOST = 'in_ccm="false" crmd="offline" join="down" expected="member"'


@pytest.mark.slow
@pytest.mark.parametrize(
    ("active", "waits_for"),
    [("", "node1"), ("node1", "node1"), ("node2", "node2")],
    ids=["nothing_runs", "the_first_is_active", "the_second_is_active"],
)
def test_one_of_a_pair_that_is_cut_in_two_shoots_first(
    simulate: tuple[str, dict[str, str]], tmp_path: Path, active: str, waits_for: str
) -> None:
    program, environment = simulate
    service = {"name": "service", "agent": "ocf:heartbeat:Dummy", "meta": {"priority": 10}}
    devices = fencing(bmc_devices("node1", "node2"), delay=0)["resources"]
    wanted = {
        "properties": {"stonith-enabled": True, "priority-fencing-delay": "5s"},
        "resources": [*devices, service],
    }
    delays = {}
    for lost, here in (("node1", 2), ("node2", 1)):
        states = ""
        for number, name in enumerate(("node1", "node2"), 1):
            other = f"node{3 - number}"
            running = STARTED_RESOURCE.format(
                name=f"fence-{other}-1-ipmilan", kind="stonith", agent="fence_ipmilan"
            )
            if name == active:
                more = STARTED_RESOURCE.format(
                    name="service", kind='ocf" provider="heartbeat', agent="Dummy"
                )
                running += more
            state = LOST if name == lost else ONLINE_MEMBER
            states += (
                f'<node_state id="{number}" uname="{name}" {state}><lrm id="{number}">'
                f"<lrm_resources>{running}</lrm_resources></lrm></node_state>"
            )
        cib = CIB.format(here=here, states=states)
        before, _, rest = cib.partition("<configuration>")
        whole = before + merged(cib, wanted) + rest.partition("</configuration>")[2]
        (tmp_path / "cib.xml").write_text(whole)
        argv = [program, "-R", "-x", str(tmp_path / "cib.xml"), "-G", str(tmp_path / "graph.xml")]
        subprocess.run(argv, env=environment, check=True, capture_output=True)
        graph = (tmp_path / "graph.xml").read_text()
        found = re.findall(r'on_node="(node\d)" .*priority_fencing_delay="(\d+)"', graph)
        assert [name for name, _ in found] == [lost]
        delays[lost] = int(found[0][1])
    assert delays == {"node1": 0, "node2": 0} | {waits_for: 5}

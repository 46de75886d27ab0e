"""Who of a pair shoots first, as Pacemaker's own scheduler decides it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from plugins.module_utils.cib import merged
from tests.unit.plugins.test_pacemaker_fencing import boards, fencing

CIB = """\
<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.5" admin_epoch="0" epoch="1"
 num_updates="1" have-quorum="1" dc-uuid="{here}"><configuration>
 <crm_config/><nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
 <resources/><constraints/></configuration>
<status>{states}</status></cib>
"""
LOST = 'in_ccm="false" crmd="offline" join="down" expected="member"'
HERE = 'in_ccm="true" crmd="online" join="member" expected="member"'
KEY = "1:1:0:aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
RUNS = f"""\
<lrm_resource id="{{name}}" class="{{kind}}" type="{{agent}}"><lrm_rsc_op id="{{name}}_last_0"
 operation_key="{{name}}_start_0" operation="start" crm_feature_set="3.16.2" call-id="5"
 interval="0"
 transition-key="{KEY}" transition-magic="0:0;{KEY}" rc-code="0" op-status="0"/></lrm_resource>
"""


@pytest.fixture(scope="module")
def simulate(tmp_path_factory: pytest.TempPathFactory) -> tuple[str, dict[str, str]]:
    """Return Pacemaker's simulator and its environment; unpack it if it is not installed."""
    folder = tmp_path_factory.mktemp("pacemaker")
    environment = os.environ | {"CIB_shadow_dir": str(folder)}
    installed = shutil.which("crm_simulate", path="/usr/sbin:/usr/bin")
    if installed:
        return installed, environment
    apt = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root"]
    plan = [*apt, "install", "--simulate", "--no-install-recommends", "pacemaker-cli-utils"]
    told = subprocess.run(plan, check=True, capture_output=True, text=True).stdout
    packages = re.findall(r"^Inst ((?:lib|pacemaker-c)\S+)", told, re.M)
    subprocess.run([*apt, "download", *packages], cwd=folder, check=True)
    for deb in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", str(deb), str(folder)], check=True)
    libraries = {str(found.parent) for found in folder.rglob("*.so.*")}
    environment |= {
        "LD_LIBRARY_PATH": ":".join(libraries),
        "PCMK_schema_directory": str(folder / "usr/share/pacemaker"),
    }
    return str(folder / "usr/sbin/crm_simulate"), environment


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
    devices = fencing(boards("node1", "node2"), delay=0)["resources"]
    wanted = {
        "properties": {"stonith-enabled": True, "priority-fencing-delay": "5s"},
        "resources": [*devices, service],
    }
    delays = {}
    for lost, here in (("node1", 2), ("node2", 1)):
        states = ""
        for number, name in enumerate(("node1", "node2"), 1):
            other = f"node{3 - number}"
            running = RUNS.format(
                name=f"fence-{other}-1-ipmilan", kind="stonith", agent="fence_ipmilan"
            )
            if name == active:
                more = RUNS.format(name="service", kind='ocf" provider="heartbeat', agent="Dummy")
                running += more
            state = LOST if name == lost else HERE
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

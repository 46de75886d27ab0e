"""Run Pacemaker's scheduler on a configuration."""

from __future__ import annotations

import os
import re
import shutil
import subprocess

import pytest

CIB = """\
<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.5" admin_epoch="0" epoch="1"
 num_updates="1" have-quorum="1" dc-uuid="{here}"><configuration>
 <crm_config/><nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
 <resources/><constraints/></configuration>
<status>{states}</status></cib>
"""

ONLINE_MEMBER = 'in_ccm="true" crmd="online" join="member" expected="member"'
TRANSITION_KEY = "1:1:0:aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
STARTED_RESOURCE = f"""\
<lrm_resource id="{{name}}" class="{{kind}}" type="{{agent}}"><lrm_rsc_op id="{{name}}_last_0"
 operation_key="{{name}}_start_0" operation="start" crm_feature_set="3.16.2" call-id="5"
 interval="0"
 transition-key="{TRANSITION_KEY}" transition-magic="0:0;{TRANSITION_KEY}"\
 rc-code="0" op-status="0"/></lrm_resource>
"""


@pytest.fixture(scope="module")
def simulate(tmp_path_factory: pytest.TempPathFactory) -> tuple[str, dict[str, str]]:
    """Return the path of crm_simulate and its environment; unpack it if it is not installed."""
    folder = tmp_path_factory.mktemp("pacemaker")
    environment = os.environ | {"CIB_shadow_dir": str(folder)}
    installed = shutil.which("crm_simulate", path="/usr/sbin:/usr/bin")
    if installed:
        return installed, environment
    apt = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root"]
    simulate_install = [
        *apt,
        "install",
        "--simulate",
        "--no-install-recommends",
        "pacemaker-cli-utils",
    ]
    apt_output = subprocess.run(simulate_install, check=True, capture_output=True, text=True).stdout
    packages = re.findall(r"^Inst ((?:lib|pacemaker-c)\S+)", apt_output, re.M)
    subprocess.run([*apt, "download", *packages], cwd=folder, check=True)
    for deb in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", str(deb), str(folder)], check=True)
    libraries = {str(library.parent) for library in folder.rglob("*.so.*")}
    environment |= {
        "LD_LIBRARY_PATH": ":".join(libraries),
        "PCMK_schema_directory": str(folder / "usr/share/pacemaker"),
    }
    return str(folder / "usr/sbin/crm_simulate"), environment

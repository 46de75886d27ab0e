"""Merging into Pacemaker's CIB: the desired parts are applied, and everything else is kept."""

from __future__ import annotations

import re
import time
import xml.etree.ElementTree as ET

import pytest
from ansible_collections.b2ct.cloud.plugins.modules.pacemaker_configuration import (
    PacemakerCluster,
    retry_failed_starts,
    wait_for_resources,
)

from b2ct.shared.cib import (
    CibError,
    diff_text,
    is_equal,
    merged,
    primitive_names,
    stopped_primitives,
)
from b2ct.shared.cluster_state import parse_crm_mon

CIB = """\
<cib epoch="7"><configuration>
  <crm_config><cluster_property_set id="cib-bootstrap-options">
    <nvpair id="cib-bootstrap-options-dc-version" name="dc-version" value="2.1.5"/>
    <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="false"/>
  </cluster_property_set></crm_config>
  <nodes><node id="21" uname="node1"/></nodes>
  <resources><primitive id="by-hand" class="ocf" provider="heartbeat" type="Dummy"/></resources>
  <constraints/>
</configuration><status/></cib>
"""
DESIRED = {
    "properties": {"stonith-enabled": True},
    "resources": [
        {
            "name": "fence-node1-1",
            "agent": "stonith:fence_ipmilan",
            "parameters": {"ip": "bmc1", "password": "hush-hush"},
            "operations": {"monitor": {"interval": "60s", "timeout": "60s"}},
        },
        {
            "name": "locks",
            "members": [
                {"name": "dlm", "agent": "ocf:pacemaker:controld"},
                {"name": "lvmlockd", "agent": "ocf:heartbeat:lvmlockd"},
            ],
            "clone": {"interleave": True},
        },
    ],
    "orders": [{"first": "locks-clone", "then": "shared-clone", "kind": "Mandatory"}],
    "colocations": [{"resource": "shared-clone", "with": "locks-clone"}],
    "locations": [{"resource": "fence-node1-1", "node": "node1", "score": "-INFINITY"}],
    "levels": [{"node": "node1", "level": 1, "devices": ["fence-node1-1"]}],
}


def nvpairs(xml: str, path: str) -> dict[str, str]:
    """Return the ``nvpair`` values, by name, below an element path of the XML."""
    return {
        str(pair.get("name")): str(pair.get("value"))
        for pair in ET.fromstring(xml).findall(f"{path}/nvpair")
    }


def test_merge_adds_the_desired_parts_and_keeps_the_rest() -> None:
    merged_cib = merged(CIB, DESIRED)
    options = nvpairs(merged_cib, "crm_config/cluster_property_set")
    assert options == {"dc-version": "2.1.5", "stonith-enabled": "true"}
    root = ET.fromstring(merged_cib)
    assert root.find("resources/primitive[@id='by-hand']") is not None
    assert [
        primitive.get("id") for primitive in root.findall("resources/clone/group/primitive")
    ] == [
        "dlm",
        "lvmlockd",
    ]
    device = root.find("resources/primitive[@id='fence-node1-1']")
    assert device is not None
    assert device.attrib == {"id": "fence-node1-1", "class": "stonith", "type": "fence_ipmilan"}
    level = root.find("fencing-topology/fencing-level")
    assert level is not None
    assert (level.get("target"), level.get("devices")) == ("node1", "fence-node1-1")
    tags = [child.tag for child in root]
    assert tags.index("resources") < tags.index("constraints") < tags.index("fencing-topology")


def test_merged_cib_has_unique_ids() -> None:
    ids = [
        element.get("id")
        for element in ET.fromstring(merged(CIB, DESIRED)).iter()
        if element.get("id")
    ]
    assert len(ids) == len(set(ids))


def test_merge_is_idempotent() -> None:
    merged_cib = merged(CIB, DESIRED)
    assert not is_equal(CIB, merged_cib)
    assert is_equal(merged_cib, merged(merged_cib, DESIRED))


def test_order_of_xml_attributes_does_not_count_as_a_change() -> None:
    cib_template = "<configuration><resources>{}</resources></configuration>"
    original = cib_template.format('<primitive id="a" class="ocf" type="b"/>')
    assert is_equal(original, cib_template.format('<primitive type="b" id="a" class="ocf"/>'))


def test_order_of_group_members_counts_as_a_change() -> None:
    reversed_group = {**DESIRED, "resources": [dict(DESIRED["resources"][1])]}
    reversed_group["resources"][0]["members"] = DESIRED["resources"][1]["members"][::-1]
    merged_cib = merged(CIB, DESIRED)
    assert not is_equal(merged_cib, merged(merged_cib, reversed_group))


def test_merge_removes_extra_parameters_but_keeps_extra_meta_attributes() -> None:
    """An admin has added a parameter to the device, and stopped it with ``target-role``."""
    merged_cib = merged(CIB, DESIRED)
    root = ET.fromstring(merged_cib)
    device = root.find("resources/primitive[@id='fence-node1-1']")
    assert device is not None
    parameters = device.find("instance_attributes")
    assert parameters is not None
    ET.SubElement(parameters, "nvpair", {"id": "x", "name": "method", "value": "cycle"})
    meta = ET.SubElement(device, "meta_attributes", {"id": "fence-node1-1-meta_attributes"})
    ET.SubElement(meta, "nvpair", {"id": "y", "name": "target-role", "value": "Stopped"})
    remerged_cib = merged(ET.tostring(root, encoding="unicode"), DESIRED)
    path = "resources/primitive[@id='fence-node1-1']"
    assert "method" not in nvpairs(remerged_cib, f"{path}/instance_attributes")
    assert nvpairs(remerged_cib, f"{path}/meta_attributes") == {"target-role": "Stopped"}


def test_merge_removes_a_fencing_level_that_is_no_longer_desired() -> None:
    two_levels = [*DESIRED["levels"], {"node": "node1", "level": 2, "devices": ["fence-node1-2"]}]
    two_level_cib = merged(CIB, {**DESIRED, "levels": two_levels})
    assert two_level_cib.count("<fencing-level") == 2
    assert merged(two_level_cib, DESIRED).count("<fencing-level") == 1


def test_text_form_of_the_cib_hides_passwords() -> None:
    assert "hush-hush" in merged(CIB, DESIRED)
    assert "hush-hush" not in diff_text(merged(CIB, DESIRED))


def test_agent_name_without_its_class_is_refused() -> None:
    with pytest.raises(CibError, match="resource x: 'Filesystem' is not an agent; write one like"):
        merged(CIB, {"resources": [{"name": "x", "agent": "Filesystem"}]})


def test_primitive_names_marks_only_clones_as_running_on_every_node() -> None:
    assert primitive_names(DESIRED) == {"fence-node1-1": False, "dlm": True, "lvmlockd": True}


CRM_MON_XML = """\
<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary>
<nodes><node name="node1" online="true"/><node name="node2" online="true"/>
<node name="node3" online="false"/></nodes>
<resources>
<resource id="fence-node1-1" role="Started" active="true" failed="false">
<node name="node2"/></resource>
<clone id="locks-clone"><group id="locks:0">
<resource id="dlm" role="Started" active="true" failed="false">
<node name="node1"/></resource></group>
<group id="locks:1">
<resource id="dlm" role="Starting" active="true" failed="false" pending="Starting">
<node name="node2"/></resource>
</group></clone></resources>
<failures><failure op_key="dlm_start_0" node="node2" exitstatus="error"
 exitreason="no modules" task="start"/>
</failures></pacemaker-result>
"""


def test_cluster_state_reports_offline_nodes_missing_resources_and_failures() -> None:
    """In the sample, node3 is offline, and dlm is starting on node2 after a failed start.

    ``missing`` takes a map from each resource to whether it must run on every node.
    """
    state = parse_crm_mon(CRM_MON_XML)
    assert state.online == ("node1", "node2")
    assert state.running == {"fence-node1-1": ("node2",), "dlm": ("node1",)}
    assert state.lacking((), ["node1", "node9"]) == {"node9"}
    assert state.lacking(["other"], ["node1"]) == {"node1"}
    assert state.missing({"fence-node1-1": False, "dlm": True}, ["node1", "node2", "node3"]) == [
        "node3 is not in the cluster",
        "dlm does not run on node2, node3",
    ]
    assert [str(failure) for failure in state.failures] == [
        "dlm: start on node2 failed: no modules"
    ]
    assert state.pending == 1


def test_resource_that_failed_to_start_and_is_not_running_is_stuck() -> None:
    """``stuck`` takes a map from each resource to whether it must run on every node."""
    state = parse_crm_mon(CRM_MON_XML)
    assert state.stuck({"fence-node1-1": False, "dlm": True}) == [("dlm", "node2")]
    # A resource that needs only one node is not stuck if it runs anywhere. Unlisted resources are
    # ignored.
    assert state.stuck({"dlm": False}) == []
    assert state.stuck({"fence-node1-1": False}) == []
    nothing_running = parse_crm_mon(CRM_MON_XML.replace('active="true"', 'active="false"'))
    assert nothing_running.stuck({"dlm": False}) == [("dlm", "node2")]


class ModuleFailedError(Exception):
    """Raised by the fake module's ``fail_json``."""


class FakeModule:
    def __init__(self) -> None:
        self.params: dict[str, int] = {}

    def fail_json(self, msg: str, **_: object) -> None:
        raise ModuleFailedError(msg)


class FakeCluster(PacemakerCluster):
    """A cluster whose crm_mon prints ``CRM_MON_XML``, and that records all other commands."""

    def __init__(self, exit_code: int = 0) -> None:
        super().__init__(FakeModule())
        self.exit_code = exit_code
        self.commands: list[str] = []

    def run(self, *argv: str, stdin: str | None = None) -> tuple[int, str, str]:
        if argv[0] == "crm_mon":
            return 0, CRM_MON_XML, ""
        self.commands.append(" ".join(argv))
        return self.exit_code, "", "no such node"


def test_failed_start_is_retried_with_a_resource_cleanup() -> None:
    """In the sample, dlm has failed to start on node2, and the fence device runs.

    The map says for each resource whether it must run on every node.
    """
    cluster = FakeCluster()
    assert retry_failed_starts(cluster.module, cluster, {"dlm": True}) == ["dlm on node2"]
    assert cluster.commands == ["crm_resource --cleanup --resource dlm --node node2"]
    assert retry_failed_starts(cluster.module, cluster, {"fence-node1-1": False}) == []
    failing_cluster = FakeCluster(exit_code=1)
    with pytest.raises(
        ModuleFailedError, match="the failure of dlm cannot be cleared: no such node"
    ):
        retry_failed_starts(failing_cluster.module, failing_cluster, {"dlm": True})


def test_cib_replace_is_retried_after_a_timeout_but_not_a_schema_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A cluster that has just started answers queries, but has no coordinator for writes yet.

    The responses are (exit code, stdout, stderr) of the failed write, a new query, and the retry.
    """
    responses = [(124, "", "Call cib_replace failed: Timer expired"), (0, CIB, ""), (0, "", "")]
    stdin_texts = []
    cluster = FakeCluster()
    cluster.module.params = {"wait": 600}
    monkeypatch.setattr(time, "sleep", lambda _: None)
    monkeypatch.setattr(
        cluster, "run", lambda *_, stdin=None: stdin_texts.append(stdin) or responses.pop(0)
    )
    cluster.replace("<configuration/>", DESIRED)
    assert responses == []
    assert "by-hand" in stdin_texts[-1], "the copy that has won the election is kept"
    assert "fence-node1-1" in stdin_texts[-1]
    responses.append((78, "", "Call cib_replace failed: Update does not conform to the schema"))
    with pytest.raises(ModuleFailedError, match="does not conform to the schema"):
        cluster.replace("<configuration/>", DESIRED)


@pytest.mark.parametrize("is_new", [True, False])
def test_cib_brought_by_a_joining_member_is_overwritten_only_if_it_is_new(
    monkeypatch, is_new
) -> None:
    """A member that joins late replaces the CIB; a new member's CIB has no resources.

    With only SBD fencing, nothing else would reveal the lost settings. Overwriting any other CIB
    could restart the lock services of other nodes.
    """
    joiner_cib = re.sub("<primitive.*/>(?=</resources>)", "", CIB) if is_new else CIB
    desired = {"properties": {"stonith-enabled": True}, "resources": []}
    both_online = CRM_MON_XML.replace(' pending="Starting"', "").replace(
        'role="Starting"', 'role="Started"'
    )
    only_node1_online = both_online.replace('"node2" online="true"', '"node2" online="false"')
    current = {"state": only_node1_online, "configuration": merged(CIB, desired)}
    pending_joins = [{"state": both_online, "configuration": joiner_cib}]

    def fake_run(*argv, stdin=None):
        if stdin:
            current["configuration"] = stdin
        return 0, current["state" if argv[0] == "crm_mon" else "configuration"], ""

    cluster = FakeCluster()
    cluster.module.params = {"wait": 600, "members": ["node1", "node2"], "optional": []}
    monkeypatch.setattr(cluster, "run", fake_run)
    monkeypatch.setattr(
        time, "sleep", lambda _: pending_joins and current.update(pending_joins.pop())
    )
    assert wait_for_resources(cluster.module, cluster, desired) == []
    options = nvpairs(current["configuration"], ".//cluster_property_set")
    assert (pending_joins, options["stonith-enabled"]) == ([], "true" if is_new else "false")
    assert cluster.is_written == is_new


def test_pending_node_whose_pacemaker_has_not_started_counts_as_offline() -> None:
    """SBD delays Pacemaker's start on a fenced node, while its Corosync already runs."""
    pending = CRM_MON_XML.replace(
        'name="node2" online="true"', 'name="node2" online="true" pending="true"'
    )
    assert parse_crm_mon(pending).online == ("node1",)
    assert parse_crm_mon(pending).offline == ("node2", "node3")


def test_crm_mon_output_that_is_not_xml_is_an_error() -> None:
    with pytest.raises(ValueError, match="did not print XML"):
        parse_crm_mon("Connection failed")


def test_stopped_group_member_also_stops_the_members_after_it() -> None:
    oned = {"name": "oned", "meta": {"target-role": "Stopped"}}
    group = {"name": "services", "members": [{"name": "mariadb"}, oned, {"name": "flow"}]}
    assert stopped_primitives({"resources": [group, {"name": "fence"}]}) == {"oned", "flow"}


def test_optional_resource_that_does_not_run_is_not_waited_for(monkeypatch) -> None:
    state = CRM_MON_XML.replace(' pending="Starting"', "").replace('"Starting"', '"Started"')
    cluster = FakeCluster()
    monkeypatch.setattr(
        cluster, "run", lambda *argv, **_: (0, state if argv[0] == "crm_mon" else CIB, "")
    )
    desired = {"resources": [{"name": "fence-silent"}]}
    cluster.module.params = {"wait": -1, "members": [], "optional": ["fence-silent"]}
    assert wait_for_resources(cluster.module, cluster, desired) == []
    cluster.module.params["optional"] = []
    with pytest.raises(ModuleFailedError, match="fence-silent does not run"):
        wait_for_resources(cluster.module, cluster, desired)


@pytest.mark.parametrize(("agent", "has_hint"), [("fence_ilo5", True), ("fence_redfish", False)])
def test_failed_ipmi_device_is_reported_with_its_address(monkeypatch, agent, has_hint) -> None:
    state = CRM_MON_XML.replace("dlm_start_0", "fence-a_start_0")
    cluster = FakeCluster()
    monkeypatch.setattr(
        cluster, "run", lambda *argv, **_: (0, state if argv[0] == "crm_mon" else CIB, "")
    )
    device = {"name": "fence-a", "agent": f"stonith:{agent}", "parameters": {"ip": "192.0.2.9"}}
    cluster.module.params = {"wait": -1, "members": [], "optional": []}
    with pytest.raises(ModuleFailedError) as error:
        wait_for_resources(cluster.module, cluster, {"resources": [device]})
    assert ("the BMC at 192.0.2.9: IPMI over LAN" in str(error.value)) == has_hint

"""Pacemaker's configuration: described parts become as described, and the rest stays."""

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

from plugins.module_utils.cib import (
    CibError,
    diff_text,
    is_equal,
    merged,
    primitive_names,
    stopped_primitives,
)
from plugins.module_utils.cluster_state import parse_crm_mon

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
WANTED = {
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


def pairs(xml: str, path: str) -> dict[str, str]:
    return {
        str(pair.get("name")): str(pair.get("value"))
        for pair in ET.fromstring(xml).findall(f"{path}/nvpair")
    }


def test_described_parts_are_there_and_the_rest_stays() -> None:
    after = merged(CIB, WANTED)
    options = pairs(after, "crm_config/cluster_property_set")
    assert options == {"dc-version": "2.1.5", "stonith-enabled": "true"}
    root = ET.fromstring(after)
    assert root.find("resources/primitive[@id='by-hand']") is not None
    assert [one.get("id") for one in root.findall("resources/clone/group/primitive")] == [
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


def test_ids_are_unique() -> None:
    found = [node.get("id") for node in ET.fromstring(merged(CIB, WANTED)).iter() if node.get("id")]
    assert len(found) == len(set(found))


def test_a_second_time_nothing_changes() -> None:
    after = merged(CIB, WANTED)
    assert not is_equal(CIB, after)
    assert is_equal(after, merged(after, WANTED))


def test_order_of_attributes_and_pairs_is_no_change() -> None:
    frame = "<configuration><resources>{}</resources></configuration>"
    one = frame.format('<primitive id="a" class="ocf" type="b"/>')
    assert is_equal(one, frame.format('<primitive type="b" id="a" class="ocf"/>'))


def test_order_within_a_group_is_a_change() -> None:
    turned = {**WANTED, "resources": [dict(WANTED["resources"][1])]}
    turned["resources"][0]["members"] = WANTED["resources"][1]["members"][::-1]
    after = merged(CIB, WANTED)
    assert not is_equal(after, merged(after, turned))


def test_a_parameter_that_is_not_described_goes_and_a_foreign_meta_attribute_stays() -> None:
    after = merged(CIB, WANTED)
    root = ET.fromstring(after)
    device = root.find("resources/primitive[@id='fence-node1-1']")
    assert device is not None
    inner = device.find("instance_attributes")
    assert inner is not None
    ET.SubElement(inner, "nvpair", {"id": "x", "name": "method", "value": "cycle"})
    meta = ET.SubElement(device, "meta_attributes", {"id": "fence-node1-1-meta_attributes"})
    ET.SubElement(meta, "nvpair", {"id": "y", "name": "target-role", "value": "Stopped"})
    again = merged(ET.tostring(root, encoding="unicode"), WANTED)
    path = "resources/primitive[@id='fence-node1-1']"
    assert "method" not in pairs(again, f"{path}/instance_attributes")
    assert pairs(again, f"{path}/meta_attributes") == {"target-role": "Stopped"}


def test_a_device_that_is_no_longer_a_level_of_its_node_leaves_the_levels() -> None:
    two = [*WANTED["levels"], {"node": "node1", "level": 2, "devices": ["fence-node1-2"]}]
    both = merged(CIB, {**WANTED, "levels": two})
    assert both.count("<fencing-level") == 2
    assert merged(both, WANTED).count("<fencing-level") == 1


def test_what_shall_be_absent_is_removed() -> None:
    assert "by-hand" not in merged(CIB, {"absent": ["by-hand"]})


def test_no_secret_is_shown() -> None:
    assert "hush-hush" in merged(CIB, WANTED)
    assert "hush-hush" not in diff_text(merged(CIB, WANTED))


def test_an_agent_must_be_one() -> None:
    with pytest.raises(CibError, match="resource x: 'Filesystem' is not an agent; write one like"):
        merged(CIB, {"resources": [{"name": "x", "agent": "Filesystem"}]})


def test_clones_run_everywhere() -> None:
    assert primitive_names(WANTED) == {"fence-node1-1": False, "dlm": True, "lvmlockd": True}


MON = """\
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


def test_what_is_missing_is_told() -> None:
    state = parse_crm_mon(MON)
    assert state.online == ("node1", "node2")
    assert state.running == {"fence-node1-1": ("node2",), "dlm": ("node1",)}
    assert state.missing({"fence-node1-1": False, "dlm": True}, ["node1", "node2", "node3"]) == [
        "node3 is not in the cluster",
        "dlm does not run on node2, node3",
    ]
    assert [str(one) for one in state.failures] == ["dlm: start on node2 failed: no modules"]
    assert state.pending == 1


def test_what_failed_to_start_and_does_not_run_is_stuck() -> None:
    state = parse_crm_mon(MON)
    assert state.stuck({"fence-node1-1": False, "dlm": True}) == [("dlm", "node2")]
    # What runs on one member is well on any of them, and what is not described is left alone.
    assert state.stuck({"dlm": False}) == []
    assert state.stuck({"fence-node1-1": False}) == []
    nowhere = parse_crm_mon(MON.replace('active="true"', 'active="false"'))
    assert nowhere.stuck({"dlm": False}) == [("dlm", "node2")]


class RefusedError(Exception):
    """What ends a module that fails."""


class Module:
    def __init__(self) -> None:
        self.params: dict[str, int] = {}

    def fail_json(self, msg: str) -> None:
        raise RefusedError(msg)


class Scripted(PacemakerCluster):
    """A cluster of which crm_mon says what the test wants, and that notes what else it is told."""

    def __init__(self, code: int = 0) -> None:
        super().__init__(Module())
        self.code = code
        self.told: list[str] = []

    def run(self, *argv: str, stdin: str | None = None) -> tuple[int, str, str]:
        if argv[0] == "crm_mon":
            return 0, MON, ""
        self.told.append(" ".join(argv))
        return self.code, "", "no such node"


def test_a_start_that_failed_is_tried_again() -> None:
    cluster = Scripted()
    assert retry_failed_starts(cluster.module, cluster, {"dlm": True}) == ["dlm on node2"]
    assert cluster.told == ["crm_resource --cleanup --resource dlm --node node2"]
    assert retry_failed_starts(cluster.module, cluster, {"fence-node1-1": False}) == []
    refusing = Scripted(code=1)
    with pytest.raises(RefusedError, match="the failure of dlm cannot be cleared: no such node"):
        retry_failed_starts(refusing.module, refusing, {"dlm": True})


def test_a_cluster_that_has_just_started_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each member answers queries by then, but none writes for all yet."""
    answers = [(124, "", "Call cib_replace failed: Timer expired"), (0, CIB, ""), (0, "", "")]
    sent = []
    cluster = Scripted()
    cluster.module.params = {"wait": 600}
    monkeypatch.setattr(time, "sleep", lambda _: None)
    monkeypatch.setattr(cluster, "run", lambda *_, stdin=None: sent.append(stdin) or answers.pop(0))
    cluster.replace("<configuration/>", WANTED)
    assert answers == []
    assert "by-hand" in sent[-1], "the copy that has won the election is kept"
    assert "fence-node1-1" in sent[-1]
    answers.append((78, "", "Call cib_replace failed: Update does not conform to the schema"))
    with pytest.raises(RefusedError, match="does not conform to the schema"):
        cluster.replace("<configuration/>", WANTED)


@pytest.mark.parametrize("is_new", [True, False])
def test_only_a_new_member_s_configuration_is_written_over(monkeypatch, is_new) -> None:
    """With SBD alone, nothing else would show the loss. A change could restart others' locks."""
    late = re.sub("<primitive.*/>(?=</resources>)", "", CIB) if is_new else CIB
    described = {"properties": {"stonith-enabled": True}, "resources": []}
    together = MON.replace(' pending="Starting"', "").replace('role="Starting"', 'role="Started"')
    alone = together.replace('"node2" online="true"', '"node2" online="false"')
    now = {"state": alone, "configuration": merged(CIB, described)}
    joins = [{"state": together, "configuration": late}]

    def run(*argv, stdin=None):
        if stdin:
            now["configuration"] = stdin
        return 0, now["state" if argv[0] == "crm_mon" else "configuration"], ""

    cluster = Scripted()
    cluster.module.params = {"wait": 600, "members": ["node1", "node2"]}
    monkeypatch.setattr(cluster, "run", run)
    monkeypatch.setattr(time, "sleep", lambda _: joins and now.update(joins.pop()))
    assert wait_for_resources(cluster.module, cluster, described) == []
    options = pairs(now["configuration"], ".//cluster_property_set")
    assert (joins, options["stonith-enabled"]) == ([], "true" if is_new else "false")
    assert cluster.is_written == is_new


def test_a_node_whose_pacemaker_has_not_started_is_no_member_yet() -> None:
    """SBD holds a node that was fenced back; its Corosync runs already."""
    pending = MON.replace('name="node2" online="true"', 'name="node2" online="true" pending="true"')
    assert parse_crm_mon(pending).online == ("node1",)
    assert parse_crm_mon(pending).offline == ("node2", "node3")


def test_no_xml_is_told() -> None:
    with pytest.raises(ValueError, match="did not print XML"):
        parse_crm_mon("Connection failed")


def test_absent_elements_are_removed() -> None:
    absent = ["fl-node1-1", "location-fence-node1-1-node1", "fence-node1-1"]
    left = merged(merged(CIB, WANTED), {"absent": absent})
    assert "fence-node1" not in left
    assert "by-hand" in left


def test_a_group_is_stopped_from_its_stopped_member_on() -> None:
    oned = {"name": "oned", "meta": {"target-role": "Stopped"}}
    group = {"name": "services", "members": [{"name": "mariadb"}, oned, {"name": "flow"}]}
    assert stopped_primitives({"resources": [group, {"name": "fence"}]}) == {"oned", "flow"}

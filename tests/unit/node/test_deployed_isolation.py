"""Which settings of the port filter show that a hypervisor's VMs have nothing more to lose."""

from pathlib import Path

import pytest

from b2ct.shared.node.programs.deployed import isolation
from tests.support.deploy.folder_node import Node


@pytest.mark.parametrize(("option", "value"), [("isolation", []), ("drops_vlan_tags", True)])
@pytest.mark.parametrize(
    ("settings", "must_stop"),
    [
        ('{"isolate":true,"all_tags":false}', False),
        ('{"isolate": false, "all_tags": true}', True),
        ('{"open": [{"isolate": true, "all_tags": false}]}', True),
        ('{"isolate": true, "all_tags": false', True),
        ("[]", True),
    ],
    ids=["compact", "open", "nested", "truncated", "list"],
)
def test_only_settings_that_the_filter_would_follow_lift_the_stop(
    tmp_path: Path, monkeypatch, option, value, settings, must_stop
):
    monkeypatch.setenv("B2CT_NODE_ROOT", str(tmp_path))
    node = Node(tmp_path)
    node.write("sys/class/net/br0/brif/one-7-0")
    node.write("etc/b2ct/port-filter.json", settings)
    stopped_for = [edit.used_by for edit in isolation.BY_OPTION[option](value)]
    assert stopped_for == (["VM 7"] if must_stop else [])

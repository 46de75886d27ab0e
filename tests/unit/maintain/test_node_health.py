"""The order in which `b2ct status` names a node's problems."""

import json
from pathlib import Path

from b2ct.load import load_site
from b2ct.maintain import node_health
from b2ct.verify.running_units import StoppedUnit


def test_stopped_port_filter_is_named_before_its_effect(monkeypatch):
    site = load_site(Path(__file__).parents[3] / "inventories/example/site.yml")
    stopped = StoppedUnit("b2ct-port-filter.service", "is stopped")
    monkeypatch.setattr(node_health.running_units, "stopped_units", lambda *_: [stopped])
    outputs = dict.fromkeys(("disks", "inodes", "units", "failed"), "")
    outputs["ports"] = json.dumps({"problems": ["a flush would open the ports"], "notes": []})
    cause, effect = node_health.findings(site, None, outputs, "")
    assert cause.text.startswith("b2ct-port-filter.service is stopped")
    assert effect.text == "a flush would open the ports"

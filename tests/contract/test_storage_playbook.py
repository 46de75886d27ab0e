"""The stage storage on sites that have only some of its parts."""

from pathlib import Path

import pytest
import yaml
from jinja2 import Environment, StrictUndefined

PLAYS = yaml.safe_load((Path(__file__).parents[2] / "playbooks/storage.yml").read_text())


@pytest.mark.parametrize("groups", [[], ["san"], ["nfs_client"]])
def test_no_condition_needs_a_fact_of_the_cluster(groups):
    """A SAN with the driver lvm has no cluster, whose role would set the facts."""
    steps = [step for play in PLAYS for step in play.get("tasks", []) + play.get("roles", [])]
    conditions = [step["when"] for step in steps if "when" in step]
    compiled = map(Environment(undefined=StrictUndefined).compile_expression, conditions)
    assert [one(group_names=groups) for one in compiled] == [False, False, True, True, True]

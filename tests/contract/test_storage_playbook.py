"""The storage stage works on sites that use only some of its roles."""

from pathlib import Path

import pytest
import yaml
from jinja2 import Environment, StrictUndefined

PLAYS = yaml.safe_load((Path(__file__).parents[2] / "playbooks/storage.yml").read_text())


@pytest.mark.parametrize("groups", [[], ["san"], ["nfs_client"]])
def test_storage_conditions_evaluate_without_cluster_facts(groups):
    """A SAN with the lvm driver has no cluster, so the cluster role never sets its facts.

    Of the playbook's five conditions, the first two guard tasks for cluster members, and are false.
    The other three only require that no member is unreachable.
    """
    steps = [step for play in PLAYS for step in play.get("tasks", []) + play.get("roles", [])]
    conditions = [step["when"] for step in steps if "when" in step]
    compiled = map(Environment(undefined=StrictUndefined).compile_expression, conditions)
    assert [condition(group_names=groups) for condition in compiled] == [
        False,
        False,
        True,
        True,
        True,
    ]

"""A node with leftovers, and `b2ct prune`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from b2ct.leftovers import nodes as node_source
from b2ct.leftovers import sources
from tests.support.deploy.fixtures import Run
from tests.support.deploy.folder_node import Node
from tests.support.sites.site_texts import SSH_KEY


@pytest.fixture
def node(tmp_path: Path, site: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    """Return node1, a hypervisor with the site's admin account; the other nodes are empty."""
    monkeypatch.setattr(sources, "SOURCES", (node_source,))
    (site / "host_vars").mkdir()
    fake_nodes = {name: Node(tmp_path / name) for name in ("control1", "node1")}
    for name, fake_node in fake_nodes.items():
        (site / "host_vars" / f"{name}.yml").write_text(
            f"ansible_python_interpreter: {fake_node.python}\nansible_become: false\n"
        )
    fake_nodes["node1"].admin("ada")
    fake_nodes["node1"].write("/home/ada/.ssh/authorized_keys", f"{SSH_KEY}\n")
    return fake_nodes["node1"]


def prune(b2ct: Run, *options: str, code: int = 0) -> dict[str, Any]:
    """Run `b2ct prune` on node1, check its exit code, and return its JSON report."""
    result = b2ct("prune", "node1", "--json", *options)
    assert result.exit_code == code, result.output
    report: dict[str, Any] = json.loads(result.stdout)
    return report

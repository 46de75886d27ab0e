"""A node with leftovers, and `b2ct prune`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from b2ct.leftovers import nodes as source
from b2ct.leftovers import sources
from tests.support.deploy.fixtures import Run
from tests.support.deploy.folder_node import Node
from tests.support.sites.site_texts import SSH_KEY


@pytest.fixture
def node(tmp_path: Path, site: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    """Return node1, a hypervisor with the site's admin; the other nodes have nothing at all."""
    monkeypatch.setattr(sources, "SOURCES", (source,))
    (site / "host_vars").mkdir()
    made = {name: Node(tmp_path / name) for name in ("control1", "node1")}
    for name, one in made.items():
        (site / "host_vars" / f"{name}.yml").write_text(
            f"ansible_python_interpreter: {one.python}\nansible_become: false\n"
        )
    made["node1"].admin("ada")
    made["node1"].write("/home/ada/.ssh/authorized_keys", f"{SSH_KEY}\n")
    return made["node1"]


def prune(b2ct: Run, *words: str, code: int = 0) -> dict[str, Any]:
    done = b2ct("prune", "--limit", "node1", "--json", *words)
    assert done.exit_code == code, done.output
    shown: dict[str, Any] = json.loads(done.stdout)
    return shown

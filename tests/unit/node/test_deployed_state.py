"""A folder that does not answer is not taken for an empty one."""

from __future__ import annotations

import os

import pytest

from b2ct.shared.node.programs.deployed import state


@pytest.mark.parametrize(
    "search", [state.vms, state.vms_on_bridges, lambda: state.hidden_by_mount(state.DATASTORES)]
)
def test_killed_search_counts_as_in_use(tmp_path, monkeypatch, search):
    monkeypatch.setenv("B2CT_NODE_ROOT", str(tmp_path))
    (tmp_path / "var/tmp/one").mkdir(parents=True)
    assert search() == ""
    # As `timeout` ends a search on hung storage.
    (tmp_path / "find").write_text("#!/bin/sh\nkill -KILL $$\n")
    (tmp_path / "find").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert search() != ""

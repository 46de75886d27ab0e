"""Jinja's built-in filters and tests, provided as plugins, load at once and behave the same."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.deploy import playbook

pytestmark = [pytest.mark.slow, pytest.mark.ansible_release]

#: Prints the function that Ansible uses for each Jinja built-in, and the built-ins that have no
#: plugin.
PROBE = """\
import json, re
from ansible.plugins import loader
from jinja2.defaults import DEFAULT_FILTERS, DEFAULT_TESTS

loader.init_plugin_loader()
used, searched = {}, []
for plugins, own in (loader.filter_loader, DEFAULT_FILTERS), (loader.test_loader, DEFAULT_TESTS):
    for name in filter(str.isidentifier, own):
        plugin = plugins.get(name)
        function = plugin.j2_function if plugin else own[name]
        # The names of plugins' modules contain a random number.
        module = re.sub("[0-9]", "", function.__module__)
        used[f"{plugins.type} {name}"] = f"{module}.{function.__name__}"
        searched += [] if plugin else [name]
print(json.dumps([used, searched]))
"""
USER_FILTER_PLUGIN = """\
class FilterModule:
    def filters(self):
        return {"title": abs}
"""


def probe_plugins(extra_env: dict[str, str]) -> tuple[dict[str, str], list[str]]:
    """Return the function used for each Jinja built-in, and the names without a plugin."""
    output = subprocess.check_output([sys.executable, "-c", PROBE], env=os.environ | extra_env)
    functions, without_plugin = json.loads(output)
    return functions, without_plugin


def test_every_jinja_builtin_has_a_plugin_and_user_plugins_still_win(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """b2ct offers Jinja's built-ins as plugins, so that Ansible finds them without a search.

    With b2ct's plugin paths, each name must resolve to the same function as without them. That
    includes ``title``, which a user's plugin overrides here.
    """
    (tmp_path / "own.py").write_text(USER_FILTER_PLUGIN)
    monkeypatch.setenv("ANSIBLE_FILTER_PLUGINS", str(tmp_path))
    functions, without_plugin = probe_plugins({})
    assert functions["filter title"] == "builtins.abs"
    assert "length" in without_plugin
    assert probe_plugins(playbook._jinja_plugin_paths()) == (functions, [])

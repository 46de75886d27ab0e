"""Each patch applies to the installed Ansible, and leaves one alone that it does not know."""

import ast
import pkgutil
from functools import partial

import pytest
from ansible import release
from packaging.version import Version

from b2ct.deploy import ansible_patches
from tests.support.deploy.fixtures import ROOT

LOADER = "ansible.parsing.dataloader:DataLoader"
TARGETS = {
    "poll_less_often": [
        ("ansible.plugins.strategy", "time"),
        ("ansible.plugins.strategy.free", "time"),
    ],
    "use_all_processors": [("ansible_mitogen.affinity", "policy")],
    "keep_warnings": [("ansible.executor.task_result", "_PRESERVE")],
    "mark_changed": [("ansible.executor.task_executor:TaskExecutor", "_execute")],
    "watch_reads": [
        ("ansible.plugins.loader:lookup_loader", "get_with_context"),
        (LOADER, "_get_file_contents"),
        (LOADER, "get_real_file"),
        (LOADER, "path_dwim_relative_stack"),
    ],
}
ARGUMENTS = {"mark_changed": [print], "watch_reads": [print, print]}


def values(name):
    return [getattr(pkgutil.resolve_name(owner), part, None) for owner, part in TARGETS[name]]


@pytest.fixture
def patch(name, monkeypatch):
    """Return the patch, which is undone after the test."""
    for (owner, part), value in zip(TARGETS[name], values(name), strict=True):
        if value is not None:
            monkeypatch.setattr(pkgutil.resolve_name(owner), part, value)
    return partial(getattr(ansible_patches, name), *ARGUMENTS.get(name, ()))


@pytest.mark.parametrize("name", TARGETS)
def test_a_patch_applies_to_the_installed_release(name, patch):
    is_needed = name != "keep_warnings" or Version(release.__version__) < Version("2.19")
    before = values(name)
    assert patch() == is_needed
    assert (values(name) != before) == is_needed


@pytest.mark.parametrize("name", TARGETS)
def test_a_patch_changes_nothing_if_a_private_name_is_gone(name, patch, monkeypatch):
    owner, part = TARGETS[name][-1]
    monkeypatch.delattr(pkgutil.resolve_name(owner), part, raising=False)
    before = values(name)
    assert not patch()
    assert values(name) == before


@pytest.mark.parametrize("name", ["mark_changed", "watch_reads"])
def test_results_do_not_depend_on_a_patch_of_an_untested_release(name, patch, monkeypatch):
    monkeypatch.setattr(release, "__version__", "3.0.0rc1")
    before = values(name)
    assert not patch()
    assert values(name) == before


def patches_in(source):
    """Return the lines that assign to an imported object, or use setattr or vars."""
    nodes = list(ast.walk(ast.parse(source)))
    imported = {node.asname or node.name for node in nodes if isinstance(node, ast.alias)}
    lines = []
    for node in nodes:
        if isinstance(node, ast.Call) and ast.unparse(node.func) in {"setattr", "vars"}:
            lines.append(node.lineno)
        is_assigned = isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if is_assigned and ast.unparse(node).partition(".")[0] in imported:
            lines.append(node.lineno)
    return lines


def test_only_one_module_patches_ansible():
    assert patches_in("from ansible.x import Executor\nExecutor._execute = print") == [2]
    patching = []
    for file in [*ROOT.glob("b2ct/**/*.py"), *ROOT.glob("plugins/[!m]*/*.py")]:
        source = file.read_text()
        uses_ansible = "from ansible" in source or 'import_module("ansible' in source
        if uses_ansible and patches_in(source):
            patching.append(file.name)
    assert patching == ["ansible_patches.py"]


def test_modules_hide_secrets_in_a_way_that_each_release_obeys():
    files = ROOT.glob("plugins/**/*.py")
    assert [file.name for file in files if "no_log_values" in file.read_text()] == ["no_log.py"]

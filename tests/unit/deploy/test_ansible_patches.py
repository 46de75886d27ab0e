"""Each patch applies to the installed Ansible, and leaves an unknown release unchanged."""

import ast
import pkgutil
from functools import partial

import pytest
from ansible import release
from packaging.version import Version

from b2ct.deploy import ansible_patches
from tests.support.deploy.fixtures import ROOT

LOADER = "ansible.parsing.dataloader:DataLoader"
PATCH_TARGETS = {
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
PATCH_ARGUMENTS = {"mark_changed": [print], "watch_reads": [print, print]}


def target_values(name):
    """Return the current values of the attributes that the patch ``name`` replaces."""
    return [
        getattr(pkgutil.resolve_name(owner), attribute, None)
        for owner, attribute in PATCH_TARGETS[name]
    ]


@pytest.fixture
def apply_patch(name, monkeypatch):
    """Return a function that applies the patch ``name``; undo the patch after the test."""
    for (owner, attribute), value in zip(PATCH_TARGETS[name], target_values(name), strict=True):
        if value is not None:
            monkeypatch.setattr(pkgutil.resolve_name(owner), attribute, value)
    return partial(getattr(ansible_patches, name), *PATCH_ARGUMENTS.get(name, ()))


@pytest.mark.parametrize("name", PATCH_TARGETS)
def test_a_patch_applies_to_the_installed_release(name, apply_patch):
    """``keep_warnings`` is the exception: ansible-core 2.19 and later do not need it."""
    is_needed = name != "keep_warnings" or Version(release.__version__) < Version("2.19")
    before = target_values(name)
    assert apply_patch() == is_needed
    assert (target_values(name) != before) == is_needed


@pytest.mark.parametrize("name", PATCH_TARGETS)
def test_a_patch_changes_nothing_if_a_private_name_is_gone(name, apply_patch, monkeypatch):
    """Simulate an Ansible release that has dropped an attribute that the patch replaces."""
    owner, attribute = PATCH_TARGETS[name][-1]
    monkeypatch.delattr(pkgutil.resolve_name(owner), attribute, raising=False)
    before = target_values(name)
    assert not apply_patch()
    assert target_values(name) == before


@pytest.mark.parametrize("name", ["mark_changed", "watch_reads"])
def test_result_changing_patches_skip_untested_ansible_release(name, apply_patch, monkeypatch):
    monkeypatch.setattr(release, "__version__", "3.0.0rc1")
    before = target_values(name)
    assert not apply_patch()
    assert target_values(name) == before


def monkeypatch_lines(source):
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
    """The first assertion proves that the search finds a monkeypatch."""
    assert monkeypatch_lines("from ansible.x import Executor\nExecutor._execute = print") == [2]
    patching_files = []
    for file in [*ROOT.glob("b2ct/**/*.py"), *ROOT.glob("plugins/[!m]*/*.py")]:
        # The inventory plugin turns on a public setting, so that an invalid site fails a run.
        source = file.read_text().replace("constants.INVENTORY_ANY_UNPARSED_IS_FAILED = True", "0")
        uses_ansible = "from ansible" in source or 'import_module("ansible' in source
        if uses_ansible and monkeypatch_lines(source):
            patching_files.append(file.name)
    assert patching_files == ["ansible_patches.py"]


def test_only_no_log_helper_uses_no_log_values():
    """Modules must hide secrets through no_log.py, which works with every Ansible release."""
    files = ROOT.glob("plugins/**/*.py")
    assert [file.name for file in files if "no_log_values" in file.read_text()] == ["no_log.py"]

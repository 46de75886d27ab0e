"""The roles keep the conventions: declared variables, literal defaults, no shortcuts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from typing import Any

import pytest
import yaml

from b2ct.compat.old_names import Kind, old_names
from b2ct.inventory import Secret, inventory
from b2ct.load import load_site
from tests.support.project.role_tasks import ROOT, tasks_of_role

ROLES = sorted(path.name for path in (ROOT / "roles").iterdir() if path.is_dir())
#: What a task may say besides its module.
_KEYWORDS = frozenset(
    """
    any_errors_fatal args async become become_user block always rescue changed_when check_mode delay
    delegate_facts delegate_to diff environment failed_when ignore_errors ignore_unreachable listen
    loop loop_control module_defaults name no_log notify poll register retries run_once tags
    throttle timeout until vars when
    """.split()  # noqa: SIM905 - a list of forty lines is not read
)


@cache
def options(role: str) -> dict[str, dict[str, Any]]:
    """Give the options of a role's main entry point."""
    text = (ROOT / "roles" / role / "meta" / "argument_specs.yml").read_text()
    return dict(yaml.safe_load(text)["argument_specs"]["main"].get("options") or {})


@cache
def defaults(role: str) -> dict[str, Any]:
    file = ROOT / "roles" / role / "defaults" / "main.yml"
    return dict(yaml.safe_load(file.read_text()) or {}) if file.exists() else {}


def all_options(of: dict[str, dict[str, Any]], path: str = "") -> Iterator[tuple[str, dict]]:
    for name, said in of.items():
        yield path + name, said
        yield from all_options(said.get("options") or {}, f"{path}{name}.")


def modules_of(task: dict[str, Any]) -> set[str]:
    return {key for key in task if key not in _KEYWORDS and not key.startswith("with_")}


def test_there_are_roles() -> None:
    assert "base" in ROLES


@pytest.mark.parametrize("role", ROLES)
def test_defaults_are_declared_variables(role: str) -> None:
    assert set(defaults(role)) - set(options(role)) == set()
    copies = [name for name, option in options(role).items() if "default" in option]
    assert copies == [], "defaults/main.yml has the value; tools/collection_files.py documents it"


@pytest.mark.parametrize("role", ROLES)
def test_options_have_type_and_description(role: str) -> None:
    poor = [
        name
        for name, said in all_options(options(role))
        if "type" not in said or not said.get("description")
    ]
    assert poor == []
    assert [name for name in options(role) if not name.startswith(f"{role}_")] == []
    neither = [
        name
        for name, said in options(role).items()
        if name not in defaults(role) and not said.get("required")
        if name not in {row.old for row in old_names(Kind.VARIABLE)}
    ]
    assert neither == [], "neither a default nor required: what does the role do without?"


@pytest.mark.parametrize("role", ROLES)
def test_defaults_are_literals(role: str) -> None:
    templates = [name for name, value in defaults(role).items() if "{{" in str(value)]
    assert templates == []


@pytest.mark.parametrize("site", ["example", "example-institute"])
def test_what_the_inventory_gives_is_declared(site: str) -> None:
    described = inventory(load_site(ROOT / "inventories" / site))
    parts = (described.site_variables, *described.host_variables.values())
    given = {
        name: value
        for part in parts
        for name, value in part.items()
        if not name.startswith(("b2ct_", "ansible_"))
    }
    declared = {name: role for role in ROLES for name in options(role)}
    assert set(given) - set(declared) == set()
    needed = {
        name
        for role in {declared[name] for name in given}
        for name, said in options(role).items()
        if said.get("required")
    }
    assert needed - set(given) == set(), "required, and the example site does not give it"
    # A secret is a reference; no default of a role holds one.
    secrets = [name for name, value in given.items() if isinstance(value, Secret)]
    assert [name for name in secrets if defaults(declared[name]).get(name)] == []


@pytest.mark.parametrize("role", ROLES)
def test_templates_say_that_they_are_managed(role: str) -> None:
    bare = []
    folder = ROOT / "roles" / role / "templates"
    for file in sorted(folder.rglob("*.j2")):
        if file.parent == folder or file.name.endswith(".json.j2"):
            # It makes data for a module or a program: a file's template stands at its path.
            continue
        # Statements leave no text; an interpreter or XML declaration must be the first line.
        text = re.sub(
            r"\A(?:\s|\{%.*?%\}|\{#.*?#\})*(?:(?:#!|<\?xml)[^\n]*\n)?",
            "",
            file.read_text(),
            flags=re.S,
        )
        if not re.match(r"\{\{ ansible_managed \| comment", text):
            bare.append(str(file.relative_to(ROOT)))
    assert bare == []


@pytest.mark.parametrize("role", ROLES)
def test_tasks_are_spelt_out(role: str) -> None:
    wrong = []
    for place, task in tasks_of_role(role):
        modules = modules_of(task)
        if "block" not in task and len(modules) != 1:
            wrong.append(f"{place}: {sorted(modules)}")
        for module in modules:
            if not module.startswith(("ansible.builtin.", "b2ct.cloud.")):
                wrong.append(f"{place}: {module} is not of ansible.builtin or b2ct.cloud")
        if "ignore_errors" in task:
            wrong.append(f"{place}: ignore_errors")
        if task.get("no_log") is True:
            wrong.append(f"{place}: no_log hides a failure; write a variable")
        name = str(task.get("name", ""))
        if not name or not (name[0].isupper() or not name[0].isalpha()):
            wrong.append(f"{place}: a name begins with a capital letter")
    assert wrong == []


@pytest.mark.parametrize("role", ROLES)
def test_the_main_file_only_includes(role: str) -> None:
    """But for a role of one concern, which is all in it."""
    main = yaml.safe_load((ROOT / "roles" / role / "tasks" / "main.yml").read_text())
    modules = {module for task in main for module in modules_of(task)}
    including = {"include_tasks", "import_tasks", "include_vars", "include_role", "import_role"}
    only = {module.rpartition(".")[2] for module in modules} <= including | {"meta"}
    assert only or len(main) <= 8


def test_dnf_s_config_manager_is_installed_before_it_is_called() -> None:
    """It is a plugin that a minimal installation of EL lacks, so only one place may call it."""
    steps = [step for role in ROLES for step in tasks_of_role(role) if "block" not in step[1]]
    unprepared = [
        place
        for (_, before), (place, task) in pairwise(steps)
        if "config-manager" in str(task)
        and (
            "when" in before
            or before.get("b2ct.cloud.package", {}).get("name") != "dnf-plugins-core"
        )
    ]
    assert unprepared == []
    found = [
        str(file.relative_to(ROOT))
        for folder in ("b2ct", "kickstart_templates", "playbooks", "plugins", "roles")
        for file in (ROOT / folder).rglob("*")
        if file.suffix != ".pyc" and file.is_file() and b"config-manager" in file.read_bytes()
    ]
    assert found == ["roles/dnf_repositories/tasks/main.yml"]


def test_roles_know_nothing_of_the_inventory_s_own_facts() -> None:
    found = [
        f"{file.relative_to(ROOT)}: {name}"
        for file in sorted((ROOT / "roles").rglob("*"))
        if file.is_file() and file.suffix in {".yml", ".j2"} and file.name != "b2ct.yml"
        for name in re.findall(
            r"\b(b2ct_(?:site|domain|networks|links|fqdn|roles|kind|nics|admins|release)\w*)\b(?!\s*\|\s*default)",
            file.read_text(),
        )
    ]
    assert found == []

"""The roles keep the conventions: declared variables, literal defaults, no shortcuts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from typing import Any

import pytest
import yaml

from b2ct.inventory import Secret, inventory
from b2ct.load import load_site
from tests.support.project.role_tasks import ROOT, tasks_of_role

ROLES = sorted(path.name for path in (ROOT / "roles").iterdir() if path.is_dir())
#: The keys that a task may have besides its module.
_TASK_KEYWORDS = frozenset(
    """
    any_errors_fatal args async become become_user block always rescue changed_when check_mode delay
    delegate_facts delegate_to diff environment failed_when ignore_errors ignore_unreachable listen
    loop loop_control module_defaults name no_log notify poll register retries run_once tags
    throttle timeout until vars when
    """.split()  # noqa: SIM905 - a list of forty lines is not read
)


@cache
def role_options(role: str) -> dict[str, dict[str, Any]]:
    """Return the options of a role's main entry point."""
    text = (ROOT / "roles" / role / "meta" / "argument_specs.yml").read_text()
    return dict(yaml.safe_load(text)["argument_specs"]["main"].get("options") or {})


@cache
def role_defaults(role: str) -> dict[str, Any]:
    file = ROOT / "roles" / role / "defaults" / "main.yml"
    return dict(yaml.safe_load(file.read_text()) or {}) if file.exists() else {}


def walk_options(specs: dict[str, dict[str, Any]], path: str = "") -> Iterator[tuple[str, dict]]:
    """Yield (dotted name, spec) for each option, including nested options."""
    for name, spec in specs.items():
        yield path + name, spec
        yield from walk_options(spec.get("options") or {}, f"{path}{name}.")


def modules_of(task: dict[str, Any]) -> set[str]:
    return {key for key in task if key not in _TASK_KEYWORDS and not key.startswith("with_")}


def test_role_list_is_not_empty() -> None:
    assert "base" in ROLES


@pytest.mark.parametrize("role", ROLES)
def test_defaults_are_declared_variables(role: str) -> None:
    """Each default belongs to an option in argument_specs.yml, which does not repeat its value."""
    assert set(role_defaults(role)) - set(role_options(role)) == set()
    duplicated_defaults = [
        name for name, option in role_options(role).items() if "default" in option
    ]
    assert duplicated_defaults == [], (
        "defaults/main.yml has the value; tools/collection_files.py documents it"
    )


@pytest.mark.parametrize("role", ROLES)
def test_options_have_type_description_prefix_and_default(role: str) -> None:
    undocumented = [
        name
        for name, spec in walk_options(role_options(role))
        if "type" not in spec or not spec.get("description")
    ]
    assert undocumented == []
    assert [name for name in role_options(role) if not name.startswith(f"{role}_")] == []
    without_default = [
        name
        for name, spec in role_options(role).items()
        if name not in role_defaults(role) and not spec.get("required")
    ]
    assert without_default == [], "neither a default nor required: what does the role do without?"


@pytest.mark.parametrize("role", ROLES)
def test_defaults_are_literals(role: str) -> None:
    templates = [name for name, value in role_defaults(role).items() if "{{" in str(value)]
    assert templates == []


@pytest.mark.parametrize("site", ["example", "example-institute"])
def test_inventory_sets_only_declared_and_all_required_variables(site: str) -> None:
    generated = inventory(load_site(ROOT / "inventories" / site))
    variable_sets = (generated.site_variables, *generated.host_variables.values())
    inventory_vars = {
        name: value
        for variables in variable_sets
        for name, value in variables.items()
        if not name.startswith(("b2ct_", "ansible_"))
    }
    role_by_variable = {name: role for role in ROLES for name in role_options(role)}
    assert set(inventory_vars) - set(role_by_variable) == set()
    required = {
        name
        for role in {role_by_variable[name] for name in inventory_vars}
        for name, spec in role_options(role).items()
        if spec.get("required")
    }
    assert required - set(inventory_vars) == set(), (
        "required, and the example site does not give it"
    )
    # A secret is only a reference; no role may have a default value for a secret.
    secrets = [name for name, value in inventory_vars.items() if isinstance(value, Secret)]
    assert [name for name in secrets if role_defaults(role_by_variable[name]).get(name)] == []


@pytest.mark.parametrize("role", ROLES)
def test_file_templates_start_with_ansible_managed_comment(role: str) -> None:
    without_header = []
    folder = ROOT / "roles" / role / "templates"
    for file in sorted(folder.rglob("*.j2")):
        if file.parent == folder or file.name.endswith(".json.j2"):
            # This template only renders data for a module or program. A file's template is stored
            # under the file's path.
            continue
        # Skip Jinja statements, which render nothing, and a shebang or XML declaration, which must
        # come first.
        text = re.sub(
            r"\A(?:\s|\{%.*?%\}|\{#.*?#\})*(?:(?:#!|<\?xml)[^\n]*\n)?",
            "",
            file.read_text(),
            flags=re.S,
        )
        if not re.match(r"\{\{ ansible_managed \| comment", text):
            without_header.append(str(file.relative_to(ROOT)))
    assert without_header == []


@pytest.mark.parametrize("role", ROLES)
def test_tasks_are_named_use_fqcn_and_hide_no_errors(role: str) -> None:
    problems = []
    for location, task in tasks_of_role(role):
        modules = modules_of(task)
        if "block" not in task and len(modules) != 1:
            problems.append(f"{location}: {sorted(modules)}")
        for module in modules:
            if not module.startswith(("ansible.builtin.", "b2ct.cloud.")):
                problems.append(f"{location}: {module} is not of ansible.builtin or b2ct.cloud")
        if "ignore_errors" in task:
            problems.append(f"{location}: ignore_errors")
        if task.get("no_log") is True:
            problems.append(f"{location}: no_log hides a failure; write a variable")
        name = str(task.get("name", ""))
        if not name or not (name[0].isupper() or not name[0].isalpha()):
            problems.append(f"{location}: a name begins with a capital letter")
    assert problems == []


@pytest.mark.parametrize("role", ROLES)
def test_main_yml_has_only_includes_or_at_most_eight_tasks(role: str) -> None:
    """A small role with a single concern may keep all its tasks in main.yml."""
    main_tasks = yaml.safe_load((ROOT / "roles" / role / "tasks" / "main.yml").read_text())
    modules = {module for task in main_tasks for module in modules_of(task)}
    include_modules = {
        "include_tasks",
        "import_tasks",
        "include_vars",
        "include_role",
        "import_role",
    }
    only_includes = {module.rpartition(".")[2] for module in modules} <= include_modules | {"meta"}
    assert only_includes or len(main_tasks) <= 8


def test_dnf_config_manager_is_installed_right_before_its_only_use() -> None:
    """A minimal EL installation lacks this dnf plugin, so only one task file may call it."""
    steps = [step for role in ROLES for step in tasks_of_role(role) if "block" not in step[1]]
    unprepared = [
        location
        for (_, previous_task), (location, task) in pairwise(steps)
        if "config-manager" in str(task)
        and (
            "when" in previous_task
            or previous_task.get("b2ct.cloud.package", {}).get("name") != "dnf-plugins-core"
        )
    ]
    assert unprepared == []
    callers = [
        str(file.relative_to(ROOT))
        for folder in ("b2ct", "kickstart_templates", "playbooks", "plugins", "roles")
        for file in (ROOT / folder).rglob("*")
        if file.suffix != ".pyc" and file.is_file() and b"config-manager" in file.read_bytes()
    ]
    assert callers == ["roles/dnf_repositories/tasks/main.yml"]


def test_roles_use_no_b2ct_inventory_variable_without_a_default() -> None:
    """Only site.yml provides these variables, and the roles must work with a plain inventory."""
    offenders = [
        f"{file.relative_to(ROOT)}: {name}"
        for file in sorted((ROOT / "roles").rglob("*"))
        if file.is_file() and file.suffix in {".yml", ".j2"} and file.name != "b2ct.yml"
        for name in re.findall(
            r"\b(b2ct_(?:site|domain|networks|links|fqdn|roles|kind|nics|admins|release)\w*)\b(?!\s*\|\s*default)",
            file.read_text(),
        )
    ]
    assert offenders == []

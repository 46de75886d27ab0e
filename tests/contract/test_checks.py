"""Every check of `b2ct verify` declares its groups and roles, and has a title for the report."""

from __future__ import annotations

import ast
from pathlib import Path

from b2ct.declarations.stages import STAGES, stage_roles
from b2ct.inventory.groups import groups
from b2ct.load import load_site
from b2ct.verify.areas import BUILTIN_CHECKS, areas

ROOT = Path(__file__).resolve().parents[2]


def test_every_check_has_a_short_docstring_as_its_report_title() -> None:
    problems = []
    for file in sorted(BUILTIN_CHECKS.glob("test_*.py")):
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, ast.ClassDef):
                problems.append(f"{file.name}: {node.name}: checks are functions")
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
                title = (ast.get_docstring(node) or "").partition("\n\n")[0]
                if not 8 <= len(" ".join(title.split())) <= 100:
                    problems.append(f"{file.name}: {node.name}: {title!r} is no line for an admin")
    assert problems == []


def test_every_check_area_names_only_existing_inventory_groups() -> None:
    """An area is a module of `b2ct verify` checks; it names the groups that it runs on."""
    group_names = {group.name for group in groups(load_site(ROOT / "inventories" / "example"))} | {
        "all"
    }
    unknown_by_area = {
        area.name: set(area.groups) - group_names for area in areas((BUILTIN_CHECKS,))
    }
    assert {name: unknown for name, unknown in unknown_by_area.items() if unknown} == {}


def test_every_deployed_role_is_covered_by_a_check_area() -> None:
    """A failing check makes its roles run again, so each role needs checks.

    An area is a module of `b2ct verify` checks, which names the roles that it covers.
    """
    deployed_roles = {role.name for stage in STAGES for role in stage_roles(stage)}
    roles_by_area = {area.name: set(area.roles) for area in areas((BUILTIN_CHECKS,))}
    # The system area has no real role: no role can free a full disk.
    assert roles_by_area.pop("system") == {"system"}
    assert set().union(*roles_by_area.values()) - deployed_roles == set()
    # The precheck role is itself a check.
    assert deployed_roles - set().union(*roles_by_area.values()) == {"precheck"}

"""Every check of `b2ct verify` says for whom it is, and in words what it looks at."""

from __future__ import annotations

import ast
from pathlib import Path

from b2ct.collection.stages import STAGES, stage_roles
from b2ct.inventory.groups import groups
from b2ct.load import load_site
from b2ct.verify.areas import BUILTIN_CHECKS, areas

ROOT = Path(__file__).resolve().parents[2]


def test_every_check_has_a_line_for_the_report() -> None:
    bad = []
    for file in sorted(BUILTIN_CHECKS.glob("test_*.py")):
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, ast.ClassDef):
                bad.append(f"{file.name}: {node.name}: checks are functions")
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
                line = (ast.get_docstring(node) or "").partition("\n\n")[0]
                if not 8 <= len(" ".join(line.split())) <= 100:
                    bad.append(f"{file.name}: {node.name}: {line!r} is no line for an admin")
    assert bad == []


def test_every_file_of_checks_names_groups_that_sites_have() -> None:
    known = {group.name for group in groups(load_site(ROOT / "inventories" / "example"))} | {"all"}
    found = {area.name: set(area.groups) - known for area in areas((BUILTIN_CHECKS,))}
    assert {name: unknown for name, unknown in found.items() if unknown} == {}


def test_every_role_has_checks_that_let_it_run_again() -> None:
    played = {role.name for stage in STAGES for role in stage_roles(stage)}
    found = {area.name: set(area.roles) for area in areas((BUILTIN_CHECKS,))}
    # No role can free a full disk.
    assert found.pop("system") == {"system"}
    assert set().union(*found.values()) - played == set()
    # The precheck checks by itself.
    assert played - set().union(*found.values()) == {"precheck"}

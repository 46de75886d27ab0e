"""One file talks to oned, and the programs that import it get a copy on their nodes."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.filter.with_oned_client import with_oned_client

ROOT = Path(__file__).resolve().parents[2]
CLIENT = "plugins/module_utils/opennebula/client.py"
PRODUCT = {
    str(file.relative_to(ROOT)): file.read_text(errors="replace")
    for folder in ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")
    for file in sorted((ROOT / folder).rglob("*"))
    if file.is_file() and file.suffix != ".pyc"
}
PROGRAMS = [
    name
    for name, text in PRODUCT.items()
    if "opennebula.client import" in text and (name.startswith("roles/") or "on_frontend" in name)
]


def test_no_other_file_uses_xmlrpc() -> None:
    """Also in the text of a program that b2ct sends to a node."""
    use = re.compile(r"\b(import|from)\b[\w ,.]*\bxmlrpc\b|\bxmlrpc\.client|\bpyone\b")
    assert [name for name, text in PRODUCT.items() if use.search(text)] == [CLIENT]


def test_the_active_node_is_found_in_one_way() -> None:
    """Once for b2ct and once for Ansible; the scripts that Heartbeat runs can use neither."""
    query = re.compile(r"\baddr(ess)?\W+show\W+to\b")
    asking = [name for name, text in PRODUCT.items() if query.search(text)]
    assert [name for name in asking if not name.startswith("roles/pair_heartbeat/")] == [
        "b2ct/model/pair.py",
        "plugins/modules/pair_active.py",
    ]


def defined(text: str) -> set[str]:
    """Return the names that a file defines at its top."""
    names = set()
    for node in ast.parse(text).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            names.add(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            parts = (part for part in ast.walk(node) if isinstance(part, ast.Name))
            names |= {part.id for part in parts if isinstance(part.ctx, ast.Store)}
    return names


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_needs_no_other_file(name: str) -> None:
    assert defined(PRODUCT[name]) & defined(PRODUCT[CLIENT]) == set()
    loading = "import sys; exec(sys.stdin.read(), {'__name__': 'program'})"
    argv = [sys.executable, "-I", "-S", "-c", loading]  # without any installed package
    subprocess.run(argv, input=with_oned_client(PRODUCT[name]), text=True, check=True)


def test_roles_install_their_programs_with_the_client() -> None:
    programs = [Path(name) for name in PROGRAMS if name.startswith("roles/")]
    assert len(programs) >= 4
    for program in programs:
        folder = str(program.parents[1] / "tasks")
        tasks = "".join(text for name, text in PRODUCT.items() if name.startswith(folder))
        assert re.search(rf"'{program.name}'\).*\| b2ct.cloud.with_oned_client", tasks), program

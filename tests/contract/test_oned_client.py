"""Only one module calls oned, and the package of node programs has no dependencies."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.shared.node import packing

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
CLIENT_FILE = "plugins/module_utils/node/client.py"
#: The guard's filter parses the XML-RPC calls of other clients.
GUARD_FILE = "plugins/module_utils/node/programs/guard/calls.py"
PRODUCT_SOURCES = {
    str(file.relative_to(ROOT)): file.read_text(errors="replace")
    for folder in ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")
    for file in sorted((ROOT / folder).rglob("*"))
    if file.is_file() and file.suffix != ".pyc"
}


def test_only_oned_client_and_guard_use_xmlrpc() -> None:
    """All calls to oned go through one client; the guard only parses the calls of others.

    The search includes the text of programs that b2ct sends to nodes.
    """
    xmlrpc_use = re.compile(r"\b(import|from)\b[\w ,.]*\bxmlrpc\b|\bxmlrpc\.client|\bpyone\b")
    assert [name for name, text in PRODUCT_SOURCES.items() if xmlrpc_use.search(text)] == [
        CLIENT_FILE,
        GUARD_FILE,
    ]


def test_active_node_lookup_is_not_duplicated() -> None:
    """The HA pair's active node is the one where ``ip address show to VIP`` finds the VIP.

    There is one lookup for b2ct and one for Ansible. Heartbeat's scripts can use neither.
    """
    vip_query = re.compile(r"\baddr(ess)?\W+show\W+to\b")
    matching_files = [name for name, text in PRODUCT_SOURCES.items() if vip_query.search(text)]
    assert [name for name in matching_files if not name.startswith("roles/pair_heartbeat/")] == [
        "b2ct/derived/pair.py",
        "plugins/modules/pair_active.py",
    ]


def test_node_package_needs_only_the_standard_library(tmp_path: Path) -> None:
    """Import each module from the archive, and each program in the form that b2ct sends."""
    archive = tmp_path / "package.zip"
    archive.write_bytes(packing.archive(packing.sources()))
    modules = [
        re.sub(r"(/__init__)?\.py$", "", path).replace("/", ".") for path in packing.sources()
    ]
    assert "b2ct_node.programs.finished_workers" in modules
    python = [sys.executable, "-I", "-S", "-"]  # without any installed package
    program = f"import sys; sys.path.insert(0, {str(archive)!r}); import {', '.join(modules)}"
    subprocess.run(python, input=program, text=True, check=True)
    for name in (module.partition(".")[2] for module in modules if module.count(".") == 2):
        program = f"{packing.inline(name)}\nfrom b2ct_node.{name} import main"
        subprocess.run(python, input=program, text=True, check=True)

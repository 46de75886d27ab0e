"""The packing of node programs finds the same imports as Python's parser."""

import ast
import subprocess
import sys
from importlib.util import resolve_name
from pathlib import Path

from b2ct.shared.node import packing

ROOT = Path(__file__).resolve().parents[3]


def parsed_imports(source, package):
    names = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and node.level:
            for name in [node.module] if node.module else [alias.name for alias in node.names]:
                names.add(resolve_name("." * node.level + name, package))
    return names


def test_relative_imports_of_every_shared_file_are_found():
    files = list(ROOT.glob("plugins/module_utils/**/*.py"))
    assert files
    for file in files:
        source = file.read_text()
        found = packing._relative_imports(source, "a.b.c.d")
        assert set(found) == parsed_imports(source, "a.b.c.d"), file


def test_each_form_of_a_relative_import_is_found():
    source = """
from . import one, two as second  # a comment (with brackets)
from .. import (
    three,  # another (with brackets)
    four,
)
from .five.six import name
from os import path

def late():
    from ...seven import name
"""
    expected = ("a.b.c.one", "a.b.c.two", "a.b.three", "a.b.four", "a.b.c.five.six", "a.seven")
    assert packing._relative_imports(source, "a.b.c") == expected


def test_the_guards_probes_do_not_load_its_server(tmp_path):
    """Each deployment starts them several times, and Python compiles whatever they import."""
    archive = tmp_path / "node.zip"
    archive.write_bytes(packing.archive(packing.sources()))
    program = tmp_path / "guard"
    program.write_text(packing.entry_point("guard", sys.executable, str(archive)))
    argv = [sys.executable, "-X", "importtime", program, "knock", f"unix:{tmp_path}/missing"]
    imports = subprocess.run(argv, capture_output=True, text=True, check=True).stderr
    assert "guard.port_probe" in imports
    assert "guard.relay" not in imports

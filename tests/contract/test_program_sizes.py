"""The node programs that travel on a command line fit into it, docstrings included."""

import re
import shlex
from pathlib import Path

from b2ct.remote.connection import Connection, NodeBackend
from b2ct.shared.node import packing

PACKAGE = Path(__file__).resolve().parents[2] / "b2ct"
#: Linux's limit for one argument of a program.
MAX_ARG_STRLEN = 128 * 1024


def test_each_inline_program_fits_into_one_argument_after_quoting_for_sudo_and_ssh():
    source = "".join(file.read_text() for file in PACKAGE.glob("**/*.py"))
    named = set(re.findall(r'\b(?:script|program_command)\(\s*"(\w+)"', source))
    programs = named & {path.stem for path in (PACKAGE / "shared/node/programs").iterdir()}
    assert {"reconcile", "volumes"} <= programs
    backend = NodeBackend(Connection("node1", become_password="secret"), None, 0)
    for program in programs:
        command = shlex.join(["python3", "-Ic", packing.script(program)])
        argv, _stdin = backend.call_reader(command)
        assert len(argv[-1].encode()) < MAX_ARG_STRLEN, program

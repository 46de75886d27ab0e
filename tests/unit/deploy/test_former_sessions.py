"""Locking an account ends its login sessions."""

from __future__ import annotations

import contextlib
import signal
import subprocess

from tests.support.deploy.fixtures import Run
from tests.support.deploy.folder_node import Node
from tests.support.deploy.leftovers import node, prune  # noqa: F401 - a fixture


def test_locking_accounts_kills_their_sessions_except_that_of_the_run(
    b2ct: Run,
    node: Node,  # noqa: F811 - the fixture
) -> None:
    """Only ada is still in site.yml. Each ``cat`` process plays one user's login shell."""
    node.admin("bob")
    node.admin("cy")
    node.batch_user("phys")
    # The run belongs to cy (UID 1003), who logged in and then became ada with su.
    node.write("/proc/self/loginuid", "1003")
    shells = {}
    with contextlib.ExitStack() as stack:
        for uid, name in enumerate(("ada", "bob", "cy", "phys"), 1001):
            shells[name] = stack.enter_context(subprocess.Popen(["cat"], stdin=subprocess.PIPE))
            node.write(f"/proc/{shells[name].pid}/status", f"Name:\tbash\nUid:\t{uid}\t0\t0\t0\n")
        prune(b2ct, "--consent")
    killed = [name for name, shell in shells.items() if shell.returncode == -signal.SIGKILL]
    assert killed == ["bob", "phys"]

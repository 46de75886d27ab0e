"""The guard in front of the fake oned, started as it is on a node."""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
import sys
import time
import urllib.request
import xmlrpc.client
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from b2ct.shared.node import serveradmin
from b2ct.shared.node.client import Client as NodeClient
from b2ct.shared.node.programs.guard.table import INSTALLED_FILE
from tests.support.doubles.oned import Oned, logins
from tests.support.node.allow_list import site_text
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import PASSWORD

ROOT = Path(__file__).parents[3]
AUTH_DRIVER = ROOT / "roles/opennebula_frontend/files/authenticate.sh"
#: Starts a program as systemd does, with its sockets as descriptors 3 and 4.
SOCKET_ACTIVATION = (
    "import os, sys; os.dup2(0, 3); os.dup2(1, 4); os.environ['LISTEN_FDS'] = '2';"
    " os.execv(sys.argv[1], sys.argv[1:])"
)


class GuardedFrontend:
    """A fake oned with two users, and a running guard that oned only uses after ``deploy``.

    The guard is b2ct's proxy in front of oned. It filters calls, and limits a serveradmin token to
    the rights of its user. ``guard`` is its URL for such tokens, and ``filter`` its URL for users'
    calls.
    """

    def __init__(self, oned: Oned, folder: Path, guard_socket: socket.socket) -> None:
        """Create the users, install the guard and its auth driver in ``folder``, and start it."""
        self.oned = oned
        self.folder = folder
        self.admin = Client(oned)
        self.guard = f"http://127.0.0.1:{guard_socket.getsockname()[1]}/RPC2"
        self.physics, self.second = (self.admin("one.group.allocate", name) for name in "ab")
        self.ada = self.admin("one.user.allocate", "ada", "ada-s-own", "core", [1, self.physics])
        self.admin("one.user.allocate", "bob", "bob-s-own", "core", [1])
        self.secret = folder / "secret"
        (folder / "allow-list.txt").write_text(site_text())
        replacements = {
            INSTALLED_FILE: str(folder / "allow-list.txt"),
            "/run/b2ct-guard/secret": str(self.secret),
            serveradmin.GUARD_ENDPOINT: self.guard,
        }
        replacements |= oned_replacements(oned.endpoint, folder / "one_auth") | {
            "GROUP_CACHE_S = 5.0": "GROUP_CACHE_S = 0"
        }
        self.program = install_program("guard", folder / "b2ct-guard", replacements)
        driver = folder / "auth/server_b2ct/authenticate"
        driver.parent.mkdir(parents=True)
        driver.write_text(
            AUTH_DRIVER.read_text().replace("/run/b2ct-guard/secret", str(self.secret))
        )
        driver.chmod(0o755)
        with (
            (folder / "log").open("w") as log,
            socket.create_server(("127.0.0.1", 0)) as filter_socket,
        ):
            self.filter = f"http://127.0.0.1:{filter_socket.getsockname()[1]}/RPC2"
            argv = [sys.executable, "-c", SOCKET_ACTIVATION, self.program, "serve"]
            self.process = subprocess.Popen(
                argv, stdin=guard_socket, stdout=filter_socket, stderr=log
            )

    def deploy(self) -> None:
        """Configure oned to authenticate serveradmin through the guard, as the role does."""
        config = self.oned.world.logins
        config.authn = ["server_b2ct"]
        config.session_s = 0
        config.drivers = self.folder / "auth"
        serveradmin.put_behind_guard(NodeClient(self.oned.endpoint, str(self.folder / "one_auth")))
        self.admin("one.zone.update", 0, f'ENDPOINT="{self.guard}"', 1)

    def token(self, claim: str, lifetime_s: int = 1800) -> str:
        """Return a valid serveradmin token for the user named in ``claim``."""
        password_hash = serveradmin.password_hash(self.folder / "sunstone_auth")
        return logins.serveradmin_token(
            password_hash, f"serveradmin:{claim}:{int(time.time()) + lifetime_s}"
        )

    def authenticated_user(self, session: str, endpoint: str = "") -> str | None:
        """Return the name of the user that a session string authenticates as, or None.

        The call goes through the guard unless ``endpoint`` is given. User ID -1 means the caller.
        """
        with xmlrpc.client.ServerProxy(endpoint or self.guard) as proxy:
            succeeded, answer, *_ = proxy.one.user.info(session, -1)
        return ElementTree.fromstring(answer).findtext("NAME") if succeeded else None

    def post(self, body: str) -> str:
        """Send a raw request body to the guard, and return the response."""
        with urllib.request.urlopen(self.guard, body.encode(), timeout=60) as answer:
            return answer.read().decode()

    def report(self) -> dict:
        """Return the parsed output of ``b2ct-guard check``."""
        return json.loads(subprocess.check_output([self.program, "check"]))


@contextlib.contextmanager
def running_frontend(folder: Path) -> Iterator[GuardedFrontend]:
    """Run a fake oned and a guard process during a block."""
    (folder / "one_auth").write_text(f"oneadmin:{PASSWORD}\n")
    with (
        Oned(folder / "one_auth", auth_folder=folder) as oned,
        socket.create_server(("127.0.0.1", 0)) as guard_socket,
    ):
        frontend = GuardedFrontend(oned, folder, guard_socket)
        try:
            yield frontend
        finally:
            frontend.process.kill()
            frontend.process.wait()


@pytest.fixture
def unguarded(tmp_path: Path) -> Iterator[GuardedFrontend]:
    """A front-end whose guard (the proxy in front of oned) runs, but is not yet used by oned."""
    with running_frontend(tmp_path) as frontend:
        yield frontend


@pytest.fixture
def front(unguarded: GuardedFrontend) -> GuardedFrontend:
    """A front-end whose oned is configured to use the guard, b2ct's proxy in front of it."""
    unguarded.deploy()
    return unguarded

"""The guard in front of the double of oned, started as on a node."""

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

from b2ct.node import serveradmin
from b2ct.node.client import Client as NodeClient
from tests.support.doubles.oned import Oned, logins
from tests.support.node.node_programs import at_oned, installed
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import PASSWORD

ROOT = Path(__file__).parents[3]
DRIVER = ROOT / "roles/opennebula_frontend/files/authenticate.sh"
#: systemd passes the sockets from descriptor 3 on.
AS_SYSTEMD = (
    "import os, sys; os.dup2(0, 3); os.dup2(1, 4); os.environ['LISTEN_FDS'] = '2';"
    " os.execv(sys.argv[1], sys.argv[1:])"
)


class Front:
    """A double of oned with two users, and a guard that oned does not know yet."""

    def __init__(self, oned: Oned, folder: Path, listening: socket.socket) -> None:
        self.oned = oned
        self.folder = folder
        self.admin = Client(oned)
        self.guard = f"http://127.0.0.1:{listening.getsockname()[1]}/RPC2"
        self.physics, self.second = (self.admin("one.group.allocate", name) for name in "ab")
        self.ada = self.admin("one.user.allocate", "ada", "ada-s-own", "core", [1, self.physics])
        self.admin("one.user.allocate", "bob", "bob-s-own", "core", [1])
        self.secret = folder / "secret"
        replace = {
            "/run/b2ct-guard/secret": str(self.secret),
            serveradmin.GUARD_ENDPOINT: self.guard,
        }
        replace |= at_oned(oned.endpoint, folder / "one_auth") | {"KNOWN_S = 5.0": "KNOWN_S = 0"}
        self.program = installed("guard", folder / "b2ct-guard", replace)
        driver = folder / "auth/server_b2ct/authenticate"
        driver.parent.mkdir(parents=True)
        driver.write_text(DRIVER.read_text().replace("/run/b2ct-guard/secret", str(self.secret)))
        driver.chmod(0o755)
        with (folder / "log").open("w") as log, socket.create_server(("127.0.0.1", 0)) as second:
            self.filter = f"http://127.0.0.1:{second.getsockname()[1]}/RPC2"
            argv = [sys.executable, "-c", AS_SYSTEMD, self.program, "serve"]
            self.process = subprocess.Popen(argv, stdin=listening, stdout=second, stderr=log)

    def deploy(self) -> None:
        """Do what the role does."""
        config = self.oned.world.logins
        config.authn = ["server_b2ct"]
        config.session_s = 0
        config.drivers = self.folder / "auth"
        serveradmin.put_behind_guard(NodeClient(self.oned.endpoint, str(self.folder / "one_auth")))
        self.admin("one.zone.update", 0, f'ENDPOINT="{self.guard}"', 1)

    def token(self, claim: str, lasts: int = 1800) -> str:
        hashed = serveradmin.password_hash(self.folder / "sunstone_auth")
        return logins.token(hashed, f"serveradmin:{claim}:{int(time.time()) + lasts}")

    def who(self, login: str, endpoint: str = "") -> str | None:
        """Return the account that oned takes a login for."""
        with xmlrpc.client.ServerProxy(endpoint or self.guard) as proxy:
            done, answer, *_ = proxy.one.user.info(login, -1)
        return ElementTree.fromstring(answer).findtext("NAME") if done else None

    def post(self, body: str) -> str:
        with urllib.request.urlopen(self.guard, body.encode(), timeout=60) as answer:
            return answer.read().decode()

    def report(self) -> dict:
        return json.loads(subprocess.check_output([self.program, "check"]))


@contextlib.contextmanager
def started(folder: Path) -> Iterator[Front]:
    (folder / "one_auth").write_text(f"oneadmin:{PASSWORD}\n")
    with (
        Oned(folder / "one_auth", auth_folder=folder) as oned,
        socket.create_server(("127.0.0.1", 0)) as listening,
    ):
        front = Front(oned, folder, listening)
        try:
            yield front
        finally:
            front.process.kill()
            front.process.wait()


@pytest.fixture
def unguarded(tmp_path: Path) -> Iterator[Front]:
    with started(tmp_path) as front:
        yield front


@pytest.fixture
def front(unguarded: Front) -> Front:
    unguarded.deploy()
    return unguarded

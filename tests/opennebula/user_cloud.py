"""A real oned with OneFlow, a marketplace and an ordinary user, as packaged or with b2ct."""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

import requests

from b2ct.inventory.restricted import with_restrictions
from b2ct.load import load_site
from b2ct.node import serveradmin
from b2ct.node.client import DEFAULT_ENDPOINT, Client, OneError
from b2ct.node.programs.guard.relay import SECRET_FILE, Relay
from b2ct.node.programs.guard.token_exchange import TokenExchange
from b2ct.node.programs.guard.tokens import Tokens
from tests.containers.places import ROOT
from tests.opennebula.alone import RealCloud
from tests.support.node.filter_calls import template_as_xml
from tests.support.sites.site_texts import BASE
from tests.support.waiting import until

PASSWORD = "a-long-password"
#: The IDs of datastores. ``FILES`` and ``ON_DISK`` have the real driver fs.
SYSTEM = 0
ON_DISK = 1
FILES = 2
IMAGES = 100
BACKUPS = 101
#: A site with Ceph has the longest lists of restricted attributes.
SITE = BASE + "opennebula: {datastores: {system: {tm_mad: ceph}}}\n"
CEPH = {"POOL_NAME": "one", "CEPH_HOST": "mon1 mon2", "CEPH_USER": "libvirt", "CEPH_SECRET": "0-1"}
#: What b2ct gives a network, and a NIC inherits.
NETWORK_OF_B2CT = {
    "CONF": "keep_empty_bridge=true", "FILTER_IP_SPOOFING": "YES", "FILTER_MAC_SPOOFING": "YES",
}  # fmt: skip
_QUICK = {"DB": {"BACKEND": "sqlite", "TIMEOUT": 2500}, "SCHED_MAX_WND_TIME": 1}
_BEHIND_GUARD = {"AUTH_MAD": {"AUTHN": serveradmin.DRIVER}, "SESSION_EXPIRATION_TIME": 0}
_ONEFLOW = "http://127.0.0.1:2474"
_MARKET = "http://127.0.0.1:8080"


class UserCloud(RealCloud):
    """The cloud, and ada's three ways into it: the browser, the CLI and OneFlow."""

    def __init__(self, folder: Path, *, hardened: bool) -> None:
        settings: Mapping[str, object] = _QUICK
        if hardened:
            (folder / "site.yml").write_text(SITE)
            settings = with_restrictions(load_site(folder), _QUICK | _BEHIND_GUARD)
        super().__init__(folder, {"oned.conf": settings})
        self.hardened = hardened
        self.for_services = serveradmin.GUARD_ENDPOINT if hardened else DEFAULT_ENDPOINT
        self.for_users = serveradmin.FILTER_ENDPOINT if hardened else DEFAULT_ENDPOINT
        self.service_login = self.one / "var/.one/one_auth"
        #: Whether each action has worked: an empty text, or the error.
        self.errors: dict[str, str] = {}
        #: A VM from a template that the user has saved.
        self.copy_of_saved = -1

    def open(self) -> None:
        """Start everything, and create what an admin provides."""
        self.start(2, mariadb=False)
        shutil.copy(self.login, self.service_login)
        if self.hardened:
            self._start_guard()
        self.user("ada")
        (self.folder / "ada").write_text(f"ada:{PASSWORD}")
        self.token = self.token_of("ada")
        self.browser = Client(self.for_services, login=self.token, timeout=120)
        self._start_oneflow()
        self._create_storage()
        self._create_offers()

    def token_of(self, name: str) -> str:
        """Return the credentials with which FireEdge calls for a user."""
        claim = f"serveradmin:{name}:"
        token = Tokens(str(self.service_login)).seal(f"{claim}{int(time.time()) + 7200}")
        return claim + token

    def _start_guard(self) -> None:
        secret = secrets.token_hex(32)
        Path(SECRET_FILE).parent.mkdir(exist_ok=True)
        Path(SECRET_FILE).write_text(f"{secret}\n")
        driver = self.one / f"var/remotes/auth/{serveradmin.DRIVER}/authenticate"
        driver.parent.mkdir()
        shutil.copy(ROOT / "roles/opennebula_frontend/files/authenticate.sh", driver)
        driver.chmod(0o755)
        serveradmin.put_behind_guard(Client(auth_file=str(self.service_login)))
        voucher = TokenExchange(DEFAULT_ENDPOINT, Tokens(str(self.service_login)), secret)
        for endpoint, its_voucher in (
            (serveradmin.GUARD_ENDPOINT, voucher),
            (serveradmin.FILTER_ENDPOINT, None),
        ):
            listening = socket.create_server(("127.0.0.1", urlsplit(endpoint).port or 0))
            self.enter_context(listening)
            self.callback(listening.shutdown, socket.SHUT_RDWR)
            Relay(listening, DEFAULT_ENDPOINT, its_voucher).start()

    def _start_oneflow(self) -> None:
        file = self.one / "etc/oneflow-server.conf"
        file.write_text(file.read_text().replace("http://localhost:2633/RPC2", self.for_services))
        self.spawn("oneflow", "ruby", self.one / "lib/oneflow/oneflow-server.rb")

    def _create_storage(self) -> None:
        call = self.oned.call
        call("one.datastore.update", SYSTEM, template_as_xml(CEPH), 1)
        call("one.datastore.update", ON_DISK, "TM_MAD=dummy", 1)
        images = {"NAME": "images", "DS_MAD": "dummy", "TM_MAD": "dummy", **CEPH}
        call("one.datastore.allocate", template_as_xml(images), -1)
        call("one.datastore.allocate", "NAME=backups TYPE=BACKUP_DS DS_MAD=dummy TM_MAD=-", -1)
        for store in (ON_DISK, FILES, IMAGES, BACKUPS):
            self.wait("datastore", store, "TOTAL_MB", lambda size: size != "0")
        self.public = self.folder / "public"
        self.public.mkdir()
        server = ("-m", "http.server", "--bind=127.0.0.1", f"--directory={self.public}", "8080")
        self.spawn("market", sys.executable, *server)
        market = {"NAME": "community", "MARKET_MAD": "http", "PUBLIC_DIR": str(self.public)}
        self.market = call("one.market.allocate", template_as_xml(market | {"BASE_URL": _MARKET}))
        # Users may publish, and create networks from templates.
        self.cli("oneacl", "create", "@1 MARKETPLACEAPP+NET/* CREATE", auth=self.login.name)

    def _create_offers(self) -> None:
        call = self.oned.call
        network = {
            "VN_MAD": "dummy", "BRIDGE": "br0", "MTU": "1450", "PHYDEV": "eth1",
            "AR": {"TYPE": "IP4", "IP": "10.7.0.10", "SIZE": "200"},
        }  # fmt: skip
        network |= NETWORK_OF_B2CT if self.hardened else {}
        call("one.vn.allocate", template_as_xml({"NAME": "public", **network}), -1)
        call("one.vntemplate.allocate", template_as_xml({"NAME": "private", **network}))
        call("one.vntemplate.chmod", 0, *[-1] * 6, 1, 0, 0)
        call("one.image.allocate", "NAME=debian TYPE=OS SIZE=8", ON_DISK, False)
        call("one.image.chmod", 0, *[-1] * 6, 1, 0, 0)
        self.wait("image", 0, "STATE", "1")
        self.template({
            "NAME": "debian", "CPU": "0.1", "MEMORY": 32, "DISK": {"IMAGE_ID": 0},
            "NIC": {"NETWORK": "public", "NETWORK_UNAME": "oneadmin"},
            "CONTEXT": {"NETWORK": "YES"}, "GRAPHICS": {"TYPE": "VNC"},
        })  # fmt: skip

    @contextlib.contextmanager
    def trying(self, *actions: str) -> Iterator[None]:
        """Record whether the block works. The first error of an action counts."""
        error = ""
        try:
            yield
        except OneError as refusal:
            error = refusal.reason
        for action in actions:
            self.errors[action] = self.errors.get(action) or error

    def call(self, method: str, *arguments: object) -> Any:
        """Call oned as FireEdge does; it writes templates in XML."""
        written = (_written(part) if isinstance(part, dict) else part for part in arguments)
        return self.browser.call(f"one.{method}", *written)

    def cli(self, *argv: str, feed: str = "", auth: str = "ada", endpoint: str = "") -> str:
        """Run a program of OpenNebula with the login in a file, and return its output."""
        variables = {
            "ONE_LOCATION": str(self.one),
            "ONE_AUTH": str(self.folder / auth),
            "ONE_XMLRPC": endpoint or self.for_users,
            "RUBYLIB": str(self.one / "lib/ruby"),
            "HOME": str(self.folder),
        }
        done = subprocess.run(
            [self.one / "bin" / argv[0], *argv[1:]], input=feed, env=os.environ | variables,
            capture_output=True, text=True, check=False, timeout=300,
        )  # fmt: skip
        if done.returncode:
            raise OneError(done.stdout + done.stderr)
        return done.stdout

    def helper(self, *argv: str) -> str:
        """Run a program as FireEdge does: with the credentials of its unit."""
        (self.folder / "no-login").write_text("no login:none\n")
        auth = "no-login" if self.hardened else self.login.name
        return self.cli(*argv, auth=auth, endpoint=self.for_services)

    def flow(self, method: str, path: str, body: object = None) -> Any:
        """Send OneFlow a request of ada."""
        with requests.Session() as session:
            session.trust_env = False
            answer = session.request(
                method, f"{_ONEFLOW}/{path}", json=body, auth=("ada", PASSWORD), timeout=120
            )
        if not answer.ok:
            raise OneError(answer.text)
        return answer.json() if answer.content else None

    def shown(self, kind: str, number: int) -> Element:
        return self.oned.info(f"one.{kind}.info", number)

    def wait(self, kind: str, number: int, path: str, expected: Any) -> None:
        """Wait until a field has a value, or satisfies a function."""
        is_there = expected if callable(expected) else expected.__eq__

        def has_arrived() -> bool:
            return bool(is_there(self.shown(kind, number).findtext(path, "")))

        until(f"{path} of {kind} {number} is {expected}", has_arrived, 120, pause_s=0.1)


def _written(template: dict[str, Any]) -> str:
    """Return XML in which a list repeats its attribute."""
    parts = (
        template_as_xml({name: value}).removeprefix("<TEMPLATE>").removesuffix("</TEMPLATE>")
        for name, values in template.items()
        for value in (values if isinstance(values, list) else [values])
    )
    return f"<ROOT>{''.join(parts)}</ROOT>"

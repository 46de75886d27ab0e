"""A real oned with OneFlow, a marketplace and an ordinary user, as packaged or with b2ct."""

from __future__ import annotations

import contextlib
import os
import re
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

from b2ct.shared.node import serveradmin
from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client, OneError
from b2ct.shared.node.programs.guard.relay import SECRET_FILE, Relay
from b2ct.shared.node.programs.guard.token_exchange import TokenExchange
from b2ct.shared.node.programs.guard.tokens import Tokens
from tests.containers.places import ROOT
from tests.opennebula.alone import RealCloud
from tests.support.node.allow_list import TABLE
from tests.support.node.filter_calls import template_as_xml
from tests.support.waiting import until

PASSWORD = "a-long-password"
#: Datastore IDs. ``FILES_DS`` and ``ON_DISK_DS`` use the real ``fs`` driver.
SYSTEM_DS = 0
ON_DISK_DS = 1
FILES_DS = 2
IMAGES_DS = 100
BACKUPS_DS = 101
CEPH_ATTRIBUTES = {
    "POOL_NAME": "one",
    "CEPH_HOST": "mon1 mon2",
    "CEPH_USER": "libvirt",
    "CEPH_SECRET": "0-1",
}
#: The attributes that b2ct sets on a network, and that its NICs inherit.
B2CT_NETWORK_ATTRIBUTES = {
    "CONF": "keep_empty_bridge=true", "FILTER_IP_SPOOFING": "YES", "FILTER_MAC_SPOOFING": "YES",
}  # fmt: skip
_FAST_CONF = {"DB": {"BACKEND": "sqlite", "TIMEOUT": 2500}, "SCHED_MAX_WND_TIME": 1}
_GUARD_CONF = {"AUTH_MAD": {"AUTHN": serveradmin.DRIVER}, "SESSION_EXPIRATION_TIME": 0}
_ROLE_FILES = ROOT / "roles/opennebula_frontend/files"
_ONEFLOW_URL = "http://127.0.0.1:2474"
_MARKET_URL = "http://127.0.0.1:8080"


class UserCloud(RealCloud):
    """A real cloud that the user ada reaches in three ways: browser, CLI and OneFlow."""

    def __init__(self, folder: Path, *, hardened: bool) -> None:
        """Configure oned as packaged or, if ``hardened``, with b2ct's restrictions and guard."""
        settings: Mapping[str, object] = _FAST_CONF
        if hardened:
            settings = _FAST_CONF | _GUARD_CONF | TABLE.restricted_attributes()
        super().__init__(folder, {"oned.conf": settings})
        self.hardened = hardened
        self.service_endpoint = serveradmin.GUARD_ENDPOINT if hardened else DEFAULT_ENDPOINT
        self.user_endpoint = serveradmin.FILTER_ENDPOINT if hardened else DEFAULT_ENDPOINT
        self.service_login = self.one_location / "var/.one/one_auth"
        #: The outcome of each action: its error message, or "" if it worked.
        self.errors: dict[str, str] = {}
        #: The ID of a VM started from a template that the user made with ``onevm save``.
        self.vm_from_saved = -1

    def open(self) -> None:
        """Start all services, and create the user ada, the storage, a network and templates."""
        self.start(2, mariadb=False)
        shutil.copy(self.login, self.service_login)
        if self.hardened:
            self._start_guard()
        self.user("ada")
        (self.folder / "ada").write_text(f"ada:{PASSWORD}")
        self.token = self.token_of("ada")
        self.browser = Client(self.service_endpoint, login=self.token, timeout=120)
        self._start_oneflow()
        self._create_storage()
        self._create_shared_objects()

    def token_of(self, name: str) -> str:
        """Return the credentials with which FireEdge calls oned on behalf of a user."""
        claim = f"serveradmin:{name}:"
        token = Tokens(str(self.service_login)).seal(f"{claim}{int(time.time()) + 7200}")
        return claim + token

    def _start_guard(self) -> None:
        """Install b2ct's auth driver, and start the guard and the API filter in front of oned."""
        secret = secrets.token_hex(32)
        Path(SECRET_FILE).parent.mkdir(exist_ok=True)
        Path(SECRET_FILE).write_text(f"{secret}\n")
        driver = self.one_location / f"var/remotes/auth/{serveradmin.DRIVER}/authenticate"
        driver.parent.mkdir()
        shutil.copy(_ROLE_FILES / "authenticate.sh", driver)
        driver.chmod(0o755)
        serveradmin.put_behind_guard(Client(auth_file=str(self.service_login)))
        guard_exchange = TokenExchange(DEFAULT_ENDPOINT, Tokens(str(self.service_login)), secret)
        for endpoint, token_exchange in (
            (serveradmin.GUARD_ENDPOINT, guard_exchange),
            (serveradmin.RESTORE_ENDPOINT, guard_exchange),
            (serveradmin.FILTER_ENDPOINT, None),
        ):
            listener = socket.create_server(("127.0.0.1", urlsplit(endpoint).port or 0))
            self.enter_context(listener)
            self.callback(listener.shutdown, socket.SHUT_RDWR)
            Relay(
                listener, DEFAULT_ENDPOINT, TABLE, token_exchange,
                oneadmin_login=f"oneadmin:{PASSWORD}",
                is_for_restores=endpoint == serveradmin.RESTORE_ENDPOINT,
            ).start()  # fmt: skip

    def _start_oneflow(self) -> None:
        file = self.one_location / "etc/oneflow-server.conf"
        endpoint = serveradmin.RELAYED_ENDPOINT if self.hardened else DEFAULT_ENDPOINT
        text = file.read_text().replace("http://localhost:2633/RPC2", endpoint)
        file.write_text(re.sub("(?m)^:autoscaler_interval:.*", ":autoscaler_interval: 3", text))
        preload = [f"-r{_ROLE_FILES}/oneflow_owner.rb"] if self.hardened else []
        self.spawn("oneflow", "ruby", *preload, self.one_location / "lib/oneflow/oneflow-server.rb")

    def _create_storage(self) -> None:
        """Create the datastores and an HTTP marketplace."""
        call = self.oned.call
        call("one.datastore.update", SYSTEM_DS, template_as_xml(CEPH_ATTRIBUTES), 1)
        call("one.datastore.update", ON_DISK_DS, "TM_MAD=dummy", 1)
        images = {"NAME": "images", "DS_MAD": "dummy", "TM_MAD": "dummy", **CEPH_ATTRIBUTES}
        call("one.datastore.allocate", template_as_xml(images), -1)
        call("one.datastore.allocate", "NAME=backups TYPE=BACKUP_DS DS_MAD=dummy TM_MAD=-", -1)
        for datastore_id in (ON_DISK_DS, FILES_DS, IMAGES_DS, BACKUPS_DS):
            self.wait("datastore", datastore_id, "TOTAL_MB", lambda size: size != "0")
        self.public = self.folder / "public"
        self.public.mkdir()
        server_arguments = (
            "-m",
            "http.server",
            "--bind=127.0.0.1",
            f"--directory={self.public}",
            "8080",
        )
        self.spawn("market", sys.executable, *server_arguments)
        market = {"NAME": "community", "MARKET_MAD": "http", "PUBLIC_DIR": str(self.public)}
        self.market = call(
            "one.market.allocate", template_as_xml(market | {"BASE_URL": _MARKET_URL})
        )
        # Users may publish, and create networks from templates.
        self.cli("oneacl", "create", "@1 MARKETPLACEAPP+NET/* CREATE", auth=self.login.name)

    def _create_shared_objects(self) -> None:
        """Create the network, network template, image and VM template that users may use."""
        call = self.oned.call
        network = {
            "VN_MAD": "dummy", "BRIDGE": "br0", "MTU": "1450", "PHYDEV": "eth1",
            "AR": {"TYPE": "IP4", "IP": "10.7.0.10", "SIZE": "200"},
        }  # fmt: skip
        network |= B2CT_NETWORK_ATTRIBUTES if self.hardened else {}
        call("one.vn.allocate", template_as_xml({"NAME": "public", **network}), -1)
        call("one.vntemplate.allocate", template_as_xml({"NAME": "private", **network}))
        call("one.vntemplate.chmod", 0, *[-1] * 6, 1, 0, 0)
        call("one.image.allocate", "NAME=debian TYPE=OS SIZE=8", ON_DISK_DS, False)
        call("one.image.chmod", 0, *[-1] * 6, 1, 0, 0)
        self.wait("image", 0, "STATE", "1")
        self.template({
            "NAME": "debian", "CPU": "0.1", "MEMORY": 32, "DISK": {"IMAGE_ID": 0},
            "NIC": {"NETWORK": "public", "NETWORK_UNAME": "oneadmin"},
            "CONTEXT": {"NETWORK": "YES"}, "GRAPHICS": {"TYPE": "VNC"},
        })  # fmt: skip

    @contextlib.contextmanager
    def recording(self, *actions: str) -> Iterator[None]:
        """Record the block's outcome in ``errors``, under the name of each action.

        A ``OneError`` is swallowed and stored as its message, and success as "". The first error of
        an action is never overwritten.
        """
        error = ""
        try:
            yield
        except OneError as refusal:
            error = refusal.reason
        for action in actions:
            self.errors[action] = self.errors.get(action) or error

    def call(self, method: str, *arguments: object) -> Any:
        """Call oned as FireEdge does for ada; dict arguments are sent as XML templates."""
        encoded = (
            _fireedge_xml(argument) if isinstance(argument, dict) else argument
            for argument in arguments
        )
        return self.browser.call(f"one.{method}", *encoded)

    def cli(self, *argv: str, stdin: str = "", auth: str = "ada", endpoint: str = "") -> str:
        """Run an OpenNebula command with the credentials in the file ``auth``; return stdout."""
        environment = {
            "ONE_LOCATION": str(self.one_location),
            "ONE_AUTH": str(self.folder / auth),
            "ONE_XMLRPC": endpoint or self.user_endpoint,
            "RUBYLIB": str(self.one_location / "lib/ruby"),
            "HOME": str(self.folder),
        }
        result = subprocess.run(
            [self.one_location / "bin" / argv[0], *argv[1:]], input=stdin,
            env=os.environ | environment,
            capture_output=True, text=True, check=False, timeout=300,
        )  # fmt: skip
        if result.returncode:
            raise OneError(result.stdout + result.stderr)
        return result.stdout

    def cli_as_fireedge(self, *argv: str) -> str:
        """Run an OpenNebula command as FireEdge does: with the credentials of its systemd unit.

        These are oneadmin's on stock OpenNebula, and deliberately invalid ones with b2ct.
        """
        (self.folder / "no-login").write_text("no login:none\n")
        auth = "no-login" if self.hardened else self.login.name
        return self.cli(*argv, auth=auth, endpoint=self.service_endpoint)

    def oneflow_request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request to OneFlow as ada, and return the JSON response, if any."""
        with requests.Session() as session:
            session.trust_env = False
            response = session.request(
                method, f"{_ONEFLOW_URL}/{path}", json=body, auth=("ada", PASSWORD), timeout=120
            )
        if not response.ok:
            raise OneError(response.text)
        return response.json() if response.content else None

    def info(self, kind: str, object_id: int) -> Element:
        return self.oned.info(f"one.{kind}.info", object_id)

    def wait(self, kind: str, object_id: int, path: str, expected: Any) -> None:
        """Wait until an object's XML field equals ``expected``, or satisfies it if callable."""
        matches = expected if callable(expected) else expected.__eq__

        def field_matches() -> bool:
            return bool(matches(self.info(kind, object_id).findtext(path, "")))

        until(f"{path} of {kind} {object_id} is {expected}", field_matches, 120, pause_s=0.1)


def _fireedge_xml(template: dict[str, Any]) -> str:
    """Return a template as XML; a list value becomes one element for each item."""
    parts = (
        template_as_xml({name: value}).removeprefix("<TEMPLATE>").removesuffix("</TEMPLATE>")
        for name, values in template.items()
        for value in (values if isinstance(values, list) else [values])
    )
    return f"<ROOT>{''.join(parts)}</ROOT>"

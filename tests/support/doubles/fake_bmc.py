"""Redfish BMCs on loopback: the sushy-tools emulator with its fake driver, over TLS."""

from __future__ import annotations

import contextlib
import copy
import hashlib
import io
import logging
import ssl
import tempfile
import threading
import uuid
from collections import UserDict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import bcrypt
import pytest
import trustme
from sushy_tools.emulator import main, memoize
from sushy_tools.emulator.resources.systems import fakedriver
from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

USER = "b2ct"
PASSWORD = "board-7hq2-secret"


@dataclass
class EmulatedBmcs:
    """The emulated BMCs of several servers, behind one URL.

    ``on_power`` is called with a server's name, whether it is now on, and the CD that it boots
    from. ``change`` may replace a response; it gets the request, and a function that returns the
    normal response.
    """

    authority: trustme.CA
    fingerprint: str
    url: str = ""
    #: The method and path of each request; for a reset, also its type.
    requests: list[str] = field(default_factory=list)
    on_power: Callable[[str, bool, Path | None], None] = lambda *_: None
    change: Callable[[Request, Callable[[], Response]], Response] = lambda _, respond: respond()

    def system(self, name: str) -> dict:
        """Return the emulator's record of a server, with its power state and boot device."""
        return main.app.systems._get(_uuid(name))

    def set_power(self, name: str, state: str) -> None:
        main.app.systems._update(_uuid(name), power_state=state)

    def cd(self, name: str) -> str:
        """Return the URL of the ISO in a server's virtual CD drive."""
        return main.app.vmedia.get_device_image_info(_uuid(name), "Cd").image_url

    def put_cd(self, name: str, address: str) -> None:
        """Mark an ISO as inserted in a server's drive, without downloading it."""
        drive = main.app.vmedia._get_device(_uuid(name), "Cd")
        main.app.vmedia._devices[_uuid(name), "Cd"] = drive | {"Image": address, "Inserted": True}

    @property
    def changes(self) -> list[str]:
        """The recorded requests that modify something: all except GET and session requests."""
        return [
            request
            for request in self.requests
            if not request.startswith("GET") and "Session" not in request
        ]


class _InMemoryStore(UserDict):
    """Replaces the emulator's SQLite files, which it opens for each access and never closes."""

    def __getitem__(self, key):
        return copy.deepcopy(self.data[key])


def _uuid(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))


@contextlib.contextmanager
def emulated_bmcs(folder: Path, macs: Mapping[str, str]) -> Iterator[EmulatedBmcs]:
    """Run the BMCs of powered-off servers; ``macs`` maps each server's name to its MAC."""
    folder.mkdir()
    ca = trustme.CA()
    certificate = ca.issue_cert("127.0.0.1")
    der = ssl.PEM_cert_to_DER_cert(certificate.cert_chain_pems[0].bytes().decode())
    bmcs = EmulatedBmcs(ca, hashlib.sha256(der).hexdigest())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    certificate.configure_cert(context)
    htpasswd = folder / "htpasswd"
    htpasswd.write_text(f"{USER}:{bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()}\n")
    emulator = main.RedfishAuthMiddleware(main.app, str(htpasswd))
    power_states = dict.fromkeys(macs, "Off")

    def on_notification(_: object, system: dict) -> None:
        """Call ``on_power`` when a server's power state has changed, with its boot CD if any."""
        name = system["name"]
        state = system["power_state"]
        if power_states[name] != state:
            power_states[name] = state
            cd = system.get("boot_image", {}).get("Cd", (None,))[0]
            boots_from_cd = state == "On" and cd and system.get("boot_device") == "Cd"
            bmcs.on_power(name, state == "On", Path(cd) if boots_from_cd else None)

    @Request.application
    def handle_request(request: Request) -> Response:
        request.environ["wsgi.input"] = io.BytesIO(request.get_data())
        reset = f" {request.json['ResetType']}" if request.path.endswith(".Reset") else ""
        bmcs.requests.append(f"{request.method} {request.path}{reset}")
        return bmcs.change(request, lambda: Response.from_app(emulator, request.environ, True))

    systems = [
        {
            **{"uuid": _uuid(name), "name": name, "power_state": "Off"},
            **{"nics": [{"mac": mac.upper()}], "external_notifier": True},
        }
        for name, mac in macs.items()
    ]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("no_proxy", "*")
        patch.setattr(tempfile, "tempdir", str(folder))  # for its copies of the ISOs
        patch.setattr(main.app, "_cache", {}, raising=False)
        patch.setattr(logging.getLogger("werkzeug"), "disabled", True)
        patch.setattr(main.app.logger, "disabled", True)
        patch.setitem(main.app.config, "SUSHY_EMULATOR_FAKE_DRIVER", True)
        patch.setitem(main.app.config, "SUSHY_EMULATOR_FAKE_SYSTEMS", systems)
        patch.setattr(memoize, "PersistentDict", _InMemoryStore)
        # Otherwise the fake driver takes up to 11 seconds to switch power, and sends its
        # notifications over HTTP.
        patch.setattr(fakedriver, "random", SimpleNamespace(randint=lambda *_: 0))
        patch.setattr(fakedriver.FakeDriver, "_send_external_notification", on_notification)
        for name in macs:
            # initialize before threads race to do it
            assert not bmcs.cd(name) and bmcs.system(name)
        server = make_server("127.0.0.1", 0, handle_request, threaded=True, ssl_context=context)
        bmcs.url = f"https://127.0.0.1:{server.port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield bmcs
        finally:
            server.shutdown()

"""Management boards on the loopback: the emulator of sushy-tools with its fake driver, over TLS."""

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
class Boards:
    """The boards of some servers, behind one address.

    ``on_power`` is called with a server's name, whether it is on now, and the CD that it starts
    from. ``change`` may replace an answer; it gets the request, and a function that answers it.
    """

    authority: trustme.CA
    fingerprint: str
    url: str = ""
    #: Method and path of each request, with the type of a reset.
    requests: list[str] = field(default_factory=list)
    on_power: Callable[[str, bool, Path | None], None] = lambda *_: None
    change: Callable[[Request, Callable[[], Response]], Response] = lambda _, answer: answer()

    def system(self, name: str) -> dict:
        return main.app.systems._get_following_redirects(_uuid(name))

    def set_power(self, name: str, state: str) -> None:
        main.app.systems._update(_uuid(name), power_state=state)

    def cd(self, name: str) -> str:
        """Return the address of the ISO in a server's drive."""
        return main.app.vmedia.get_device_image_info(_uuid(name), "Cd").image_url

    def put_cd(self, name: str, address: str) -> None:
        """Say that the drive has an ISO, without loading it."""
        drive = main.app.vmedia._get_device(_uuid(name), "Cd")
        main.app.vmedia._devices[_uuid(name), "Cd"] = drive | {"Image": address, "Inserted": True}

    @property
    def changes(self) -> list[str]:
        """The requests that change something."""
        return [one for one in self.requests if not one.startswith("GET") and "Session" not in one]


class _Memory(UserDict):
    """In place of the emulator's SQLite files, which it opens for each access and never closes."""

    def __getitem__(self, key):
        return copy.deepcopy(self.data[key])


def _uuid(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))


@contextlib.contextmanager
def emulated_boards(folder: Path, macs: Mapping[str, str]) -> Iterator[Boards]:
    """Run the boards of servers that are off; ``macs`` has the address of each by its name."""
    folder.mkdir()
    authority = trustme.CA()
    certificate = authority.issue_cert("127.0.0.1")
    der = ssl.PEM_cert_to_DER_cert(certificate.cert_chain_pems[0].bytes().decode())
    boards = Boards(authority, hashlib.sha256(der).hexdigest())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    certificate.configure_cert(context)
    logins = folder / "htpasswd"
    logins.write_text(f"{USER}:{bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()}\n")
    emulator = main.RedfishAuthMiddleware(main.app, str(logins))
    power = dict.fromkeys(macs, "Off")

    def notified(_: object, system: dict) -> None:
        name = system["name"]
        state = system["power_state"]
        if power[name] != state:
            power[name] = state
            cd = system.get("boot_image", {}).get("Cd", (None,))[0]
            starts = state == "On" and cd and system.get("boot_device") == "Cd"
            boards.on_power(name, state == "On", Path(cd) if starts else None)

    @Request.application
    def answer(request: Request) -> Response:
        request.environ["wsgi.input"] = io.BytesIO(request.get_data())
        reset = f" {request.json['ResetType']}" if request.path.endswith(".Reset") else ""
        boards.requests.append(f"{request.method} {request.path}{reset}")
        return boards.change(request, lambda: Response.from_app(emulator, request.environ, True))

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
        patch.setattr(memoize, "PersistentDict", _Memory)
        # It would take up to 11 seconds to switch, and send its notifications over HTTP.
        patch.setattr(fakedriver, "random", SimpleNamespace(randint=lambda *_: 0))
        patch.setattr(fakedriver.FakeDriver, "_send_external_notification", notified)
        for name in macs:
            assert not boards.cd(name) and boards.system(name)  # before several threads do it
        server = make_server("127.0.0.1", 0, answer, threaded=True, ssl_context=context)
        boards.url = f"https://127.0.0.1:{server.port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield boards
        finally:
            server.shutdown()

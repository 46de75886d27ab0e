"""The program of the role ``idle`` between the simulated oned and a mail server, with a clock."""

from __future__ import annotations

import contextlib
import email
import email.policy
import io
import json
import socketserver
import sqlite3
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.maintain.switching.power_vms import NOTE_ATTRIBUTE
from b2ct.node.ownership import NOTES_KEY
from b2ct.node.programs import idle
from b2ct.opennebula.vms.state import DRAINED
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.direct import Direct
from tests.support.doubles.oned.lifecycle import state_name

GIB = 1 << 30


class Smtp(socketserver.BaseRequestHandler):
    """The part of RFC 5321, 3207 and 4954 that a sender needs."""

    def handle(self):
        server = self.server
        peer = self.request
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            if server.tls_at_once:
                peer = stack.enter_context(server.tls.wrap_socket(peer, server_side=True))
            lines = stack.enter_context(peer.makefile("rb"))
            peer.sendall(b"220 test\r\n")
            while line := lines.readline().decode():
                verb = line.split()[0].upper()
                server.commands.append(line.strip())
                if verb == "DATA":
                    peer.sendall(b"354 go on\r\n")
                    text = b"".join(iter(lines.readline, b".\r\n"))
                    server.mails.append(email.message_from_bytes(text, policy=email.policy.SMTP))
                answers = {"QUIT": "221 bye", "AUTH": "235 ok", "STARTTLS": "220 go on"}
                peer.sendall(f"{(answers | server.answers).get(verb, '250 ok')}\r\n".encode())
                if verb == "STARTTLS":
                    peer = stack.enter_context(server.tls.wrap_socket(peer, server_side=True))
                    lines = stack.enter_context(peer.makefile("rb"))


class Site:
    """It begins at midnight. Machines are idle after a day, and have a day of grace."""

    def __init__(self, oned, smtp, program, settings, store):
        self.oned = oned
        self.smtp = smtp
        self.program = program
        self.settings = settings
        self.store = store
        self.call = Direct("control1", oned).call
        self.now = int(time.mktime((2027, 1, 10, 0, 0, 0, 0, 0, -1)))
        self.disk = SimpleNamespace(total=100 * GIB, free=100 * GIB)
        self.call("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        self.phys = self.user("phys")

    def user(self, name):
        number = int(self.call("one.user.allocate", name, "a-password", "core"))
        self.call("one.user.update", number, f'EMAIL="{name}@example.org"', 1)
        return number

    def machine(self, more="", action=""):
        text = f"CPU=0.1\nMEMORY=64\nDISK=[TYPE=fs,SIZE=10240]\n{more}"
        number = int(self.call("one.vm.allocate", text))
        self.call("one.vm.chown", number, self.phys, -1)
        self.settle()
        if action:
            self.do(action, number)
        return number

    def do(self, action, number=0):
        self.call("one.vm.action", action, number)
        self.settle()

    def settle(self):
        self.now += 1
        self.oned.tick()

    @property
    def states(self):
        return [state_name(one) for one in self.oned.world.live_vms()]

    def wait(self, hours, cpu=0.01, network=100, measured=1.0, busy=()):
        """Let time pass, in which the running machines use so much in each second."""
        end = self.now + int(hours * 3600)
        running = [one["id"] for one in self.oned.world.live_vms() if one["lcm"] == 3]
        while self.now < end:
            step = min(end - self.now, 3600 - self.now % 3600)
            seconds = step * measured
            for vm in running if measured else ():
                self.store.execute(
                    "INSERT INTO activity VALUES(:vm, :hour, :s, :cpu, :net) ON CONFLICT DO UPDATE"
                    " SET measured_s = measured_s + :s, cpu_s = cpu_s + :cpu,"
                    " net_bytes = net_bytes + :net",
                    {"vm": vm, "hour": self.now // 3600, "s": seconds, "net": seconds * network}
                    | {"cpu": seconds * (1 if vm in busy else cpu)},
                )
            self.now += step
        self.store.commit()

    def main(self, *arguments):
        Path(self.program.SETTINGS).write_text(json.dumps(self.settings))
        return self.program.run(list(arguments), self.now)

    def run(self, hours=0.1, code=0, **use):
        """Wait, run the program as its timer does, and return the states of the machines."""
        self.wait(hours, **use)
        assert self.main("--act") == code
        self.settle()
        return self.states

    def report(self):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            assert self.main() == 0
        return json.loads(output.getvalue())


@pytest.fixture(scope="package")
def defaults():
    return role_settings.settings("idle")


@pytest.fixture
def site(tmp_path, monkeypatch, defaults):
    login = tmp_path / "one_auth"
    path = tmp_path / "usage.db"
    login.write_text("oneadmin:correct-horse\n")
    login.with_name(NOTES_KEY).write_text("the-key-of-the-notes\n")
    with (
        Oned(login) as oned,
        socketserver.TCPServer(("127.0.0.1", 0), Smtp) as smtp,
        contextlib.closing(sqlite3.connect(path)) as store,
    ):
        store.executescript(
            "PRAGMA synchronous = OFF; CREATE TABLE activity(vm INTEGER, hour INTEGER,"
            " measured_s REAL, cpu_s REAL, net_bytes INTEGER, PRIMARY KEY(vm, hour))"
        )
        smtp.mails = []
        smtp.commands = []
        smtp.answers = {}
        smtp.tls_at_once = False
        mail = {"server": f"127.0.0.1:{smtp.server_address[1]}", "sender": "b2ct@example.org"}
        settings = defaults | {
            "endpoint": oned.endpoint,
            "auth_file": str(login),
            "store": str(path),
        }
        settings |= {
            "action": "undeploy",
            "days": 1,
            "grace_days": 1,
            "mail": mail | {"tls": False},
        }
        one = Site(oned, smtp, idle, settings, store)
        monkeypatch.setattr(idle, "SETTINGS", str(tmp_path / "idle.json"))
        monkeypatch.setattr("shutil.disk_usage", lambda _: one.disk)
        monkeypatch.setattr("socket.getfqdn", lambda: "control1.example.org")
        for module in ("lifecycle", "vms"):
            monkeypatch.setattr(f"tests.support.doubles.oned.{module}.now", lambda: one.now)
        threading.Thread(target=smtp.serve_forever, args=(0.01,)).start()
        yield one
        smtp.shutdown()


#: What keeps machine 0, of user 2, as it is.
HOLDS = {
    "exempt": ("one.vm.update", 0, 'B2CT_EXEMPT="yes"', 1),
    "exempt_until": ("one.vm.update", 0, 'B2CT_EXEMPT="2027-06-30"', 1),
    "unreadable_date": ("one.vm.update", 0, 'B2CT_EXEMPT="1/2/2020"', 1),
    "worker": ("one.vm.update", 0, 'B2CT_EPHEMERAL="YES"', 1),
    "relaunched": ("one.vm.update", 0, 'B2CT_RELAUNCH="YES"', 1),
    "service": ("one.vm.update", 0, 'SERVICE_ID="0"', 1),
    "newer_format": ("one.vm.update", 0, 'B2CT_IDLE="2 0 new"', 1),
    "banned": ("one.user.enable", 2, False),
    "locked": ("one.vm.lock", 0, 1),
    "drained": ("one.host.update", 0, f'{DRAINED}="enabled 0"', 1),
    "shut_down": ("one.host.update", 0, f'{NOTE_ATTRIBUTE}="keep 0"', 1),
    "host_disabled": ("one.host.status", 0, 1),
    "zone_disabled": ("one.zone.enable", 0, False),
}

"""The ``idle`` role's program with the fake oned, a fake mail server and a simulated clock."""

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
from b2ct.opennebula.vms.state import DRAINED
from b2ct.shared.node.ownership import NOTES_KEY
from b2ct.shared.node.programs import idle
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.oned.lifecycle import state_name

GIB = 1 << 30


class FakeSmtpHandler(socketserver.BaseRequestHandler):
    """A minimal SMTP server (RFC 5321, 3207 and 4954) that records commands and mails."""

    def handle(self):
        """Hold one SMTP session, recording its commands and mails on the server.

        ``server.answers`` overrides the reply to a verb. ``tls_at_once`` means implicit TLS,
        without STARTTLS.
        """
        server = self.server
        peer = self.request
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            if server.tls_at_once:
                peer = stack.enter_context(server.tls.wrap_socket(peer, server_side=True))
            reader = stack.enter_context(peer.makefile("rb"))
            peer.sendall(b"220 test\r\n")
            while line := reader.readline().decode():
                verb = line.split()[0].upper()
                server.commands.append(line.strip())
                if verb == "DATA":
                    peer.sendall(b"354 go on\r\n")
                    text = b"".join(iter(reader.readline, b".\r\n"))
                    server.mails.append(email.message_from_bytes(text, policy=email.policy.SMTP))
                default_replies = {"QUIT": "221 bye", "AUTH": "235 ok", "STARTTLS": "220 go on"}
                peer.sendall(
                    f"{(default_replies | server.answers).get(verb, '250 ok')}\r\n".encode()
                )
                if verb == "STARTTLS":
                    peer = stack.enter_context(server.tls.wrap_socket(peer, server_side=True))
                    reader = stack.enter_context(peer.makefile("rb"))


class IdleSite:
    """A cloud whose simulated clock starts at midnight.

    A VM counts as idle after a day, and then has a grace period of a day.
    """

    def __init__(self, oned, smtp, program, settings, store):
        self.oned = oned
        self.smtp = smtp
        self.program = program
        self.settings = settings
        self.store = store
        self.call = DirectOned("control1", oned).call
        self.now = int(time.mktime((2027, 1, 10, 0, 0, 0, 0, 0, -1)))
        self.disk = SimpleNamespace(total=100 * GIB, free=100 * GIB)
        self.call("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        self.phys = self.user("phys")

    def user(self, name):
        """Create a user with the address ``NAME@example.org``, and return its ID."""
        user_id = int(self.call("one.user.allocate", name, "a-password", "core"))
        self.call("one.user.update", user_id, f'EMAIL="{name}@example.org"', 1)
        return user_id

    def add_vm(self, extra_template="", action=""):
        """Create a running VM of the user phys, optionally apply an action; return its ID."""
        template = f"CPU=0.1\nMEMORY=64\nDISK=[TYPE=fs,SIZE=10240]\n{extra_template}"
        vm_id = int(self.call("one.vm.allocate", template))
        self.call("one.vm.chown", vm_id, self.phys, -1)
        self.settle()
        if action:
            self.vm_action(action, vm_id)
        return vm_id

    def vm_action(self, action, vm_id=0):
        self.call("one.vm.action", action, vm_id)
        self.settle()

    def settle(self):
        """Advance the clock by a second, and let the VMs reach their next states."""
        self.now += 1
        self.oned.tick()

    @property
    def states(self):
        return [state_name(vm) for vm in self.oned.world.live_vms()]

    def wait(self, hours, cpu=0.01, network=100, measured=1.0, busy=()):
        """Advance the clock, and record the activity of the running VMs in the usage store.

        ``cpu`` (seconds) and ``network`` (bytes) are rates per second; the VMs in ``busy`` use a
        whole CPU. ``measured`` is the fraction of the time that has monitoring data. The store has
        a row for each VM and hour.
        """
        end = self.now + int(hours * 3600)
        running_ids = [vm["id"] for vm in self.oned.world.live_vms() if vm["lcm"] == 3]
        while self.now < end:
            step = min(end - self.now, 3600 - self.now % 3600)
            seconds = step * measured
            for vm_id in running_ids if measured else ():
                self.store.execute(
                    "INSERT INTO activity VALUES(:vm, :hour, :s, :cpu, :net) ON CONFLICT DO UPDATE"
                    " SET measured_s = measured_s + :s, cpu_s = cpu_s + :cpu,"
                    " net_bytes = net_bytes + :net",
                    {"vm": vm_id, "hour": self.now // 3600, "s": seconds, "net": seconds * network}
                    | {"cpu": seconds * (1 if vm_id in busy else cpu)},
                )
            self.now += step
        self.store.commit()

    def main(self, *arguments):
        """Write the settings, run the program at the simulated time; return its exit code."""
        Path(self.program.SETTINGS).write_text(json.dumps(self.settings))
        return self.program.run(list(arguments), self.now)

    def run(self, hours=0.1, code=0, **activity):
        """Let ``hours`` pass, run the idle program as its timer does, and return the VM states.

        ``activity`` describes the VMs' load meanwhile (see ``wait``), and ``code`` is the expected
        exit code.
        """
        self.wait(hours, **activity)
        assert self.main("--act") == code
        self.settle()
        return self.states

    def report(self):
        """Run the program without ``--act``, and return its parsed JSON report."""
        with contextlib.redirect_stdout(io.StringIO()) as output:
            assert self.main() == 0
        return json.loads(output.getvalue())


@pytest.fixture(scope="package")
def idle_defaults():
    return role_settings.settings("idle")


@pytest.fixture
def site(tmp_path, monkeypatch, idle_defaults):
    """A cloud with the idle program set to undeploy idle VMs and to mail their owners.

    A VM counts as idle after a day, and then has a day's grace. The clock, the disk usage and the
    mail server are simulated.
    """
    auth_file = tmp_path / "one_auth"
    store_path = tmp_path / "usage.db"
    auth_file.write_text("oneadmin:correct-horse\n")
    auth_file.with_name(NOTES_KEY).write_text("the-key-of-the-notes\n")
    with (
        Oned(auth_file) as oned,
        socketserver.TCPServer(("127.0.0.1", 0), FakeSmtpHandler) as smtp,
        contextlib.closing(sqlite3.connect(store_path)) as store,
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
        settings = idle_defaults | {
            "endpoint": oned.endpoint,
            "auth_file": str(auth_file),
            "store": str(store_path),
        }
        settings |= {
            "action": "undeploy",
            "days": 1,
            "grace_days": 1,
            "mail": mail | {"tls": False},
        }
        idle_site = IdleSite(oned, smtp, idle, settings, store)
        monkeypatch.setattr(idle, "SETTINGS", str(tmp_path / "idle.json"))
        monkeypatch.setattr("shutil.disk_usage", lambda _: idle_site.disk)
        monkeypatch.setattr("socket.getfqdn", lambda: "control1.example.org")
        for module in ("lifecycle", "vms"):
            monkeypatch.setattr(f"tests.support.doubles.oned.{module}.now", lambda: idle_site.now)
        threading.Thread(target=smtp.serve_forever, args=(0.01,)).start()
        yield idle_site
        smtp.shutdown()


#: oned calls that each keep the idle program from acting on VM 0, which user 2 owns.
PROTECTING_CALLS = {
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

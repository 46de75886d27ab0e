"""A site with a quarantine network."""

from __future__ import annotations

import json
import time
from concurrent.futures import wait

from b2ct.node import client
from b2ct.node.hypervisors import HostError
from b2ct.node.programs.jail import checks, controller
from b2ct.node.programs.jail.controller import NOTE, QuarantineController
from b2ct.node.vms import ACTIVE
from tests.support.ansible import role_settings
from tests.support.opennebula.client import LOGIN, Client

DAY = 86400
NETWORK = 'NAME={0}\nVN_MAD=fw\nBRIDGE={0}\nAR=[TYPE=IP4,IP="10.{1}.0.2",SIZE=9]'


class Site(Client):
    def __init__(self, oned, monkeypatch) -> None:
        super().__init__(oned)
        self("one.user.allocate", "ada", "a-long-password", "core", [1])
        self.ada = Client(oned, "ada:a-long-password")
        self.own = client.Client(oned.endpoint, login=LOGIN)
        for number, name in enumerate(("jailed", "open")):
            self("one.host.allocate", f"node{number}", "kvm", "kvm", -1)
            self(
                "one.vn.chmod", self("one.vn.allocate", NETWORK.format(name, number), -1), *[1] * 9
            )
        self.settings = role_settings.settings(
            "jail",
            jail_bridges=["jailed"],
            jail_networks=["jailed"],
            jail_check="false",
            jail_check_minutes=1,
            jail_mirrors=[["192.0.2.8", 80]],
            jail_scanners=["10.0.0.1"],
        )
        self.told = {}
        self.silent = set()
        self.now = int(time.time())
        monkeypatch.setattr(controller, "run_on", self.run_on)
        monkeypatch.setattr(checks, "RETRY_PAUSES_S", (0,))
        monkeypatch.setattr(checks, "_AS_NOBODY", ())
        self.restart()

    def restart(self) -> None:
        self.warden = QuarantineController(self.settings)

    def run_on(self, host: str, _command: str, stdin: str) -> str:
        if host in self.silent:
            raise HostError(f"{host}: no answer")
        self.told[host] = json.loads(stdin)
        return ""

    def start(self, network: int = 0, more: str = "") -> int:
        number = self.ada(
            "one.vm.allocate", f"CPU=1\nMEMORY=64\nNIC=[NETWORK_ID={network}]\n{more}", False
        )
        self.until(number, ACTIVE, 3)
        return number

    def rounds(self, count: int = 2) -> list[str]:
        for _ in range(count):
            problems = list(self.warden.round(self.own, self.now))
            wait([one for _, one in self.warden._checks._running.values()])
        return problems

    def note(self, number: int) -> str:
        return self.vm(number).findtext(f"USER_TEMPLATE/{NOTE}")

    @property
    def free(self) -> list[str]:
        assert self.told["node0"] == self.told["node1"]
        return self.told["node0"]["free"]

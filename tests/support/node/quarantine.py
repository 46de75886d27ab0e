"""A site with a quarantine network."""

from __future__ import annotations

import json
import time
from concurrent.futures import wait

from b2ct.shared.node import client
from b2ct.shared.node.hypervisors import HostError
from b2ct.shared.node.programs.jail import checks, controller
from b2ct.shared.node.programs.jail.controller import NOTE, QuarantineController
from b2ct.shared.node.vms import ACTIVE
from tests.support.ansible import role_settings
from tests.support.opennebula.client import LOGIN, Client

DAY = 86400
NETWORK = 'NAME={0}\nVN_MAD=fw\nBRIDGE={0}\nAR=[TYPE=IP4,IP="10.{1}.0.2",SIZE=9]'


class QuarantineSite(Client):
    """A cloud with two hosts, a quarantine network (0), an open network (1) and the controller."""

    def __init__(self, oned, monkeypatch) -> None:
        """Create the user ada, the hosts and networks, and a controller with fake host commands.

        The default security check is the command ``false``, so no VM passes it. ``own`` is the
        controller's oned client.
        """
        super().__init__(oned)
        self("one.user.allocate", "ada", "a-long-password", "core", [1])
        self.ada = Client(oned, "ada:a-long-password")
        self.own = client.Client(oned.endpoint, login=LOGIN)
        for index, name in enumerate(("jailed", "open")):
            self("one.host.allocate", f"node{index}", "kvm", "kvm", -1)
            self("one.vn.chmod", self("one.vn.allocate", NETWORK.format(name, index), -1), *[1] * 9)
        self.settings = role_settings.settings(
            "jail",
            jail_bridges=["jailed"],
            jail_networks=["jailed"],
            jail_check="false",
            jail_check_minutes=1,
            jail_mirrors=[["192.0.2.8", 80]],
            jail_scanners=["10.0.0.1"],
        )
        self.sent_to_host = {}
        self.unreachable_hosts = set()
        self.now = int(time.time())
        monkeypatch.setattr(controller, "run_on", self.run_on)
        monkeypatch.setattr(checks, "RETRY_PAUSES_S", (0,))
        monkeypatch.setattr(checks, "_AS_NOBODY", ())
        self.restart()

    def restart(self) -> None:
        """Replace the controller with a new instance, as a restart of its service would."""
        self.controller = QuarantineController(self.settings)

    def run_on(self, host: str, _command: str, stdin: str) -> str:
        """Fake a command on a hypervisor: record its JSON input, or fail if it is unreachable."""
        if host in self.unreachable_hosts:
            raise HostError(f"{host}: no answer")
        self.sent_to_host[host] = json.loads(stdin)
        return ""

    def start(self, network_id: int = 0, extra_template: str = "") -> int:
        """Start a VM of the user ada on a network, wait until it runs, and return its ID."""
        vm_id = self.ada(
            "one.vm.allocate",
            f"CPU=1\nMEMORY=64\nNIC=[NETWORK_ID={network_id}]\n{extra_template}",
            False,
        )
        self.wait_for_state(vm_id, ACTIVE, 3)
        return vm_id

    def run_rounds(self, count: int = 2) -> list[str]:
        """Run controller rounds, waiting for their checks; return the last round's problems.

        A round starts the VMs' checks in the background, and only a later round sees their results.
        That is why the default is two rounds.
        """
        for _ in range(count):
            problems = list(self.controller.round(self.own, self.now))
            wait([future for _, future in self.controller._checks._running.values()])
        return problems

    def note(self, vm_id: int) -> str:
        """Return the attribute in which the controller keeps a VM's quarantine state."""
        return self.vm(vm_id).findtext(f"USER_TEMPLATE/{NOTE}")

    @property
    def free(self) -> list[str]:
        """The VM NICs released from quarantine, as last sent to the hosts; both must agree."""
        assert self.sent_to_host["node0"] == self.sent_to_host["node1"]
        return self.sent_to_host["node0"]["free"]

"""Start real VMs on the hypervisor, doing the drivers' work that the mock OpenNebula omits."""

from __future__ import annotations

import json
import shlex
import shutil
from base64 import b64decode, b64encode
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from b2ct.shared.node.programs.jail.gate import HOOK
from tests.lab.runs import until
from tests.lab.services.clients import call, read
from tests.lab.services.nodes import HYPERVISOR, current_lab, run_on
from tests.opennebula import small_guest
from tests.opennebula.first_site import FOLDER, run

_DISK = FOLDER / "guest.qcow2"
#: The folder /srv of the hypervisor.
_SRV = FOLDER / "lab" / HYPERVISOR / "root/srv"


def build_guest() -> None:
    small_guest.build(_DISK)


@dataclass(frozen=True)
class GuestVm:
    """A VM of the mock OpenNebula, run by libvirt and controlled through the guest agent."""

    id: int

    def info_text(self, path: str) -> str:
        """Return the text at an XPath in the VM's XML, or "" if there is none."""
        return read("vm.info", self.id).findtext(path, "")

    @property
    def address(self) -> str:
        return self.info_text("TEMPLATE/NIC/IP")

    @property
    def verdict(self) -> str:
        """The VM's quarantine state: it starts with "shut" if quarantined, "free" if released."""
        return self.info_text("USER_TEMPLATE/B2CT_JAIL")

    def boot(self) -> None:
        """Run the quarantine's network hook, start the VM in libvirt and wait for its agent."""
        if not (_SRV / _DISK.name).exists():
            shutil.copy(_DISK, _SRV)
        (FOLDER / "context.sh").write_text(f"ETH0_IP={self.address}\nETH0_MASK=255.255.252.0\n")
        run("xorrisofs", "-r", "-o", _SRV / f"context-{self.id}.iso", "context.sh")
        domain = Path(__file__).with_name("domain.xml").read_text()
        bridge = self.info_text("TEMPLATE/NIC/BRIDGE")
        (_SRV / "domain.xml").write_text(domain.format(id=self.id, bridge=bridge))
        vm_xml_base64 = b64encode(call("vm.info", self.id).encode()).decode()
        run_on(HYPERVISOR, f"echo {vm_xml_base64} | runuser -u oneadmin -- {HOOK.format('fw')}")
        run_on(HYPERVISOR, f"virsh domid one-{self.id} || virsh create /srv/domain.xml")
        ping = self._agent_command("guest-ping", {})
        until(
            "its agent answers",
            lambda: current_lab().run(HYPERVISOR, ping).returncode == 0,
            pause_s=3,
        )
        self.sh("ip route replace default via 10.213.0.1")

    def _agent_command(self, name: str, arguments: dict[str, Any]) -> str:
        request = json.dumps({"execute": name, "arguments": arguments})
        return f"virsh qemu-agent-command one-{self.id} {shlex.quote(request)}"

    def _ask_agent(self, name: str, arguments: dict[str, Any]) -> Any:
        return json.loads(run_on(HYPERVISOR, self._agent_command(name, arguments)))["return"]

    def sh(self, script: str) -> str:
        """Run a script through the guest agent; return its output, whatever its exit code.

        This needs no network, so it also works in quarantine.
        """
        command = {"path": "/bin/sh", "arg": ["-c", script], "capture-output": True}
        process = self._ask_agent("guest-exec", command)
        status: dict[str, Any] = {}

        def has_exited() -> bool:
            status.update(self._ask_agent("guest-exec-status", process))
            return bool(status["exited"])

        until("the script ends", has_exited)
        return b64decode(status.get("out-data", "")).decode().strip()

    def reaches(self, address: str, port: int) -> bool:
        """Return whether the VM can open a TCP connection to this address and port."""
        return int(self.sh(f"nc -w 8 {address} {port} -e true; echo $?")) == 0

    def open_forbidden_port(self) -> None:
        """Listen on port 23, which makes the VM fail the quarantine check."""
        self.sh("setsid /bin/nc -ll -p 23 -e true </dev/null >/dev/null 2>&1 &")
        until("the port is open", lambda: self.reaches("127.0.0.1", 23))

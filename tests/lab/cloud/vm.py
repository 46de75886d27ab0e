"""Control a VM of the lab cloud: its state, an SSH shell, and records that detect data loss."""

from __future__ import annotations

import os
import re
import shlex
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from pathlib import Path
from xml.etree.ElementTree import Element

from b2ct.lab.inventory import KEY_FILE
from tests.lab.cloud.cloud import TIMEOUT_S, LabCloud, until
from tests.lab.cloud.variants import BEACON_RECEIVER, HOSTS, NAT_NETWORK, TEMPLATE
from tests.lab.runs import log_progress

#: STATE and LCM_STATE, as in OpenNebula's include/VirtualMachine.h.
RUNNING = ("3", "3")
DONE = ("6", "0")
POWEROFF = ("8", "0")
UNDEPLOYED = ("9", "0")
#: The values of LCM_STATE whose names end in FAILURE.
_FAILURE_STATES = {str(number) for number in (*range(36, 43), 44, *range(46, 51), 61)}
_SSH_OPTIONS = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes",
                "ConnectTimeout=120", "IdentitiesOnly=yes", "LogLevel=ERROR")  # fmt: skip
_WRITER_SCRIPT = Path(__file__).with_name("writer.sh")
_SYSLOG_PORT = 514


@dataclass(frozen=True)
class Vm:
    """An OpenNebula VM in the lab cloud."""

    cloud: LabCloud
    id: int

    @classmethod
    def start(cls, cloud: LabCloud, name: str, attributes: str = "") -> Vm:
        """Instantiate the test template with extra attributes, and wait until SSH works."""
        template_id = cloud.id_of("templatepool", TEMPLATE, -2, -1, -1)
        vm = cls(
            cloud, cloud.call("template.instantiate", template_id, name, False, attributes, False)
        )
        vm.await_login()
        return vm

    @classmethod
    def all(cls, cloud: LabCloud) -> list[Vm]:
        pool = cloud.read("vmpool.info", -2, -1, -1, -1)
        return [cls(cloud, int(vm.findtext("ID", ""))) for vm in pool]

    def info(self) -> Element:
        return self.cloud.read("vm.info", self.id)

    def info_text(self, path: str) -> str:
        """Return the text at an XPath in the VM's XML, or "" if there is none."""
        return self.info().findtext(path, "")

    @cached_property
    def address(self) -> str:
        return self.info_text("TEMPLATE/NIC/IP")

    @cached_property
    def is_behind_nat(self) -> bool:
        return self.info_text("TEMPLATE/NIC/NETWORK") == NAT_NETWORK

    def state(self) -> tuple[str, str]:
        """Return the VM's STATE and LCM_STATE."""
        info = self.info()
        return info.findtext("STATE", ""), info.findtext("LCM_STATE", "")

    def host(self) -> str:
        """Return the name of the host on which OpenNebula has placed the VM."""
        return self.info_text("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME").partition(".")[0]

    def other_host_id(self) -> int:
        """Return the ID of the host that the VM is not on."""
        current_id = self.info_text("HISTORY_RECORDS/HISTORY[last()]/HID")
        host_ids = [host.findtext("ID", "") for host in self.cloud.read("hostpool.info")]
        (other_id,) = set(host_ids) - {current_id}
        return int(other_id)

    def hosts_with_a_process(self) -> list[str]:
        """Return the hosts that actually run a QEMU process for this VM."""
        command = f"pgrep -f '[g]uest=one-{self.id},' || true"
        return [host for host in HOSTS if self.cloud.output_of(host, command)]

    def await_state(self, expected: tuple[str, str]) -> None:
        """Wait until the VM has this state; fail at once if it enters a failure state."""

        def is_reached() -> bool:
            state = self.state()
            assert state[1] not in _FAILURE_STATES, self.info_text("USER_TEMPLATE/ERROR")
            return state == expected

        waited = until(f"VM {self.id} has the state {expected}", is_reached)
        log_progress(f"VM {self.id} has the state {expected} after {waited:.0f} s")

    def act(self, action: str, expected: tuple[str, str]) -> None:
        """Trigger an OpenNebula action on the VM, and wait for the expected state."""
        self.cloud.call("vm.action", action, self.id)
        self.await_state(expected)

    def await_login(self) -> None:
        self.await_state(RUNNING)
        waited = until(f"VM {self.id} accepts ssh", lambda: self._run("true").returncode == 0)
        log_progress(f"VM {self.id} accepts ssh after {waited:.0f} s")

    def _ssh(self, command: str) -> list[str]:
        options = [f"-o{option}" for option in _SSH_OPTIONS]
        key = os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
        ssh = ["ssh", "-i", key, *options]
        if self.is_behind_nat:
            lab = self.cloud.lab
            gateway = f"{lab.running.user}@{self.cloud.address}"
            jump = ["ssh", "-i", str(lab.folder / KEY_FILE), *options, "-W", "%h:%p", gateway]
            ssh.append(f"-oProxyCommand={shlex.join(jump)}")
        return [*ssh, f"root@{self.address}", command]

    def _run(self, command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._ssh(command),
            input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False,
        )  # fmt: skip

    def shell(self, command: str, stdin: str = "") -> str:
        """Run a command in the guest over SSH, assert success and return its output."""
        result = self._run(command, stdin)
        assert result.returncode == 0, f"VM {self.id}: {command}: {result.stderr}"
        return result.stdout.strip()

    @contextmanager
    def attached(self, image_id: int) -> Iterator[str]:
        """Attach an image for the duration of the block, and yield its device in the guest."""
        self.cloud.call("vm.attach", self.id, f"DISK=[IMAGE_ID={image_id}]")
        self.await_state(RUNNING)
        disk_id = self.info_text(f"TEMPLATE/DISK[IMAGE_ID='{image_id}']/DISK_ID")
        assert disk_id, self.info_text("USER_TEMPLATE/ERROR")
        until("the guest sees the disk", lambda: self._run("ls /dev/vd[b-z]").returncode == 0)
        yield self.shell("ls /dev/vd[b-z]")
        self.cloud.call("vm.detach", self.id, int(disk_id))
        self.await_state(RUNNING)
        self.cloud.await_image(image_id)

    # --- records -----------------------------------------------------------------------------

    @property
    def _acknowledged_file(self) -> Path:
        return self.cloud.folder / f"acknowledged-{self.id}"

    def acknowledged(self) -> list[int]:
        """Return the numbers of the records that the guest has ever reported as synced."""
        self._acknowledged_file.touch()
        return [int(line) for line in self._acknowledged_file.read_text().split()]

    def await_records(self, count: int = 5) -> None:
        """Wait until the guest has acknowledged ``count`` more records."""
        expected = len(self.acknowledged()) + count
        until(f"{count} more records", lambda: len(self.acknowledged()) >= expected)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Have the guest write numbered records to its system disk during the block.

        The guest reports each record once it is synced, so that ``lost_records`` can later find the
        missing ones.
        """
        # The previous writer may have synced one more record than it reported.
        first_record = max(self.acknowledged(), default=-2) + 2
        with _WRITER_SCRIPT.open() as script, self._acknowledged_file.open("a") as acknowledged_log:
            command = self._ssh(f"sh -s write /dev/vda {first_record}")
            writer = subprocess.Popen(command, stdin=script, stdout=acknowledged_log)
        try:
            self.await_records()
            yield
        finally:
            writer.kill()
            writer.wait()

    def lost_records(self) -> list[int]:
        """Return the numbers of the acknowledged records that are missing from the disk."""
        acknowledged = self.acknowledged()
        text = self.shell(f"sh -s read /dev/vda {max(acknowledged)}", _WRITER_SCRIPT.read_text())
        stored = {int(number) for number in re.findall(r"record (\d+)", text)}
        log_progress(
            f"{len(acknowledged)} records are acknowledged, and {len(stored)} are on the disk"
        )
        return sorted(set(acknowledged) - stored)


class BeaconListener:
    """Collect the UDP beacons from a VM's beacon.sh, to detect reboots and duplicate VMs."""

    def __init__(self, vm: Vm) -> None:
        self._sender = vm.address
        self._received: list[tuple[str, int]] = []
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def __enter__(self) -> BeaconListener:
        self._socket.bind((BEACON_RECEIVER, _SYSLOG_PORT))
        threading.Thread(target=self._listen, daemon=True).start()
        self.await_more()
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def _listen(self) -> None:
        """Record the boot ID and sequence number of each beacon, until the socket is closed."""
        with suppress(OSError):
            while True:
                message, (sender, _) = self._socket.recvfrom(1024)
                match = re.search(r"beacon (\S+) (\d+)", message.decode())
                if match and sender == self._sender:
                    self._received.append((match[1], int(match[2])))

    def await_more(self) -> None:
        """Wait for five more beacons."""
        expected = len(self._received) + 5
        until("the VM sends beacons", lambda: len(self._received) >= expected)

    def boot_count(self) -> int:
        """Return the number of boots seen; two simultaneous copies of the VM give a high count.

        A beacon is (boot ID, sequence number). Each change of the boot ID counts, and so does each
        duplicate beacon, which a copy left by a migration would send.
        """
        self.await_more()
        boots = [boot for boot, _ in groupby(self._received, key=lambda beacon: beacon[0])]
        repeated = len(self._received) - len(set(self._received))
        return len(boots) + repeated

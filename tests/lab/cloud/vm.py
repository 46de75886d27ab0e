"""A VM of the cloud: its states, its shell, and the records that it writes."""

from __future__ import annotations

import os
import re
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

from tests.lab.cloud.cloud import PATIENCE_S, Cloud, until
from tests.lab.cloud.variants import GATEWAY, HOSTS, TEMPLATE
from tests.lab.runs import told

#: STATE and LCM_STATE, as in OpenNebula's include/VirtualMachine.h.
RUNNING = ("3", "3")
DONE = ("6", "0")
POWEROFF = ("8", "0")
UNDEPLOYED = ("9", "0")
#: The values of LCM_STATE whose names end in FAILURE.
_FAILURES = {str(number) for number in (*range(36, 43), 44, *range(46, 51), 61)}
_SSH = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes",
        "ConnectTimeout=120", "IdentitiesOnly=yes", "LogLevel=ERROR")  # fmt: skip
_WRITER = Path(__file__).with_name("writer.sh")
_SYSLOG_PORT = 514


@dataclass(frozen=True)
class Vm:
    cloud: Cloud
    id: int

    @classmethod
    def start(cls, cloud: Cloud, name: str, attributes: str = "") -> Vm:
        template = cloud.id_of("templatepool", TEMPLATE, -2, -1, -1)
        vm = cls(
            cloud, cloud.call("template.instantiate", template, name, False, attributes, False)
        )
        vm.await_login()
        return vm

    @classmethod
    def all(cls, cloud: Cloud) -> list[Vm]:
        pool = cloud.read("vmpool.info", -2, -1, -1, -1)
        return [cls(cloud, int(vm.findtext("ID", ""))) for vm in pool]

    def info(self) -> Element:
        return self.cloud.read("vm.info", self.id)

    def shown(self, path: str) -> str:
        return self.info().findtext(path, "")

    @cached_property
    def address(self) -> str:
        return self.shown("TEMPLATE/NIC/IP")

    def state(self) -> tuple[str, str]:
        info = self.info()
        return info.findtext("STATE", ""), info.findtext("LCM_STATE", "")

    def host(self) -> str:
        """Return the node that OpenNebula has the VM on."""
        return self.shown("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME").partition(".")[0]

    def other_host(self) -> int:
        """Return the ID of the host that the VM is not on."""
        own = self.shown("HISTORY_RECORDS/HISTORY[last()]/HID")
        hosts = [host.findtext("ID", "") for host in self.cloud.read("hostpool.info")]
        (other,) = set(hosts) - {own}
        return int(other)

    def hosts_with_a_process(self) -> list[str]:
        command = f"pgrep -f '[g]uest=one-{self.id},' || true"
        return [host for host in HOSTS if self.cloud.said(host, command)]

    def await_state(self, expected: tuple[str, str]) -> None:
        def is_reached() -> bool:
            state = self.state()
            assert state[1] not in _FAILURES, self.shown("USER_TEMPLATE/ERROR")
            return state == expected

        waited = until(f"VM {self.id} has the state {expected}", is_reached)
        told(f"VM {self.id} has the state {expected} after {waited:.0f} s")

    def act(self, action: str, expected: tuple[str, str]) -> None:
        self.cloud.call("vm.action", action, self.id)
        self.await_state(expected)

    def await_login(self) -> None:
        self.await_state(RUNNING)
        waited = until(f"VM {self.id} accepts ssh", lambda: self._run("true").returncode == 0)
        told(f"VM {self.id} accepts ssh after {waited:.0f} s")

    def _ssh(self, command: str) -> list[str]:
        options = [f"-o{option}" for option in _SSH]
        key = os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
        return ["ssh", "-i", key, *options, f"root@{self.address}", command]

    def _run(self, command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._ssh(command),
            input=stdin, capture_output=True, text=True, timeout=PATIENCE_S, check=False,
        )  # fmt: skip

    def shell(self, command: str, stdin: str = "") -> str:
        done = self._run(command, stdin)
        assert done.returncode == 0, f"VM {self.id}: {command}: {done.stderr}"
        return done.stdout.strip()

    @contextmanager
    def attached(self, image: int) -> Iterator[str]:
        """Attach an image, and return its device in the guest."""
        self.cloud.call("vm.attach", self.id, f"DISK=[IMAGE_ID={image}]")
        self.await_state(RUNNING)
        disk = self.shown(f"TEMPLATE/DISK[IMAGE_ID='{image}']/DISK_ID")
        assert disk, self.shown("USER_TEMPLATE/ERROR")
        until("the guest sees the disk", lambda: self._run("ls /dev/vd[b-z]").returncode == 0)
        yield self.shell("ls /dev/vd[b-z]")
        self.cloud.call("vm.detach", self.id, int(disk))
        self.await_state(RUNNING)
        self.cloud.await_image(image)

    # --- records -----------------------------------------------------------------------------

    @property
    def _acknowledged_file(self) -> Path:
        return self.cloud.folder / f"acknowledged-{self.id}"

    def acknowledged(self) -> list[int]:
        """Return the numbers of the records that the guest has ever reported as synced."""
        self._acknowledged_file.touch()
        return [int(line) for line in self._acknowledged_file.read_text().split()]

    def await_records(self, count: int = 5) -> None:
        expected = len(self.acknowledged()) + count
        until(f"{count} more records", lambda: len(self.acknowledged()) >= expected)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Let the guest write records to its system disk."""
        # The last writer may have synced one more than it has reported.
        first = max(self.acknowledged(), default=-2) + 2
        with _WRITER.open() as script, self._acknowledged_file.open("a") as numbers:
            command = self._ssh(f"sh -s write /dev/vda {first}")
            writer = subprocess.Popen(command, stdin=script, stdout=numbers)
        try:
            self.await_records()
            yield
        finally:
            writer.kill()
            writer.wait()

    def lost_records(self) -> list[int]:
        acknowledged = self.acknowledged()
        text = self.shell(f"sh -s read /dev/vda {max(acknowledged)}", _WRITER.read_text())
        stored = {int(number) for number in re.findall(r"record (\d+)", text)}
        told(f"{len(acknowledged)} records are acknowledged, and {len(stored)} are on the disk")
        return sorted(set(acknowledged) - stored)


class Beacons:
    """Listens to beacon.sh of a VM."""

    def __init__(self, vm: Vm) -> None:
        self._sender = vm.address
        self._heard: list[tuple[str, int]] = []
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def __enter__(self) -> Beacons:
        self._socket.bind((GATEWAY, _SYSLOG_PORT))
        threading.Thread(target=self._listen, daemon=True).start()
        self.await_more()
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def _listen(self) -> None:
        with suppress(OSError):
            while True:
                message, (sender, _) = self._socket.recvfrom(1024)
                found = re.search(r"beacon (\S+) (\d+)", message.decode())
                if found and sender == self._sender:
                    self._heard.append((found[1], int(found[2])))

    def await_more(self) -> None:
        expected = len(self._heard) + 5
        until("the VM sends beacons", lambda: len(self._heard) >= expected)

    def runs(self) -> int:
        """Return how often the VM was heard to run. Two copies at a time give a high number."""
        self.await_more()
        boots = [boot for boot, _ in groupby(self._heard, key=lambda beacon: beacon[0])]
        repeated = len(self._heard) - len(set(self._heard))
        return len(boots) + repeated

"""An ordinary user of a scenario's cloud, with its CLI, its EC2 API and the small guest."""

from __future__ import annotations

import os
import subprocess
from xml.etree import ElementTree

import boto3

from tests.opennebula.first_site import FOLDER, FRONTEND_IP, oneadmin, run, run_unchecked
from tests.support.waiting import until

URL = f"https://{FRONTEND_IP}/ec2/"
EC2_SECRET = "not-a-real-key-for-ec2"


def as_user(name: str, command: str) -> subprocess.CompletedProcess[str]:
    """Run an OpenNebula CLI command on control1 with the named user's credentials."""
    script = f"echo {name}:password-of-{name} >/tmp/{name}; ONE_AUTH=/tmp/{name} {command}"
    return run_unchecked("podman", "exec", "control1", "sh", "-c", script)


def ec2(user: str = "ada", url: str = URL):
    """Return a boto3 client that calls the site's EC2 gateway as ``user``."""
    return boto3.client(
        "ec2", endpoint_url=url, region_name="one", verify=str(FOLDER / "ca.pem"),
        aws_access_key_id=user, aws_secret_access_key=EC2_SECRET,
    )  # fmt: skip


class Guest:
    """A VM of the scenario's cloud, which tests log in to over ssh."""

    def __init__(self, vm_id: int | str, key: str = "") -> None:
        self.id = int(vm_id)
        self.key = key or os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
        self.address = self.xml_value("TEMPLATE/NIC/IP")

    @classmethod
    def find_or_start(cls, user: str, name: str) -> Guest:
        """Return the user's VM of this name; instantiate it if it does not exist."""
        pool = ElementTree.fromstring(oneadmin("onevm list --xml"))
        if vm_id := pool.findtext(f"VM[UNAME='{user}'][NAME='{name}']/ID"):
            return cls(vm_id)
        result = as_user(user, f"onetemplate instantiate debian-13 --name {name}")
        assert result.returncode == 0, result.stdout + result.stderr
        return cls(result.stdout.split()[-1])

    def xml_value(self, path: str) -> str:
        """Return the text at ``path`` in the output of ``onevm show --xml``."""
        return ElementTree.fromstring(oneadmin(f"onevm show --xml {self.id}")).findtext(path, "")

    def ssh(self, command: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the guest as root, connecting from control1's network namespace.

        The control node scans quarantined VMs, so it can reach them too.
        """
        options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes",
                   "ConnectTimeout=20", "IdentitiesOnly=yes", "ServerAliveInterval=5")  # fmt: skip
        pid = run("podman", "inspect", "--format={{.State.Pid}}", "control1").strip()
        flags = [f"-o{option}" for option in options]
        login = ["ssh", "-i", self.key, *flags, f"root@{self.address}"]
        return run_unchecked("nsenter", "--net", f"--target={pid}", *login, command)

    def wait_for_ssh(self) -> None:
        until("the guest answers", lambda: self.ssh("true").returncode == 0, pause_s=2)

    def reaches(self, address: str, port: int) -> bool:
        """Return whether the guest can open a TCP connection to the address and port."""
        exit_code = self.ssh(f"timeout 8 nc {address} {port} -e true; echo $?").stdout.strip()
        assert exit_code, "the guest does not answer"
        return exit_code == "0"

    def is_released(self) -> bool:
        """Return whether the VM has been released from quarantine."""
        return self.xml_value("USER_TEMPLATE/B2CT_JAIL").startswith("free")

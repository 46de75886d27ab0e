"""An ordinary user of a scenario's cloud, with its CLI, its EC2 API and the small guest."""

from __future__ import annotations

import os
import subprocess
from xml.etree import ElementTree

import boto3

from tests.opennebula.first_site import FOLDER, FRONT, attempt, oneadmin, run
from tests.support.waiting import until

URL = f"https://{FRONT}/ec2/"
EC2_SECRET = "not-a-real-key-for-ec2"


def as_user(name: str, command: str) -> subprocess.CompletedProcess[str]:
    script = f"echo {name}:password-of-{name} >/tmp/{name}; ONE_AUTH=/tmp/{name} {command}"
    return attempt("podman", "exec", "control1", "sh", "-c", script)


def ec2(user: str = "ada", url: str = URL):
    return boto3.client(
        "ec2", endpoint_url=url, region_name="one", verify=str(FOLDER / "ca.pem"),
        aws_access_key_id=user, aws_secret_access_key=EC2_SECRET,
    )  # fmt: skip


class Guest:
    def __init__(self, number: int | str, key: str = "") -> None:
        self.id = int(number)
        self.key = key or os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
        self.address = self.shown("TEMPLATE/NIC/IP")

    @classmethod
    def of(cls, user: str, name: str) -> Guest:
        """Return a user's machine, which is started if it is not there."""
        pool = ElementTree.fromstring(oneadmin("onevm list --xml"))
        if number := pool.findtext(f"VM[UNAME='{user}'][NAME='{name}']/ID"):
            return cls(number)
        done = as_user(user, f"onetemplate instantiate debian-13 --name {name}")
        assert done.returncode == 0, done.stdout + done.stderr
        return cls(done.stdout.split()[-1])

    def shown(self, path: str) -> str:
        return ElementTree.fromstring(oneadmin(f"onevm show --xml {self.id}")).findtext(path, "")

    def ssh(self, command: str) -> subprocess.CompletedProcess[str]:
        """From the control node, which is the scanner."""
        options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes",
                   "ConnectTimeout=20", "IdentitiesOnly=yes", "ServerAliveInterval=5")  # fmt: skip
        pid = run("podman", "inspect", "--format={{.State.Pid}}", "control1").strip()
        flags = [f"-o{option}" for option in options]
        login = ["ssh", "-i", self.key, *flags, f"root@{self.address}"]
        return attempt("nsenter", "--net", f"--target={pid}", *login, command)

    def answers(self) -> None:
        until("the guest answers", lambda: self.ssh("true").returncode == 0, pause_s=2)

    def reaches(self, address: str, port: int) -> bool:
        code = self.ssh(f"timeout 8 nc {address} {port} -e true; echo $?").stdout.strip()
        assert code, "the guest does not answer"
        return code == "0"

    def is_free(self) -> bool:
        return self.shown("USER_TEMPLATE/B2CT_JAIL").startswith("free")

"""The EC2 gateway running in this process, in front of the fake oned."""

from __future__ import annotations

import contextlib
import tempfile
import threading
from collections.abc import Iterator

import boto3
from botocore.config import Config

from b2ct.shared.node.programs.ec2.catalogue import image_id
from b2ct.shared.node.programs.ec2.gateway import Gateway
from b2ct.shared.node.programs.ec2.server import Server
from tests.support.ansible import role_settings
from tests.support.opennebula.client import Client

PASSWORD = "a-long-password"
USERS = ("ada", "bob")
SECRETS = {name: f"the-secret-key-of-{name}" for name in USERS}
SINGLE_INSTANCE = {
    "ImageId": image_id("debian"),
    "InstanceType": "small",
    "MinCount": 1,
    "MaxCount": 1,
}
_TEMPLATE = """NAME=small
CPU=0.1
MEMORY=64
DISK=[IMAGE="other",IMAGE_UNAME="oneadmin",SIZE=200]
CONTEXT=[NETWORK="YES",OWN="kept",USER_DATA="the template's"]"""


class Ec2Site(Client):
    """A cloud with two users, two images, a template and a host."""

    def __init__(self, oned) -> None:
        """Create the cloud's objects in oned, and the settings of the EC2 gateway.

        ``asked`` is a temporary folder for the gateway's launch markers.
        """
        super().__init__(oned)
        self.users = {
            name: self("one.user.allocate", name, PASSWORD, "core", [1]) for name in USERS
        }
        self("one.host.allocate", "node1", "kvm", "kvm", -1)
        for name in ("debian", "other"):
            image_oid = self("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=100", 1)
            self("one.image.chtype", image_oid, "OS")
            self.share("image", image_oid)
        self.share("template", self("one.template.allocate", _TEMPLATE))
        self.asked = tempfile.TemporaryDirectory()
        passwords = dict.fromkeys(USERS, PASSWORD)
        self.settings = role_settings.settings(
            "ec2",
            ec2_endpoint=oned.endpoint,
            ec2_users=list(SECRETS),
            ec2_secrets=SECRETS,
            ec2_passwords=passwords,
        )
        self.settings["asked"] = self.asked.name

    def share(self, kind: str, object_id: int) -> None:
        """Give all users the USE permission on an object; -1 keeps the owner and group bits."""
        self(f"one.{kind}.chmod", object_id, *[-1] * 6, 1, 0, 0)

    @contextlib.contextmanager
    def serving(self) -> Iterator[None]:
        """Run the gateway on a free port during a block; sets ``port`` and ``url``."""
        with Server(0, Gateway(self.settings)) as self.server:
            threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
            self.port = self.server.server_address[1]
            self.url = f"http://127.0.0.1:{self.port}/ec2/"
            try:
                yield
            finally:
                self.server.shutdown()
                self.asked.cleanup()

    def boto(self, user: str = "ada", secret: str = "", attempts: int = 1, **options):
        """Return a boto3 EC2 client that connects to the gateway as this user."""
        return boto3.client(
            "ec2", **{"endpoint_url": self.url} | options, region_name="one",
            aws_access_key_id=user, aws_secret_access_key=secret or SECRETS[user],
            config=Config(retries={"total_max_attempts": attempts}, proxies={}),
        )  # fmt: skip

    @property
    def vms(self) -> list[dict]:
        return list(self.oned.world.pool("vm").values())

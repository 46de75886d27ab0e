"""The APIs at the pair's virtual IP, as the admin and a user call them."""

from __future__ import annotations

import ssl
import xmlrpc.client
from typing import Any
from xml.etree import ElementTree

from tests.opennebula import cloud_user
from tests.opennebula.first_site import FOLDER

VIP = "10.20.0.5"
CA = FOLDER / "ca.pem"
USER = "grace"
PASSWORDS = {"oneadmin": "of-the-admin-123", USER: "of-the-user-1234"}


def tls() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=CA)


def attempt(method: str, *arguments: object, user: str = USER) -> list[Any]:
    with xmlrpc.client.ServerProxy(f"https://{VIP}/RPC2", context=tls()) as proxy:
        return list(getattr(proxy, f"one.{method}")(f"{user}:{PASSWORDS[user]}", *arguments))


def call(method: str, *arguments: object, user: str = USER) -> Any:
    succeeded, result, *_ = attempt(method, *arguments, user=user)
    assert succeeded, result
    return result


def read(method: str, *arguments: object) -> ElementTree.Element:
    return ElementTree.fromstring(call(method, *arguments))


def ec2() -> Any:
    return cloud_user.ec2(USER, f"https://{VIP}/ec2/")


def run_instance(token: str) -> str:
    """Start a VM through EC2, and return its instance ID."""
    client = ec2()
    (image,) = client.describe_images()["Images"]
    reservation = client.run_instances(
        ImageId=image["ImageId"], InstanceType="small", MinCount=1, MaxCount=1, ClientToken=token
    )
    return str(reservation["Instances"][0]["InstanceId"])

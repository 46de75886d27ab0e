"""Clients for the XML-RPC and EC2 APIs at the pair's virtual IP, as the admin or a user."""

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


def tls_context() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=CA)


def try_call(method: str, *arguments: object, user: str = USER) -> list[Any]:
    """Call an XML-RPC method of oned and return its raw response, even on failure."""
    with xmlrpc.client.ServerProxy(f"https://{VIP}/RPC2", context=tls_context()) as proxy:
        return list(getattr(proxy, f"one.{method}")(f"{user}:{PASSWORDS[user]}", *arguments))


def call(method: str, *arguments: object, user: str = USER) -> Any:
    """Call an XML-RPC method of oned, assert success and return the result."""
    succeeded, result, *_ = try_call(method, *arguments, user=user)
    assert succeeded, result
    return result


def read(method: str, *arguments: object) -> ElementTree.Element:
    """Call an XML-RPC method of oned and parse the XML that it returns."""
    return ElementTree.fromstring(call(method, *arguments))


def ec2_client() -> Any:
    return cloud_user.ec2(USER, f"https://{VIP}/ec2/")


def run_instance(token: str) -> str:
    """Start a VM through EC2, and return its instance ID."""
    client = ec2_client()
    (image,) = client.describe_images()["Images"]
    reservation = client.run_instances(
        ImageId=image["ImageId"], InstanceType="small", MinCount=1, MaxCount=1, ClientToken=token
    )
    return str(reservation["Instances"][0]["InstanceId"])

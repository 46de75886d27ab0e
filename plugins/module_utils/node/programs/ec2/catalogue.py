"""Images, and instance types, which are OpenNebula's templates."""

import hashlib
from xml.etree.ElementTree import Element

from ...ours import find_own
from ...pools import read_pool
from ...user_text import amount_of, number_of, text_of
from .account import Account
from .filters import filtered, named
from .signature import timestamp
from .wire import Values

ZONE = "one"
#: What clients expect of each image and machine.
PLATFORM = {
    "Architecture": "x86_64",
    "VirtualizationType": "hvm",
    "RootDeviceType": "instance-store",
    "BlockDeviceMappings": [],
}
#: By ``STATE`` of an image (include/Image.h).
_STATES = {1: "available", 2: "available", 5: "failed"}
_IMAGE_FILTERS = {
    "image-id": "ImageId", "name": "Name", "state": "State", "owner-id": "OwnerId",
    "architecture": "Architecture", "virtualization-type": "VirtualizationType",
}  # fmt: skip


def image_id(name: str) -> str:
    """Return the ID of an image. It follows from the name, so it outlives a rebuild."""
    return "ami-" + hashlib.sha256(name.encode()).hexdigest()[:17]


def _by_name(account: Account, kind: str) -> "dict[str, Element]":
    """Return the site's objects and the user's own. Another user could share one of any name."""
    same: dict[str, list[Element]] = {}  # novermin
    for one in read_pool(account.oned.info, f"one.{kind}pool.info", lambda *_: None):
        same.setdefault(text_of(one, "NAME"), []).append(one)
    found = {name: find_own(some, name, *account.owners) for name, some in sorted(same.items())}
    return {name: one for name, one in found.items() if one is not None}


def images(account: Account) -> "dict[str, Element]":
    """Return the images of systems by their ID in EC2."""
    found = _by_name(account, "image")
    return {image_id(name): one for name, one in found.items() if text_of(one, "TYPE") == "0"}


def templates(account: Account) -> "dict[str, Element]":
    """Return the templates by name."""
    return _by_name(account, "template")


def describe_images(account: Account, request: Values) -> Values:
    """Do DescribeImages."""
    found = [
        {
            "ImageId": name,
            "Name": text_of(one, "NAME"),
            "ImageLocation": text_of(one, "NAME"),
            "State": _STATES.get(number_of(one, "STATE"), "pending"),
            "OwnerId": text_of(one, "UNAME"),
            "CreationDate": timestamp(number_of(one, "REGTIME", 0)),
            "ImageType": "machine",
            **PLATFORM,
        }
        for name, one in images(account).items()
    ]
    found = named(found, "ImageId", request.get("ImageIds", []), "InvalidAMIID.NotFound")
    owners = [account.oned.user if one == "self" else one for one in request.get("Owners", [])]
    found = [one for one in found if not owners or one["OwnerId"] in owners]
    return {"Images": filtered(found, request, _IMAGE_FILTERS)}


def describe_instance_types(account: Account, request: Values) -> Values:
    """Do DescribeInstanceTypes."""
    found = [
        {
            "InstanceType": name,
            "VCpuInfo": {"DefaultVCpus": max(int(amount_of(one, "TEMPLATE/VCPU")), 1)},
            "MemoryInfo": {"SizeInMiB": number_of(one, "TEMPLATE/MEMORY", 0)},
            "BurstablePerformanceSupported": False,
        }
        for name, one in templates(account).items()
    ]
    found = named(found, "InstanceType", request.get("InstanceTypes", []), "InvalidInstanceType")
    return {"InstanceTypes": filtered(found, request, {"instance-type": "InstanceType"})}


def describe_addresses(_account: Account, _request: Values) -> Values:
    """Do DescribeAddresses, which libcloud asks with each list of machines."""
    return {"Addresses": []}

"""Images, and instance types, which are OpenNebula's templates."""

import hashlib
import sys
from xml.etree.ElementTree import Element

from ...client import AUTHORIZATION, RefusedError
from ...pools import IMAGE_OWNERS_TYPE, read_documents, read_pool
from ...user_text import amount_of, number_of, text_of, write_template
from .account import ATTRIBUTE, Account, packed, unpacked
from .errors import invalid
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


def _trusted(account: Account, kind: str) -> "list[Element]":
    """Return the site's objects and the user's own, the oldest first. Others may share any name."""
    pool = read_pool(account.oned.info, f"one.{kind}pool.info", lambda *_: None)
    trusted = (element for element in pool if account.trusts(kind, element))
    return sorted(trusted, key=lambda element: number_of(element, "ID"))


def images(account: Account) -> "dict[str, Element]":
    """Return the images of systems by their ID in EC2.

    The ID of a name stays with the owner whose image first had it, so a document of the user
    records the number and owner. Another owner's image of that name gets an ID of its own.
    """
    found = {}
    with account.binding:
        documents = read_documents(account.oned.info, IMAGE_OWNERS_TYPE)
        document = min(documents, key=lambda element: number_of(element, "ID"), default=None)
        stored = {} if document is None else unpacked(document, "TEMPLATE")
        bound = dict(stored)
        for image in _trusted(account, "image"):
            if text_of(image, "TYPE") != "0":
                continue
            name, number, owner = (text_of(image, tag) for tag in ("NAME", "ID", "UNAME"))
            key = image_id(name)
            bound_number, _, bound_owner = bound.get(key, number).partition(" ")
            if key not in found and (number == bound_number or owner == bound_owner):
                bound[key] = f"{number} {owner}"
                found[key] = image
            else:
                found[image_id(f"{owner}/{name}")] = image
        if bound != stored:
            _store_owners(account, document, bound)
    return found


def _store_owners(account: Account, document: "Element | None", bound: Values) -> None:
    text = write_template({"NAME": "b2ct-image-owners", ATTRIBUTE: packed(bound)})
    try:
        if document is None:
            account.oned.call("one.document.allocate", text, IMAGE_OWNERS_TYPE)
        else:
            account.oned.call("one.document.update", number_of(document, "ID"), text, 0)
    except RefusedError as error:
        if error.code != AUTHORIZATION:
            raise
        print(f"{account.oned.user}: image IDs cannot be bound: {error.reason}", file=sys.stderr)


def templates(account: Account) -> "dict[str, Element]":
    """Return the templates by name. Of several, the oldest counts, so a new one replaces none."""
    newest_first = reversed(_trusted(account, "template"))
    by_name = {text_of(template, "NAME"): template for template in newest_first}
    return {name: by_name[name] for name in sorted(by_name)}


def instance_type(account: Account, name: str) -> Element:
    """Return the template of an instance type."""
    template = templates(account).get(name)
    if template is None:
        raise invalid("InstanceType", "must be the name of a template: see DescribeInstanceTypes")
    return template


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
    found.sort(key=lambda image: str(image["Name"]))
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
            # OpenTofu compares this before it changes an instance's type.
            "ProcessorInfo": {"SupportedArchitectures": [PLATFORM["Architecture"]]},
            "BurstablePerformanceSupported": False,
        }
        for name, one in templates(account).items()
    ]
    found = named(found, "InstanceType", request.get("InstanceTypes", []), "InvalidInstanceType")
    return {"InstanceTypes": filtered(found, request, {"instance-type": "InstanceType"})}


def describe_addresses(_account: Account, _request: Values) -> Values:
    """Do DescribeAddresses, which libcloud asks with each list of machines."""
    return {"Addresses": []}

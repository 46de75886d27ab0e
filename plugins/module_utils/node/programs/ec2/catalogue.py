"""Images, and instance types, which are OpenNebula's templates."""

import hashlib
import sys
from xml.etree.ElementTree import Element

from ...client import AUTHORIZATION, RefusedError
from ...pools import IMAGE_OWNERS_TYPE, read_documents, read_pool
from ...user_text import amount_of, number_of, text_of, write_template
from .account import ATTRIBUTE, Account, decode_metadata, encode_metadata
from .errors import invalid_parameter
from .filters import apply_filters, select_by_key
from .signature import timestamp
from .wire import Values

ZONE = "one"
#: Fields that clients expect in each image and instance.
PLATFORM = {
    "Architecture": "x86_64",
    "VirtualizationType": "hvm",
    "RootDeviceType": "instance-store",
    "BlockDeviceMappings": [],
}
#: EC2's image state by OpenNebula's ``STATE`` (include/Image.h).
_IMAGE_STATES = {1: "available", 2: "available", 5: "failed"}
_IMAGE_FILTERS = {
    "image-id": "ImageId", "name": "Name", "state": "State", "owner-id": "OwnerId",
    "architecture": "Architecture", "virtualization-type": "VirtualizationType",
}  # fmt: skip


def image_id(name: str) -> str:
    """Return an image's AMI ID. It is derived from the name, so it survives a rebuild."""
    return "ami-" + hashlib.sha256(name.encode()).hexdigest()[:17]


def _trusted_objects(account: Account, kind: str) -> "list[Element]":
    """Return the site's and the user's own images or templates, oldest first.

    Other users' objects are ignored, because anyone can share an object under any name.
    """
    pool = read_pool(account.oned.info, f"one.{kind}pool.info", lambda *_: None)
    trusted = (element for element in pool if account.trusts(kind, element))
    return sorted(trusted, key=lambda element: number_of(element, "ID"))


def images(account: Account) -> "dict[str, Element]":
    """Return the OS images (``TYPE`` 0) that the user may launch, by their AMI ID.

    An AMI ID is derived from the image's name, and stays bound to the owner whose image first had
    it. A document of the user stores these bindings as "ID OWNER". Another owner's image of that
    name gets a different AMI ID.
    """
    by_ami_id = {}
    with account.image_id_lock:
        documents = read_documents(account.oned.info, IMAGE_OWNERS_TYPE)
        document = min(documents, key=lambda element: number_of(element, "ID"), default=None)
        stored = {} if document is None else decode_metadata(document, "TEMPLATE")
        bindings = dict(stored)
        for image in _trusted_objects(account, "image"):
            if text_of(image, "TYPE") != "0":
                continue
            name, oned_id, owner = (text_of(image, tag) for tag in ("NAME", "ID", "UNAME"))
            ami_id = image_id(name)
            bound_id, _, bound_owner = bindings.get(ami_id, oned_id).partition(" ")
            if ami_id not in by_ami_id and (oned_id == bound_id or owner == bound_owner):
                bindings[ami_id] = f"{oned_id} {owner}"
                by_ami_id[ami_id] = image
            else:
                by_ami_id[image_id(f"{owner}/{name}")] = image
        if bindings != stored:
            _store_owners(account, document, bindings)
    return by_ami_id


def _store_owners(account: Account, document: "Element | None", bindings: Values) -> None:
    """Save in the user's document which image and owner each AMI ID is bound to.

    If the user is not authorized to write documents, only print a warning.
    """
    text = write_template({"NAME": "b2ct-image-owners", ATTRIBUTE: encode_metadata(bindings)})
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
    """Return the templates by name. The oldest wins, so a new one cannot shadow another."""
    newest_first = reversed(_trusted_objects(account, "template"))
    by_name = {text_of(template, "NAME"): template for template in newest_first}
    return {name: by_name[name] for name in sorted(by_name)}


def instance_type(account: Account, name: str) -> Element:
    """Return the template of an instance type."""
    template = templates(account).get(name)
    if template is None:
        raise invalid_parameter(
            "InstanceType", "must be the name of a template: see DescribeInstanceTypes"
        )
    return template


def describe_images(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeImages."""
    descriptions = [
        {
            "ImageId": ami_id,
            "Name": text_of(image, "NAME"),
            "ImageLocation": text_of(image, "NAME"),
            "State": _IMAGE_STATES.get(number_of(image, "STATE"), "pending"),
            "OwnerId": text_of(image, "UNAME"),
            "CreationDate": timestamp(number_of(image, "REGTIME", 0)),
            "ImageType": "machine",
            **PLATFORM,
        }
        for ami_id, image in images(account).items()
    ]
    descriptions.sort(key=lambda image: str(image["Name"]))
    descriptions = select_by_key(
        descriptions, "ImageId", request.get("ImageIds", []), "InvalidAMIID.NotFound"
    )
    owners = [
        account.oned.user if owner == "self" else owner for owner in request.get("Owners", [])
    ]
    descriptions = [image for image in descriptions if not owners or image["OwnerId"] in owners]
    return {"Images": apply_filters(descriptions, request, _IMAGE_FILTERS)}


def describe_instance_types(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeInstanceTypes: each template is an instance type."""
    descriptions = [
        {
            "InstanceType": name,
            "VCpuInfo": {"DefaultVCpus": max(int(amount_of(template, "TEMPLATE/VCPU")), 1)},
            "MemoryInfo": {"SizeInMiB": number_of(template, "TEMPLATE/MEMORY", 0)},
            # OpenTofu compares this before it changes an instance's type.
            "ProcessorInfo": {"SupportedArchitectures": [PLATFORM["Architecture"]]},
            "BurstablePerformanceSupported": False,
        }
        for name, template in templates(account).items()
    ]
    descriptions = select_by_key(
        descriptions, "InstanceType", request.get("InstanceTypes", []), "InvalidInstanceType"
    )
    return {
        "InstanceTypes": apply_filters(descriptions, request, {"instance-type": "InstanceType"})
    }


def describe_addresses(_account: Account, _request: Values) -> Values:
    """Handle DescribeAddresses with an empty list; libcloud calls it when listing VMs."""
    return {"Addresses": []}

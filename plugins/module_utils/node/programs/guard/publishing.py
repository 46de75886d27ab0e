"""What a user may publish as an appliance.

oned checks only the right to create appliances, and then copies any user's image to the marketplace
(MarketPlaceAppAllocateAPI in 7.4.0). Whoever imports the appliance applies the templates in it with
their own rights, which may be an admin's.
"""

import base64
from xml.etree.ElementTree import Element

from ...bans import is_admin
from ...user_text import text_of
from . import templates
from .attributes import single_values, violations
from .questions import Caller
from .table import Table
from .values import RejectionError, check_attribute

#: The ORIGIN_ID of an appliance that is a VM template or a service.
_NO_IMAGE = -1
#: ``TYPE`` of an image: OS, CDROM and DATABLOCK (include/Image.h).
_DISK_IMAGE_TYPES = ("0", "1", "2")
#: The places of the allow list that APPTEMPLATE64 goes to, by an appliance's type and its number
#: (include/MarketPlaceApp.h). OneFlow sends the roles of a service through the filter.
_PLACES = {"VMTEMPLATE": ("vm",), "2": ("vm",), "SERVICE_TEMPLATE": (), "3": ()}
_PLACES_OF_IMAGE = ("image", "vm")
_NOT_OWN_MESSAGE = "ORIGIN_ID must be the ID of one image that you own"


def check_origin(template: templates.Template, caller: Caller) -> None:
    """Refuse a new appliance unless its image is a complete disk that the caller owns."""
    origins = [int(value) for value in single_values(template, "ORIGIN_ID")]
    if origins in ([], [_NO_IMAGE]):
        return
    if len(origins) > 1:
        raise RejectionError(_NOT_OWN_MESSAGE)
    try:
        account = caller.read("user", -1)
        image = caller.read("image", origins[0])
    except RejectionError:
        raise RejectionError(_NOT_OWN_MESSAGE) from None
    if not is_admin(account):
        _check_image(image, account)


def _check_image(image: Element, account: Element) -> None:
    """Refuse an image unless it is the account's own unlocked disk without snapshots."""
    if text_of(image, "UID") != text_of(account, "ID"):
        raise RejectionError(_NOT_OWN_MESSAGE)
    if image.find("LOCK") is not None:
        raise RejectionError("the image is locked; unlock it first")
    if text_of(image, "TYPE") not in _DISK_IMAGE_TYPES:
        raise RejectionError("the image must have the type OS, CDROM or DATABLOCK")
    # The driver copies one file of the chain, which may hold an older state.
    if image.find("SNAPSHOTS/SNAPSHOT") is not None:
        raise RejectionError("the image has snapshots; publish a copy from onevm disk-saveas")


def check_packed_templates(table: Table, template: templates.Template, types: "list[str]") -> None:
    """Refuse an appliance whose Base64 templates have what its author may not send.

    :param types: each ``TYPE`` that the appliance has; without one it is an image.
    """
    packed_places = {"VMTEMPLATE64": {"vm"}, "APPTEMPLATE64": set()}
    for kind in types or ["IMAGE"]:
        packed_places["APPTEMPLATE64"].update(_PLACES.get(kind.upper(), _PLACES_OF_IMAGE))
    for name, places in packed_places.items():
        for packed in single_values(template, name):
            for place in sorted(places):
                try:
                    _check_packed(table, place, packed)
                except RejectionError as rejection:
                    raise RejectionError(f"in {name}, {rejection}") from None


def _check_packed(table: Table, place: str, packed: str) -> None:
    try:
        text = base64.b64decode("".join(packed.split()), validate=True).decode()
    except ValueError:
        raise RejectionError("the text is not UTF-8 in Base64") from None
    template = templates.read(text)
    for path, value in templates.values(template):
        check_attribute(path, value)
        # The importer appends attributes, and this would escape the quote before them.
        if value.endswith("\\"):
            raise RejectionError("a value ends in a backslash")
    for violation in violations(table, place, template):
        raise RejectionError(violation.message)

"""Which images a user may publish as appliances.

oned checks only the right to create appliances, and then copies any user's image to the marketplace
(MarketPlaceAppAllocateAPI in 7.4.0).
"""

import re
import threading
from collections.abc import Callable
from xml.etree.ElementTree import Element

from ...bans import is_admin
from ...client import Client, OneError
from ...user_text import text_of
from . import templates
from .calls import Call
from .questions import raise_unless_no
from .values import ObjectionError

#: oned stores an appliance of another type, and then nobody can delete it.
_TYPES = ("IMAGE", "VMTEMPLATE", "SERVICE_TEMPLATE")
#: The origin of a VM template or a service.
_NO_IMAGE = "-1"
#: ``TYPE`` of an image: OS, CDROM and DATABLOCK (include/Image.h).
_DISKS = ("0", "1", "2")
_ID = re.compile("0|[1-9][0-9]{0,8}")
_NOT_OWN = "ORIGIN_ID must be the ID of one image that you own"
#: Users can make the descriptions of their account and images large.
_READING = threading.Lock()


def check_appliance(call: Call, as_caller: "Callable[[Call], Client]") -> None:
    """Refuse a new appliance unless its image is a complete disk of the caller."""
    if call.method != "one.marketapp.allocate" or not call.arguments:
        return
    attributes = list(templates.values(templates.read(str(call.arguments[0]))))
    if any(path == "TYPE" and value.upper() not in _TYPES for path, value in attributes):
        raise ObjectionError(f"the TYPE of an appliance must be one of {', '.join(_TYPES)}")
    origins = [value for path, value in attributes if path == "ORIGIN_ID"]
    if origins in ([], [_NO_IMAGE]):
        return
    # Without a login, the client would read oneadmin's.
    if not call.login or len(origins) > 1 or not _ID.fullmatch(origins[0]):
        raise ObjectionError(_NOT_OWN)
    with _READING:
        _check_origin(as_caller(call), int(origins[0]))


def _check_origin(oned: Client, image_id: int) -> None:
    try:
        caller = oned.info("one.user.info", -1)
        image = oned.info("one.image.info", image_id)
    except OneError as error:
        raise_unless_no(error)
        raise ObjectionError(_NOT_OWN) from None
    if not is_admin(caller):
        _check_image(image, caller)


def _check_image(image: Element, caller: Element) -> None:
    if text_of(image, "UID") != text_of(caller, "ID"):
        raise ObjectionError(_NOT_OWN)
    if image.find("LOCK") is not None:
        raise ObjectionError("the image is locked; unlock it first")
    if text_of(image, "TYPE") not in _DISKS:
        raise ObjectionError("the image must have the type OS, CDROM or DATABLOCK")
    # The driver copies one file of the chain, which may hold an older state.
    if image.find("SNAPSHOTS/SNAPSHOT") is not None:
        raise ObjectionError("the image has snapshots; publish a copy from onevm disk-saveas")

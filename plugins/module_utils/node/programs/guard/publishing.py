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
from .questions import raise_unless_refusal
from .values import RejectionError

#: oned would store an appliance of any other type, and then nobody could delete it.
_APPLIANCE_TYPES = ("IMAGE", "VMTEMPLATE", "SERVICE_TEMPLATE")
#: The ORIGIN_ID of an appliance that is a VM template or a service.
_NO_IMAGE = "-1"
#: ``TYPE`` of an image: OS, CDROM and DATABLOCK (include/Image.h).
_DISK_IMAGE_TYPES = ("0", "1", "2")
_ID = re.compile("0|[1-9][0-9]{0,8}")
_NOT_OWN_MESSAGE = "ORIGIN_ID must be the ID of one image that you own"
#: Serializes reads from oned, because users can make their account's and images' XML large.
_READ_LOCK = threading.Lock()


def check_appliance(call: Call, as_caller: "Callable[[Call], Client]") -> None:
    """Refuse a new appliance unless its image is a complete disk that the caller owns."""
    if call.method != "one.marketapp.allocate" or not call.arguments:
        return
    attributes = list(templates.values(templates.read(str(call.arguments[0]))))
    if any(path == "TYPE" and value.upper() not in _APPLIANCE_TYPES for path, value in attributes):
        raise RejectionError(
            f"the TYPE of an appliance must be one of {', '.join(_APPLIANCE_TYPES)}"
        )
    origins = [value for path, value in attributes if path == "ORIGIN_ID"]
    if origins in ([], [_NO_IMAGE]):
        return
    # With empty credentials, ``Client`` would fall back to oneadmin's auth file.
    if not call.login or len(origins) > 1 or not _ID.fullmatch(origins[0]):
        raise RejectionError(_NOT_OWN_MESSAGE)
    with _READ_LOCK:
        _check_origin(as_caller(call), int(origins[0]))


def _check_origin(oned: Client, image_id: int) -> None:
    """Refuse an image that the caller cannot read or, unless an admin, may not publish."""
    try:
        caller = oned.info("one.user.info", -1)
        image = oned.info("one.image.info", image_id)
    except OneError as error:
        raise_unless_refusal(error)
        raise RejectionError(_NOT_OWN_MESSAGE) from None
    if not is_admin(caller):
        _check_image(image, caller)


def _check_image(image: Element, caller: Element) -> None:
    """Refuse an image unless it is the caller's own unlocked disk without snapshots."""
    if text_of(image, "UID") != text_of(caller, "ID"):
        raise RejectionError(_NOT_OWN_MESSAGE)
    if image.find("LOCK") is not None:
        raise RejectionError("the image is locked; unlock it first")
    if text_of(image, "TYPE") not in _DISK_IMAGE_TYPES:
        raise RejectionError("the image must have the type OS, CDROM or DATABLOCK")
    # The driver copies one file of the chain, which may hold an older state.
    if image.find("SNAPSHOTS/SNAPSHOT") is not None:
        raise RejectionError("the image has snapshots; publish a copy from onevm disk-saveas")

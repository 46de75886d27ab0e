"""Who may publish an image as an appliance.

oned checks only the right to create appliances, and then copies any user's image to the marketplace
(MarketPlaceAppAllocateAPI in 7.4.0).
"""

import re
from collections.abc import Callable

from . import templates
from .calls import Call
from .values import ObjectionError

#: The origin of an appliance that is a VM template or a service.
_NO_IMAGE = "-1"
_ID = re.compile("0|[1-9][0-9]{0,8}")


def check_origin(call: Call, may_use_image: "Callable[[int], bool]") -> None:
    """Refuse a new appliance unless the caller has the right with which to clone its image."""
    if call.method != "one.marketapp.allocate" or not call.arguments:
        return
    attributes = templates.values(templates.read(str(call.arguments[0])))
    origins = [value for path, value in attributes if path == "ORIGIN_ID"]
    if origins in ([], [_NO_IMAGE]):
        return
    if len(origins) > 1 or not _ID.fullmatch(origins[0]) or not may_use_image(int(origins[0])):
        raise ObjectionError("ORIGIN_ID must be the ID of one image that you may use")

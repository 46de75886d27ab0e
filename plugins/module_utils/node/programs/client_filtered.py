"""Make a call that the API filter must refuse. Arguments: see ``WebClient``."""

import sys

from ..client import OneError
from ..web_client import ProxiedClient, WebClient


def main() -> None:
    """Exit with an error unless the API filter refuses a forbidden call.

    The filter forbids this template's value, ``]``. If the filter is missing, oned refuses the
    invalid credentials, so nothing is created.
    """
    web = WebClient()
    try:
        ProxiedClient(web, "none").call("one.template.allocate", 'B2CT_VERIFY="]"')
    except OneError as error:
        if "Refused by b2ct-guard" in error.reason:
            return
    sys.exit("nginx does not send /RPC2 through the filter; run the stage opennebula")

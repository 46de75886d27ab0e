"""Make a call that the API filter must refuse. Arguments: see ``WebClient``."""

import sys

from ..client import OneError
from ..web_client import ProxiedClient, WebClient


def main() -> None:
    """Check that the filter answers. Without it, oned refuses the login, so nothing is created."""
    web = WebClient()
    try:
        ProxiedClient(web, "none").call("one.template.allocate", 'B2CT_VERIFY="]"')
    except OneError as error:
        if "Refused by b2ct-guard" in error.reason:
            return
    sys.exit("nginx does not send /RPC2 through the filter; run the stage opennebula")

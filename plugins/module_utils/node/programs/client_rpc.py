"""Call oned as the command line tools do from another host. Arguments: see ``WebClient``."""

import sys

from ..client import RefusedError
from ..web_client import ProxiedClient, WebClient


def main() -> None:
    """Check that oned accepts oneadmin's password, and no other."""
    web = WebClient()
    web.host_names()
    try:
        ProxiedClient(web, "oneadmin:wrong").call("one.hostpool.info")
    except RefusedError:
        return
    sys.exit("oned accepts a wrong password")

"""Print the body of a URL of the monitoring services, without a proxy.

Arguments: the URL, and optionally the file with the password of the user b2ct. A certificate is
verified against the system's trust store.
"""

import base64
import sys
import urllib.request
from pathlib import Path

_TIMEOUT_S = 20


def main() -> None:
    """Fetch the URL; an HTTP error ends the program with its status in the last line."""
    url, *password_files = sys.argv[1:]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    if password_files:
        password = Path(password_files[0]).read_bytes().strip()
        credentials = base64.b64encode(b"b2ct:" + password).decode()
        opener.addheaders = [("Authorization", f"Basic {credentials}")]
    with opener.open(url, timeout=_TIMEOUT_S) as response:
        print(response.read().decode())

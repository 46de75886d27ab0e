"""Request URLs through a caching proxy. Arguments: the proxy as HOST:PORT, a method, URLs.

It prints a line for each URL: the status or "-"; "squid" if the response is Squid's own error, and
else "server"; and the reason.
"""

import http.client
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial


def _request(proxy: str, method: str, url: str) -> str:
    """Request a URL through the proxy, and return the line ``STATUS squid|server REASON``."""
    try:
        connection = http.client.HTTPConnection(proxy, timeout=20)
        connection.request(method, url, headers={"Cache-Control": "no-cache"})
        response = connection.getresponse()
    except (OSError, http.client.HTTPException) as error:
        return f"- squid {error}"
    squid_error = response.getheader("X-Squid-Error")
    if squid_error:
        return f"{response.status} squid {squid_error}"
    return f"{response.status} server {response.reason}"


def main() -> None:
    """Request all URLs at the same time."""
    proxy, method, *urls = sys.argv[1:]
    with ThreadPoolExecutor(max(len(urls), 1)) as executor:
        lines = executor.map(partial(_request, proxy, method), urls)
        print("\n".join(lines))

"""Send a plain HTTP request to a local port, and print the response's status and Location.

Arguments: the port, the method, the Host header, the path (for a proxy, the URL) and any body.
"""

import http.client
import sys

_TIMEOUT_S = 20


def main() -> None:
    """Send the request. A redirection is not followed."""
    port, method, host, target, *body = sys.argv[1:]
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=_TIMEOUT_S)
    connection.request(method, target, "".join(body) or None, {"Host": host})
    response = connection.getresponse()
    print(response.status, response.getheader("Location", ""))

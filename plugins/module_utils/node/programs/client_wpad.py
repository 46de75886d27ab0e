"""Request a page from this node's web server. Arguments: the virtual host's name, a path."""

import http.client
import sys


def main() -> None:
    """Print the status and content type on one line, then the body."""
    host_name, path = sys.argv[1:3]
    connection = http.client.HTTPConnection("127.0.0.1", 80, timeout=20)
    connection.request("GET", path, headers={"Host": host_name})
    response = connection.getresponse()
    print(response.status, response.headers.get("Content-Type", "-"))
    print(response.read().decode())

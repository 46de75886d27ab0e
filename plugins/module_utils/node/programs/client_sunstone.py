"""Use the Sunstone of OpenNebula 6.10 as a browser does. Arguments: see ``WebClient``."""

import sys

from ..web_client import WebClient, basic_auth


def main() -> None:
    """Log in, list the hosts, and check that consoles use TLS."""
    web = WebClient()
    session = web.request("POST", "/login", (204, 202), "remember=false", basic_auth(web.login))
    session.exit_if_second_factor()
    page = web.request("GET", "/")
    csrf_token = page.search(r"csrftoken = '(\w+)'")
    hosts = web.request("GET", f"/host?pool_filter=-2&csrftoken={csrf_token}")
    web.compare_hosts(hosts.json_at("HOST_POOL"))
    console_url = page.search("'public_fireedge_endpoint': '([^']*)'")
    if not console_url.startswith("https://"):
        sys.exit(f"it sends browsers to {console_url!r} for consoles")

"""Use FireEdge as a browser does. Arguments: see ``WebClient``.

It does not log out, because all sessions of a user share one token.
"""

import json
import re
import sys

from ..web_client import WebClient


def _check_page(web: WebClient) -> None:
    """Exit with an error unless Sunstone's page has HSTS and all of its scripts load."""
    page = web.request("GET", "/fireedge/sunstone")
    if not page.header("Strict-Transport-Security").startswith("max-age="):
        sys.exit("the page has no Strict-Transport-Security")
    scripts = re.findall("<script src=[\"'](/fireedge/[^\"']+)", page.text)
    if not scripts:
        page.reject()
    for script in scripts:
        if "javascript" not in web.request("HEAD", script).header("Content-Type"):
            sys.exit(f"{script} is not a script")


def main() -> None:
    """Load the page and its scripts, log in, and list the hosts."""
    web = WebClient()
    _check_page(web)
    user, _colon, password = web.login.partition(":")
    form = json.dumps({"user": user, "token": password})
    json_type = {"Content-Type": "application/json"}
    session = web.request("POST", "/fireedge/api/auth/", (200, 202), form, json_type)
    session.exit_if_second_factor()
    headers = {}
    # The session is a cookie since 7.2, and a token before.
    if not web.cookies:
        headers["Authorization"] = "Bearer " + session.json_at("data", "token")
    hosts = web.request("GET", "/fireedge/api/hostpool/info", headers=headers)
    web.compare_hosts(hosts.json_at("data", "HOST_POOL"))

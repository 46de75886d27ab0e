"""Logins to OpenNebula with certificates, and their revocation lists. OpenSSL judges both.

login  is oned's driver b2ct_x509. It takes the login strings of OpenNebula's own driver x509, which
       accepts expired lists, and checks a chain less strictly than OpenSSL.
fetch  replaces each list by a newer and whole one that its authority has signed.
check  fails if a list cannot be used, and prints those that end soon.
"""

import argparse
import json
import os
import sys
import tempfile
from pathlib import Path

from ...user_text import printable
from .authority import Authority
from .download import begin_download
from .driver import login
from .tool import RefusedError


def run(action: str, file: Path, scratch: Path) -> "list[str]":
    """Do an action, and return its problems."""
    settings = json.loads(file.read_text("utf-8"))
    authorities = [Authority(name, settings, scratch) for name in settings["authorities"]]
    if action == "login":
        login(settings["subjects"], authorities, scratch)
        return []
    if action == "fetch" and Path(settings["lists"]).stat().st_uid != os.geteuid():
        return ["the lists belong to another user; run: systemctl start b2ct-x509"]
    proxy = settings["proxy"]
    direct = ",".join(settings["direct"])
    os.environ.update(http_proxy=proxy, https_proxy=proxy, no_proxy=direct)
    # All at once, so that a slow server holds up no other authority.
    downloads = {one: begin_download(one.url) for one in authorities if action == "fetch"}
    problems = []
    for authority in authorities:
        try:
            if downloads:
                authority.store(downloads[authority]())
            else:
                authority.check()
        except RefusedError as error:
            problems.append(f"{authority.name}: {error}")
    return problems


def main() -> int:
    """Run the program, and return the exit code."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("action", choices=("login", "fetch", "check"))
    parser.add_argument("--settings", type=Path, default="/etc/b2ct/identity/x509.json")
    options = parser.parse_args()
    try:
        with tempfile.TemporaryDirectory() as scratch:
            problems = run(options.action, options.settings, Path(scratch))
    except (RefusedError, OSError, ValueError) as error:
        problems = [str(error)]
    for problem in problems:
        print(printable(problem, 4000), file=sys.stderr)
    return 1 if problems else 0

"""Certificate logins to OpenNebula, and revocation lists. OpenSSL validates both.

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
from .authority import UserCa
from .download import begin_download
from .driver import login
from .tool import RefusedError


def run(action: str, settings_file: Path, scratch: Path) -> "list[str]":
    """Run ``login``, ``fetch`` or ``check``, and return the error messages.

    ``login`` validates a user's certificate for oned. ``fetch`` downloads and stores each CA's CRL,
    and ``check`` validates the stored CRLs. ``settings["lists"]`` is the folder of the CRLs.
    """
    settings = json.loads(settings_file.read_text("utf-8"))
    authorities = [UserCa(name, settings, scratch) for name in settings["authorities"]]
    if action == "login":
        login(settings["subjects"], authorities, scratch)
        return []
    if action == "fetch" and Path(settings["lists"]).stat().st_uid != os.geteuid():
        return ["the lists belong to another user; run: systemctl start b2ct-x509"]
    proxy = settings["proxy"]
    no_proxy_hosts = ",".join(settings["direct"])
    os.environ.update(http_proxy=proxy, https_proxy=proxy, no_proxy=no_proxy_hosts)
    # Start all downloads at once, so that a slow server does not delay the other CAs.
    downloads = {
        authority: begin_download(authority.url) for authority in authorities if action == "fetch"
    }
    problems = []
    for authority in authorities:
        try:
            if downloads:
                authority.store_crl(downloads[authority]())
            else:
                authority.check_crl()
        except RefusedError as error:
            problems.append(f"{authority.name}: {error}")
    return problems


def main() -> int:
    """Validate a certificate login, or fetch or check the CAs' CRLs; return 1 on problems."""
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

"""An EC2 interface to OpenNebula, which calls oned with the login of each request's signer.

b2ct-ec2          run until it is stopped
b2ct-ec2 URL      as root: print the enabled users who are refused at this address
"""

import os
import pwd
import ssl
import sys
import threading
from pathlib import Path

from ... import rounds
from ...bans import is_enabled
from ...client import Client
from ...serveradmin import accounts
from ...user_text import text_of
from .client import call_action
from .errors import Ec2Error
from .gateway import Gateway
from .server import Server

NAME = "ec2"
PAUSE_S = 60
#: Only root can listen on this port, so nobody can take the gateway's place while it is down.
PORT = 264
_USER = "daemon"
_LAUNCH_MARKER_DIR = "/run/b2ct-tokens"


def main() -> int:
    """Run the EC2 gateway, or check a running one.

    Without arguments, bind the privileged port, drop root, and serve for ever. With a URL as the
    argument, send a test request there for each enabled user, and print those who are refused.
    """
    settings = rounds.settings_of(NAME)
    if sys.argv[1:]:
        context = ssl._create_unverified_context()  # noqa: S323 - other checks judge the certificate
        enabled = {
            text_of(candidate, "NAME") for candidate in accounts(Client()) if is_enabled(candidate)
        }
        for user in sorted(enabled.intersection(settings["secrets"])):
            try:
                call_action(
                    sys.argv[1], user, settings["secrets"][user], "DescribeInstanceTypes", context
                )
            except Ec2Error as error:
                print(f"{user}: {error}")
        return 0
    gateway = Gateway({**settings, "asked": _LAUNCH_MARKER_DIR})
    server = Server(PORT, gateway)
    account = pwd.getpwnam(_USER)
    Path(_LAUNCH_MARKER_DIR).mkdir(0o700, exist_ok=True)
    for folder in (_LAUNCH_MARKER_DIR, Path(rounds.STATE.format(NAME)).parent):
        os.chown(str(folder), account.pw_uid, account.pw_gid)
    os.setgroups([])
    os.setgid(account.pw_gid)
    os.setuid(account.pw_uid)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return rounds.run_forever(NAME, gateway.problems, PAUSE_S)

"""Find idle VMs, notify their owners and undeploy them; wake VMs that were off for long.

b2ct-idle.timer runs it with --act. Without that it changes nothing, and prints a report in JSON.
With --check-mail it logs in to the mail server, and sends nothing.

A run does at most one step for each VM, and waits for none. Its state is in a signed note, which
survives a failover. A mail is recorded after it was sent, an action before it starts: a killed run
may repeat a mail, but never acts without one.
"""

import argparse
import contextlib
import json
import sys
import time
from pathlib import Path

from ...client import Client, OneError
from ...locking import locked
from ...mail import Mailer
from ...user_text import printable
from .cloud import CloudView
from .notes import NoteStore
from .policy import IdlePolicy
from .steps import apply_verdicts

SETTINGS = "/etc/b2ct/idle.json"


def run(arguments: "list[str]", now: int) -> int:
    """Evaluate the idle policy as of the Unix time ``now``, and return the exit code.

    With --act, do the next step for each VM. With --check-mail, only test the mail server.
    Otherwise print a JSON report.
    """
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--act", action="store_true")
    parser.add_argument("--check-mail", action="store_true")
    options = parser.parse_args(arguments)
    failures = []
    try:
        with contextlib.ExitStack() as stack:
            settings = json.loads(Path(SETTINGS).read_text(encoding="utf-8"))
            if options.check_mail:
                Mailer(settings["mail"], settings["mail_password"]).check()
                return 0
            if options.act:
                # Serialize runs by locking this folder, which a deployment never replaces.
                stack.enter_context(locked(Path(settings["auth_file"]).parent))
            notebook = NoteStore(settings["auth_file"], Path(settings["store"]).with_name("idle"))
            cloud = CloudView(Client(settings["endpoint"], settings["auth_file"]), notebook, now)
            policy = IdlePolicy(settings, cloud, now)
            if options.act:
                failures = apply_verdicts(policy)
                # A problem with one user's VM is printed, but does not fail the run.
                for message in sorted(set(cloud.left_out.values()).difference(failures)):
                    print(printable(message), file=sys.stderr)
            else:
                print(json.dumps(policy.report()))
    except (OneError, OSError) as error:
        failures = [str(error)]
    for failure in failures:
        print(printable(failure), file=sys.stderr)
    return 1 if failures else 0


def main() -> int:
    """Handle idle VMs once, with the command line's arguments and the current time."""
    return run(sys.argv[1:], int(time.time()))

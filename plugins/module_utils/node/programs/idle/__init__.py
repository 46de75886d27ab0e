"""Find idle machines, tell their owners and undeploy them; wake machines that were off for long.

b2ct-idle.timer runs it with --act. Without that it changes nothing, and prints a report in JSON.
With --check-mail it logs in to the mail server, and sends nothing.

A run does at most one step for each machine, and waits for none. What the next run must know is
in a signed note, which survives a failover. A mail is noted after it was sent, an action before it
begins: a killed run may repeat a mail, but never acts without one.
"""

import argparse
import contextlib
import fcntl
import json
import os
import sys
import time
from pathlib import Path

from ...client import Client, OneError
from ...mail import Mailer
from ...user_text import printable
from .cloud import Cloud
from .notes import Notebook
from .policy import Judge
from .steps import act

SETTINGS = "/etc/b2ct/idle.json"


def run(arguments: "list[str]", now: int) -> int:
    """Run the program, and return the exit code."""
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
                # Runs take turns. A deployment replaces files, but not this folder.
                folder = os.open(Path(settings["auth_file"]).parent, os.O_RDONLY)
                stack.callback(os.close, folder)
                fcntl.flock(folder, fcntl.LOCK_EX)
            notebook = Notebook(settings["auth_file"], Path(settings["store"]).with_name("idle"))
            cloud = Cloud(Client(settings["endpoint"], settings["auth_file"]), notebook, now)
            judge = Judge(settings, cloud, now)
            if options.act:
                failures = act(judge)
                # One user's machine does not make the site's run a failed one.
                for sentence in sorted(set(cloud.left_out.values()).difference(failures)):
                    print(printable(sentence), file=sys.stderr)
            else:
                print(json.dumps(judge.report()))
    except (OneError, OSError) as error:
        failures = [str(error)]
    for failure in failures:
        print(printable(failure), file=sys.stderr)
    return 1 if failures else 0


def main() -> int:
    """Run the program now."""
    return run(sys.argv[1:], int(time.time()))

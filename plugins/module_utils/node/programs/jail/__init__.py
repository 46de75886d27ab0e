"""Keep new virtual machines in a network jail until they have passed the site's check.

b2ct-jail           on the front-end: run until it is stopped
b2ct-jail shut      on a hypervisor, as OpenNebula's hook before a machine starts
b2ct-jail update    on a hypervisor, with the front-end's decisions on the standard input
"""

import json
import subprocess
import sys
import time

from ... import rounds
from ...client import Client
from . import gate
from .controller import Warden

NAME = "jail"
PAUSE_S = 5


def main() -> int:
    """Run the program, and return the exit code."""
    if not sys.argv[1:]:
        warden = Warden(rounds.settings_of(NAME))
        rounds.repeat(NAME, lambda: warden.round(Client(), int(time.time())), PAUSE_S)
    if sys.argv[1:] not in (["shut"], ["update"]):
        print(__doc__, file=sys.stderr)
        return 2
    try:
        settings = rounds.settings_of("jail-gate")
        if sys.argv[1] == "shut":
            gate.shut(sys.stdin.buffer.read(), settings["bridges"])
        else:
            gate.update(json.load(sys.stdin), settings["drivers"])
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"b2ct-jail: {error}")
    return 0

"""Keep new VMs in network quarantine until they have passed the site's check.

b2ct-jail           on the front-end: run until it is stopped
b2ct-jail shut      on a hypervisor, as OpenNebula's hook before a VM starts
b2ct-jail update    on a hypervisor, with the front-end's decisions on the standard input
"""

import json
import subprocess
import sys
import time

from ... import rounds
from ...client import Client
from . import gate
from .controller import QuarantineController

NAME = "jail"
PAUSE_S = 5


def main() -> int:
    """Run the controller on the front-end, or a firewall command on a hypervisor."""
    if not sys.argv[1:]:
        controller = QuarantineController(rounds.settings_of(NAME))
        rounds.run_forever(NAME, lambda: controller.round(Client(), int(time.time())), PAUSE_S)
    if sys.argv[1:] not in (["shut"], ["update"]):
        print(__doc__, file=sys.stderr)
        return 2
    try:
        settings = rounds.settings_of("jail-gate")
        if sys.argv[1] == "shut":
            gate.block_nics(sys.stdin.buffer.read(), settings["bridges"])
        else:
            gate.update(json.load(sys.stdin), settings["drivers"])
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"b2ct-jail: {error}")
    return 0

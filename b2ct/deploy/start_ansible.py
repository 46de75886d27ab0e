"""ansible-playbook, which starts first, and then waits for its arguments.

They come on standard input, as one line of JSON, together with what earlier runs left unfinished.
"""

import json
import sys
from importlib import import_module

from b2ct.deploy import catch_up
from b2ct.gc_tuning import collect_rarely

if __name__ == "__main__":
    collect_rarely()
    # The command comes first, because it prepares the locale and the display.
    command = import_module("ansible.cli.playbook")
    import_module("b2ct.inventory")  # for the inventory plugin
    if line := sys.stdin.readline():
        arguments, unfinished = json.loads(line)
        if unfinished:
            catch_up.install(unfinished)
        command.main(["ansible-playbook", *arguments])

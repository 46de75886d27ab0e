"""ansible-playbook, which starts first, and then waits for its arguments.

They come on standard input, as one line of JSON, together with what earlier runs left unfinished.
The only argument of this program is the folder for :mod:`b2ct.deploy.packed_modules`.
"""

import json
import sys
from importlib import import_module
from pathlib import Path

from b2ct.deploy import catch_up, packed_modules
from b2ct.gc_tuning import collect_rarely

if __name__ == "__main__":
    collect_rarely()
    # The command comes first, because it prepares the locale and the display.
    command = import_module("ansible.cli.playbook")
    constants = import_module("ansible.constants")
    import_module("b2ct.inventory")  # for the inventory plugin
    if line := sys.stdin.readline():
        arguments, unfinished = json.loads(line)
        if unfinished:
            catch_up.install(unfinished)
        temporary = Path(constants.DEFAULT_LOCAL_TMP) / "ansiballz_cache"
        package = Path(str(constants.__file__)).parent
        with packed_modules.kept(temporary, Path(sys.argv[1]), package):
            command.main(["ansible-playbook", *arguments])

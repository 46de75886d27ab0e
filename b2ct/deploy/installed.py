"""Refuse to work on nodes whose OpenNebula is not that of site.yml, or with unfinished work."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from b2ct.check.report import short_list
from b2ct.data import role_program
from b2ct.errors import B2ctError
from b2ct.model.paths import RESTORE_NOTES, SHUTDOWN_NOTE
from b2ct.remote.hosts import RemoteHosts

#: Tells the roles that they need not ask, as they do in a playbook that runs without b2ct.
CHECKED: Final = ("--extra-vars", '{"opennebula_repository_check_line": false}')
_REFUSED: Final = 3
#: The commands that must end their work first, with the file by which a node shows that, and why.
_WAITING: Final = {
    "restore": (f"{RESTORE_NOTES}/choice", "a restore is not finished"),
    "startup": (SHUTDOWN_NOTE, "the site was shut down"),
}


def question(*line: str) -> str:
    """Return the command that prints a node's version; or compares it with a release line."""
    name = "installed.sh"
    return shlex.join(["sh", "-c", role_program("opennebula_repository", name), name, *line])


def refuse_unfinished(
    hosts: RemoteHosts, names: Iterable[str], line: str, folder: object, *, own: bool = False
) -> None:
    """Ask those of some nodes that answer. With an empty ``line``, any version fits.

    :param own: this is a step of a restore, or of other such work.
    :raises B2ctError: the site in ``folder`` needs `b2ct upgrade`, `restore` or `startup`.
    """
    tests = [
        f"! test -e {file} || {{ echo {why}; exit {_REFUSED}; }}" for file, why in _WAITING.values()
    ]
    script, found = "; ".join([*([] if own else tests), question(line)]), defaultdict(list)
    for name, answer in hosts.run_each(dict.fromkeys(names, script)).items():
        if answer.code == _REFUSED:
            found[answer.text].append(name)
    if found:
        command = next((name for name, (_, why) in _WAITING.items() if why in found), "upgrade")
        is_line = command == "upgrade" and "not finished" not in str(found)
        other = "; or set opennebula.version back" if is_line else ""
        raise B2ctError(
            "; ".join(f"{short_list(nodes)}: {why}" for why, nodes in found.items()),
            f"run: {shlex.join(['b2ct', command, str(folder)])}{other}",
        )

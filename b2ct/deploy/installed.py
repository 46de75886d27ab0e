"""Refuse to work on nodes whose OpenNebula is not that of site.yml, or is half upgraded."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from b2ct.check.report import short_list
from b2ct.data import collection_folder
from b2ct.errors import B2ctError
from b2ct.remote.hosts import RemoteHosts

#: Tells the roles that they need not ask, as they do in a playbook that runs without b2ct.
CHECKED: Final = ("--extra-vars", '{"opennebula_repository_check_line": false}')
_REFUSED: Final = 3


def question(*line: str) -> str:
    """Return the command that prints a node's version; or compares it with a release line."""
    file = collection_folder("roles") / "opennebula_repository/files/installed.sh"
    return shlex.join(["sh", "-c", file.read_text("utf-8"), file.name, *line])


def refuse_upgrade(hosts: RemoteHosts, names: Iterable[str], line: str, folder: object) -> None:
    """Ask those of some nodes that answer. With an empty ``line``, any version fits.

    :raises B2ctError: the site in ``folder`` needs `b2ct upgrade`.
    """
    found = defaultdict(list)
    for name, answer in hosts.run_each(dict.fromkeys(names, question(line))).items():
        if answer.code == _REFUSED:
            found[answer.text].append(name)
    if found:
        other = "" if "not finished" in str(found) else "; or set opennebula.version back"
        raise B2ctError(
            "; ".join(f"{short_list(nodes)}: {why}" for why, nodes in found.items()),
            f"run: {shlex.join(['b2ct', 'upgrade', str(folder)])}{other}",
        )

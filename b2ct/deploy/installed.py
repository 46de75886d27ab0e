"""Refuse to work on nodes whose OpenNebula is not that of site.yml."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from b2ct.check.report import short_list
from b2ct.data import role_program
from b2ct.errors import B2ctError
from b2ct.remote.hosts import RemoteHosts

#: Tells the roles that they need not ask, as they do in a playbook that runs without b2ct.
#: Ansible would fork to evaluate the variable, which it does not for a skipped tag.
CHECKED: Final = (
    *("--extra-vars", '{"opennebula_repository_check_line": false}'),
    *("--skip-tags", "check_release_line"),
)
_REFUSED: Final = 3


def question(*line: str) -> str:
    """Return the command that prints a node's version; or compares it with a release line."""
    name = "installed.sh"
    return shlex.join(["sh", "-c", role_program("opennebula_repository", name), name, *line])


def refuse_other_line(hosts: RemoteHosts, names: Iterable[str], line: str, folder: object) -> None:
    """Ask those of some nodes that answer.

    :raises B2ctError: the site in ``folder`` needs `b2ct upgrade`.
    """
    script = question(line)
    found = defaultdict(list)
    for name, answer in hosts.run_each(dict.fromkeys(names, script)).items():
        if answer.code == _REFUSED:
            found[answer.text].append(name)
    if found:
        raise B2ctError(
            "; ".join(f"{short_list(nodes)}: {why}" for why, nodes in found.items()),
            f"run: {shlex.join(['b2ct', 'upgrade', str(folder)])}; or set opennebula.version back",
        )

"""Refuse to deploy to nodes whose OpenNebula release line differs from the one in site.yml."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from b2ct.check.report import short_list
from b2ct.data import role_program
from b2ct.errors import B2ctError
from b2ct.remote.hosts import RemoteHosts

#: Makes the roles skip their own release line check, which they need when run without b2ct. The tag
#: is skipped too, because Ansible would otherwise fork just to evaluate the variable.
SKIP_LINE_CHECK_ARGS: Final = (
    *("--extra-vars", '{"opennebula_repository_check_line": false}'),
    *("--skip-tags", "check_release_line"),
)
_EXIT_WRONG_LINE: Final = 3


def version_command(*release_line: str) -> str:
    """Return the shell command that prints a node's installed OpenNebula version.

    If a release line (major.minor) is given, the command instead exits with 3 if the node has
    another line.
    """
    script_name = "installed.sh"
    return shlex.join(
        ["sh", "-c", role_program("opennebula_repository", script_name), script_name, *release_line]
    )


def refuse_wrong_release_line(
    hosts: RemoteHosts, names: Iterable[str], release_line: str, site_folder: object
) -> None:
    """Check the OpenNebula release line on the named nodes; unreachable nodes are ignored.

    :raises B2ctError: a node has another line, so the site needs `b2ct upgrade`.
    """
    script = version_command(release_line)
    nodes_by_message = defaultdict(list)
    for name, result in hosts.run_each(dict.fromkeys(names, script)).items():
        if result.code == _EXIT_WRONG_LINE:
            nodes_by_message[result.text].append(name)
    if nodes_by_message:
        raise B2ctError(
            "; ".join(
                f"{short_list(nodes)}: {message}" for message, nodes in nodes_by_message.items()
            ),
            f"run: {shlex.join(['b2ct', 'upgrade', str(site_folder)])}; or set"
            " opennebula.version back",
        )

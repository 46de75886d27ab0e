"""Refuse the commands that need Linux on other operating systems."""

from __future__ import annotations

from typing import Final

from b2ct.errors import B2ctError
from b2ct.system.workstation import is_linux
from iso_builder.programs import require_setpriv

#: All other commands need prctl(2), /proc, /sys or Linux tools for building install media.
_PORTABLE_COMMANDS: Final = frozenset(
    {"new", "check", "vault", "show", "schema", "kickstart", "base", "discover", "vpn"}
)
_ANSIBLE_COMMANDS: Final = ("up", "deploy", "plan", "rehearse")
_PLAYBOOK_COMMAND: Final = "ansible-playbook -i SITE/site.yml b2ct.cloud.site"
_NON_LINUX_HINTS: Final = {
    "deploy": f"; or run: {_PLAYBOOK_COMMAND}",
    "plan": f"; or run: {_PLAYBOOK_COMMAND} --check --diff",
}


def require_system(command: str) -> None:
    """Refuse a command that cannot work on this workstation.

    Most commands need Linux, and those in ``_ANSIBLE_COMMANDS`` also need the setpriv program.
    """
    if command not in _PORTABLE_COMMANDS and not is_linux():
        raise B2ctError(
            f"b2ct {command} needs Linux",
            "run it in a Debian VM, with a copy of the site's folder"
            + _NON_LINUX_HINTS.get(command, ""),
        )
    if command in _ANSIBLE_COMMANDS:
        require_setpriv()

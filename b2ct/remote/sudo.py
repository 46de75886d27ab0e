"""Run a shell command through sudo, passing the password on stdin."""

from __future__ import annotations

from typing import Final

from b2ct.shared.node.ssh_errors import LoginFailure

#: The line that separates the password from the command's own input.
_INPUT_MARKER: Final = "b2ct: input"


class SudoRefusal(LoginFailure):
    """The login has worked, so the node is running, but sudo has refused."""


def sudo(command: str, password: str | None) -> tuple[list[str], str]:
    """Return the argv that runs a command as root, and the stdin with sudo's password."""
    if password is None:
        return ["sudo", "-n", "/bin/sh", "-c", command], ""
    return ["sudo", "-S", "-p", "", "/bin/sh", "-c", command], f"{password}\n"


def sudo_reader(command: str, password: str | None) -> tuple[list[str], str]:
    """Return the same as :func:`sudo`, for a command that reads stdin itself.

    If sudo needs no password, the password stays on stdin, so the shell first skips to a marker
    line.
    """
    if password is None:
        return sudo(command, None)
    skip_to_marker = f'while read -r line && [ "$line" != "{_INPUT_MARKER}" ]; do :; done'
    argv, stdin = sudo(f"{skip_to_marker}; {command}", password)
    return argv, f"{stdin}{_INPUT_MARKER}\n"


def sudo_refusal(stderr: str) -> SudoRefusal | None:
    """Return the failure if stderr shows that sudo has refused; otherwise None."""
    if "sudo: a password is required" in stderr:
        return SudoRefusal("sudo needs a password", "use -K, or set ansible_become_password")
    if "incorrect password attempt" in stderr:
        hint = "use -K with the account's password on this node"
        return SudoRefusal("sudo refuses the password", hint)
    return None

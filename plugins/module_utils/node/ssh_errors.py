"""Diagnose a failure of OpenSSH's client from its messages, and suggest a remedy."""

import re
import shlex
from typing import List, Tuple

#: ssh's last line when its ProxyJump or ProxyCommand has ended.
_PROXY_ENDED = "Connection closed by UNKNOWN"
_NAME_THE_KEY = "export ANSIBLE_PRIVATE_KEY_FILE=FILE, or set IdentityFile and IdentitiesOnly"
#: Patterns of the lines that give a reason, with their remedies. ssh prints vaguer lines, such as
#: "Disconnected", after them.
_REASONS = (
    (r"open failed: administratively prohibited", "set AllowTcpForwarding yes on the jump host"),
    (r"open failed: .*(Name or service|name resolution)", "the jump host cannot resolve the name"),
    (r"open failed: ", ""),
    (
        r"Too many authentication failures",
        "ssh tries other keys first; name the site's key: " + _NAME_THE_KEY + " in ~/.ssh/config",
    ),
    (
        r"Permission denied \(",
        "log in as one of the site's admins with -u NAME, with a key of site.admins: load it with"
        " ssh-add, or export ANSIBLE_PRIVATE_KEY_FILE=FILE",
    ),
    (
        r"Host key verification failed",
        "compare its key with the one on its console, and accept it: {login}",
    ),
    (
        r"Could not resolve hostname",
        "correct the name, add it to DNS or /etc/hosts, or set ansible_host to the node's address",
    ),
    (r"Unable to negotiate", "allow one of the offered algorithms in ~/.ssh/config"),
    (
        r"Bad owner or permissions on|Bad configuration option",
        "correct that file or option of ssh on this workstation",
    ),
    (r"connect to host ", ""),
)
_JUMP_REMEDY = (
    "make ssh to the jump host work by itself; it takes its user and key from ~/.ssh/config,"
    " not from -u or Ansible's settings"
)
_CHANGED_KEY = re.compile(r"[Hh]ost key for (\S+) has changed and")
_OLD_KEY_FILE = re.compile(r"Offending \S+ key in (.*):\d+")
#: Matches ssh's warnings about a private key that it cannot use.
_UNUSABLE_KEY = re.compile(r'Load key ".*|Identity file .* not accessible.*|no such identity: .*')


class LoginFailure(str):
    """A message that says why a login failed, and that also carries its parts."""

    reason: str
    remedy: str
    #: The failure concerns the jump host, and says nothing about the node.
    at_jump_host: bool

    def __new__(cls, reason: str, remedy: str = "", at_jump_host: bool = False) -> "LoginFailure":
        """Join the parts in one line."""
        failure = super().__new__(cls, f"{reason}; hint: {remedy}" if remedy else reason)
        failure.reason = reason
        failure.remedy = remedy
        failure.at_jump_host = at_jump_host
        return failure

    @classmethod
    def of(cls, error: str) -> "LoginFailure":
        """Return an error with its parts; a plain string is only a reason."""
        return error if isinstance(error, cls) else cls(error)


def explain(stderr: str, login_command: str) -> LoginFailure:
    """Return the reason and the remedy for ssh's stderr. An unreachable node gets no remedy.

    :param login_command: the command with which the admin logs in by hand.
    """
    lines = [line.strip() for line in stderr.splitlines() if line.strip()]
    if not lines:
        return LoginFailure("ssh gave no reason")
    reason, remedy = _match_reason(lines)
    remedy = remedy.format(login=login_command)
    changed_key = _CHANGED_KEY.search(stderr)
    known_hosts_file = _OLD_KEY_FILE.search(stderr)
    unusable_key = _UNUSABLE_KEY.search(stderr)
    if changed_key and known_hosts_file:
        reason = f"the host key has changed: {reason}"
        forget_command = (
            f"ssh-keygen -f {shlex.quote(known_hosts_file[1])} -R {shlex.quote(changed_key[1])}"
        )
        remedy = f"if it was reinstalled, remove the old key with {forget_command}; then {remedy}"
    elif unusable_key and "Permission denied" in reason:
        reason = f"{reason} {unusable_key[0].strip()}"
        remedy = "name a private key that exists, and that only you can read (chmod 600)"
    is_about_node = reason == lines[-1] or "open failed: " in reason
    if lines[-1].startswith(_PROXY_ENDED) and not is_about_node:
        return LoginFailure(f"at the jump host: {reason}", _JUMP_REMEDY, at_jump_host=True)
    return LoginFailure(reason, remedy)


def _match_reason(lines: List[str]) -> Tuple[str, str]:
    """Return the last line with a known error, and its remedy; else the last line and ""."""
    for line in reversed(lines):
        for pattern, remedy in _REASONS:
            if re.search(pattern, line):
                return line, remedy
    return lines[-1], ""

"""Lint rules for SELinux, the firewall, and the commands of an unattended installation."""

from __future__ import annotations

from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings

#: The installer stops and asks unless the kickstart has one command of each set.
_REQUIRED_COMMANDS = (
    (frozenset({"lang"}), "the language"),
    (frozenset({"keyboard"}), "the keyboard"),
    (frozenset({"timezone"}), "the time zone"),
    (frozenset({"rootpw"}), "root's password"),
    (frozenset({"url", "cdrom", "nfs", "harddrive", "liveimg", "ostreesetup"}), "the packages"),
    (frozenset({"bootloader"}), "the boot loader"),
    (frozenset({"part", "partition", "autopart"}), "the partitions"),
)


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield a finding if SELinux or the firewall is off, or a required command is missing."""
    present_commands: set[str] = set()
    for command in parsed.commands:
        name = command.name
        tokens = command.tokens
        present_commands.add(name)
        if name == "selinux" and {"--enforcing", "--permissive"}.isdisjoint(tokens):
            yield (command.number, "SELinux is switched off", "write selinux --enforcing")
        if name == "firewall" and ({"--disabled", "--disable"} & set(tokens)):
            yield (
                command.number,
                "the firewall is switched off",
                "write firewall --enabled --service=ssh",
            )
    for name in ("selinux", "firewall"):
        if name not in present_commands:
            yield (0, f"the command {name} is missing", f"write {name} --en… explicitly")
    for alternatives, topic in _REQUIRED_COMMANDS:
        if not alternatives & present_commands:
            yield (
                0,
                f"the installer will ask for {topic}: {' or '.join(sorted(alternatives))}"
                " is missing",
                "an unattended installation answers everything",
            )

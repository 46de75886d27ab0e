"""SELinux, the firewall, and an answer to each of the installer's questions."""

from __future__ import annotations

from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings

#: Without one of these the installer stops and asks.
_NEEDED = (
    (frozenset({"lang"}), "the language"),
    (frozenset({"keyboard"}), "the keyboard"),
    (frozenset({"timezone"}), "the time zone"),
    (frozenset({"rootpw"}), "root's password"),
    (frozenset({"url", "cdrom", "nfs", "harddrive", "liveimg", "ostreesetup"}), "the packages"),
    (frozenset({"bootloader"}), "the boot loader"),
    (frozenset({"part", "partition", "autopart"}), "the partitions"),
)


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of SELinux, of the firewall, and of questions without an answer."""
    seen: set[str] = set()
    for command in parsed.commands:
        name = command.name
        words = command.words
        seen.add(name)
        if name == "selinux" and {"--enforcing", "--permissive"}.isdisjoint(words):
            yield (command.number, "SELinux is switched off", "write selinux --enforcing")
        if name == "firewall" and ({"--disabled", "--disable"} & set(words)):
            yield (
                command.number,
                "the firewall is switched off",
                "write firewall --enabled --service=ssh",
            )
    for name in ("selinux", "firewall"):
        if name not in seen:
            yield (0, f"the command {name} is missing", f"write {name} --en… explicitly")
    for names, what in _NEEDED:
        if not names & seen:
            yield (
                0,
                f"the installer will ask for {what}: {' or '.join(sorted(names))} is missing",
                "an unattended installation answers everything",
            )

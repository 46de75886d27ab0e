"""Network: each fragment names only cards of its node, and a card is activated."""

from __future__ import annotations

import re

from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings, FragmentSet, NumberedLine

_DEVICE = re.compile(r"--device[= ](\S+)")
_MEMBERS = re.compile(r"--(?:bond|bridge|team)slaves[= ](\S+)")
_CARD = re.compile(r"@\{nic:([^}]*)\}")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of the ``network`` lines."""
    for fragments in parsed.sets:
        lines = fragments.fragments.get("network.ks", ())
        if fragments.cards is not None:
            yield from _cards(fragments, lines)
    for command in parsed.commands:
        if command.words[0] == "network" and "--activate" in command.words:
            return
    if not any("--activate" in line.text for part in parsed.sets for line in _network(part)):
        yield (
            0,
            "no network line has --activate: a netinstall finds no packages",
            "add --activate to the network line of the installation",
        )


def _network(fragments: FragmentSet) -> tuple[NumberedLine, ...]:
    return fragments.fragments.get("network.ks", ())


def _cards(fragments: FragmentSet, lines: tuple[NumberedLine, ...]) -> Findings:
    cards = fragments.cards or frozenset()
    made: set[str] = set()
    for line in lines:
        device = _DEVICE.search(line.text)
        members = _MEMBERS.search(line.text)
        if members and device:
            made.add(device[1])
        named = [device[1]] if device else []
        named += members[1].split(",") if members else []
        for name in named:
            card = _CARD.fullmatch(name)
            if (card and card[1] not in cards) or (not card and name not in made):
                shown = card[1] if card else name
                yield (
                    line.number,
                    f"{shown} is not a NIC of this node in site.yml"
                    + (f" ({', '.join(sorted(cards))})" if cards else ""),
                    "name it below nics: or macs:, or correct attach: and bonds:",
                )

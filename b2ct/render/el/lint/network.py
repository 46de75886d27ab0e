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
        if fragments.cards is not None:
            yield from _cards(fragments, _network(fragments))
    for command in parsed.commands:
        if command.name == "network" and "--activate" in command.words:
            return
    fragment_lines = [line for fragments in parsed.sets for line in _network(fragments)]
    if not any("--activate" in line.text for line in fragment_lines):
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
            placeholder = _CARD.fullmatch(name)
            if placeholder:
                nic_name = placeholder[1]
                is_known = nic_name in cards
            else:
                nic_name = name
                is_known = name in made
            if not is_known:
                nic_list = f" ({', '.join(sorted(cards))})" if cards else ""
                yield (
                    line.number,
                    f"{nic_name} is not a NIC of this node in site.yml{nic_list}",
                    "name it below nics: or macs:, or correct attach: and bonds:",
                )

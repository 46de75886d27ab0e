"""Read the fragments that the script in a kickstart or preseed writes on the machine.

The script has them as ``put NAME 'LINE' …``, in one branch for each node and each kind of unknown
machine, or in a function for virtual workers. The result has the lines that the shell would write,
with sample values for placeholders.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from b2ct.model.resolved import vlan_name
from b2ct.render.quoting import shell_unquote

#: What the rules of a linter yield: the number of a line, what is wrong there, and what to do.
Findings = Iterator[tuple[int, str, str]]
#: The folder to which %pre writes the fragments.
FOLDER = "/tmp/b2ct/"  # noqa: S108 - a path in the installer's memory
_PUT = re.compile(r"^ +put (\S+) \\$")
_CARDS = re.compile(r"^ {8}NODE_CARDS=(.*)$")
_PLACEHOLDER = re.compile(r"@\{([a-z0-9_]+)(?::([^}]*))?\}")
_VLAN = re.compile(r"@<([^>]*)\.(\d+)>")
_CONDITION = re.compile(r"@([a-z]+)(?::\w+)? ")
_SAMPLES = {
    "disk": "sda",
    "card": "eth0",
    "hostname": "host",
    "address": "192.0.2.10",
    "netmask": "255.255.255.0",
    "gateway": "192.0.2.1",
    "dns": "192.0.2.53",
    "mtu": "1500",
}
#: The sets of conditions that %pre may keep; the first one keeps the most lines.
VARIANTS: tuple[frozenset[str], ...] = (
    frozenset({"efi", "static", "gateway", "new"}),
    frozenset({"bios", "static", "nogateway"}),
    frozenset({"bios", "dhcp"}),
)


@dataclass(frozen=True)
class NumberedLine:
    """A line of a fragment, and the number of the kickstart's line that holds it."""

    number: int
    text: str


@dataclass(frozen=True)
class FragmentSet:
    """The fragments of one node, by name, and the network cards of the node.

    For a kind of unknown machines, ``cards`` is None: the dialog asks for the card.
    """

    cards: frozenset[str] | None
    fragments: Mapping[str, tuple[NumberedLine, ...]]


def fragment_sets(lines: Sequence[str]) -> tuple[FragmentSet, ...]:
    """Return every set of fragments in the lines of a kickstart that b2ct wrote."""
    sets: list[FragmentSet] = []
    cards: list[frozenset[str]] = []
    for line in lines:
        if "NODE_CARDS=" in line and (match := _CARDS.match(line)):
            assignments = shell_unquote(match[1]).split()  # NAME=MAC
            cards.append(frozenset(assignment.split("=")[0] for assignment in assignments))
    current: dict[str, tuple[NumberedLine, ...]] = {}
    index = 0
    while index < len(lines):
        line = lines[index]
        index += 1
        if line.endswith(" \\") and (match := _PUT.match(line)):
            found: list[NumberedLine] = []
            more = True
            while more and index < len(lines):
                word = lines[index].strip()
                more = word.endswith(" \\")
                found.append(NumberedLine(index + 1, shell_unquote(word.removesuffix(" \\"))))
                index += 1
            current[match[1]] = tuple(found)
        elif current and line.strip() in {";;", "}"}:
            # The nodes' branches come first; those of unknown servers name no NICs.
            nics = cards[len(sets)] if len(sets) < len(cards) else None
            sets.append(FragmentSet(nics, current))
            current = {}
    return tuple(sets)


def fill_placeholders(text: str) -> str:
    """Replace the placeholders by sample values."""
    text = _PLACEHOLDER.sub(lambda match: match[2] or _SAMPLES.get(match[1], match[0]), text)
    return _VLAN.sub(lambda match: vlan_name(match[1], int(match[2])), text)


def kept_lines(lines: Iterable[NumberedLine], variant: frozenset[str]) -> list[NumberedLine]:
    """Return the lines that %pre keeps under the conditions ``variant``, with sample values."""
    result = []
    for line in lines:
        text = line.text
        while (match := _CONDITION.match(text)) and match[1] in variant:
            text = text[match.end() :]
        if not _CONDITION.match(text):
            result.append(NumberedLine(line.number, fill_placeholders(text)))
    return result


def placeholders(text: str) -> list[tuple[str, str]]:
    """Return (kind, argument) of each placeholder: ``("nic", "eno1")`` for ``@{nic:eno1}``."""
    return [(match[1], match[2] or "") for match in _PLACEHOLDER.finditer(text)]

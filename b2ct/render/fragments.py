"""Extract the file fragments that the script in a kickstart or preseed writes on the server.

The script has them as ``put NAME 'LINE' …``, in one branch for each node and each kind of unknown
server, or in a function for worker VMs. The result has the lines that the shell would write, with
sample values for placeholders.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from b2ct.model.resolved import vlan_name
from b2ct.render.quoting import shell_unquote

#: What a lint rule yields: a line number, a message, and a hint.
Findings = Iterator[tuple[int, str, str]]
#: The folder to which %pre writes the fragments.
FOLDER = "/tmp/b2ct/"  # noqa: S108 - a path in the installer's memory
_PUT_COMMAND = re.compile(r"^ +put (\S+) \\$")
_NODE_NICS_LINE = re.compile(r"^ {8}NODE_CARDS=(.*)$")
_PLACEHOLDER = re.compile(r"@\{([a-z0-9_]+)(?::([^}]*))?\}")
_VLAN_PLACEHOLDER = re.compile(r"@<([^>]*)\.(\d+)>")
_CONDITION_PREFIX = re.compile(r"@([a-z]+)(?::\w+)? ")
_SAMPLE_VALUES = {
    "disk": "sda",
    "card": "eth0",
    "hostname": "host",
    "address": "192.0.2.10",
    "netmask": "255.255.255.0",
    "gateway": "192.0.2.1",
    "dns": "192.0.2.53",
    "mtu": "1500",
}
#: The combinations of conditions that can hold in %pre; the first keeps the most lines.
VARIANTS: tuple[frozenset[str], ...] = (
    frozenset({"efi", "static", "gateway", "new"}),
    frozenset({"bios", "static", "nogateway"}),
    frozenset({"bios", "dhcp"}),
)


@dataclass(frozen=True)
class NumberedLine:
    """A line of a fragment, with its line number in the kickstart or preseed."""

    number: int
    text: str


@dataclass(frozen=True)
class FragmentSet:
    """The files (fragments) that the installer script writes for one node, by file name.

    ``nics`` are the names of the node's NICs. It is None in a set for servers that are not in
    site.yml, where the admin chooses the NIC at the console.
    """

    nics: frozenset[str] | None
    fragments: Mapping[str, tuple[NumberedLine, ...]]


def fragment_sets(lines: Sequence[str]) -> tuple[FragmentSet, ...]:
    """Extract the files (fragments) that the script in a b2ct kickstart or preseed writes.

    A file appears as a ``put NAME`` command, with one quoted continuation line per line of content.
    Each ``case`` branch or function with such commands gives one set: that of a node, or of a kind
    of server that is not in site.yml.
    """
    sets: list[FragmentSet] = []
    nics_per_node: list[frozenset[str]] = []
    for line in lines:
        if "NODE_CARDS=" in line and (match := _NODE_NICS_LINE.match(line)):
            assignments = shell_unquote(match[1]).split()  # NAME=MAC
            nics_per_node.append(frozenset(assignment.split("=")[0] for assignment in assignments))
    current_fragments: dict[str, tuple[NumberedLine, ...]] = {}
    index = 0
    while index < len(lines):
        line = lines[index]
        index += 1
        if line.endswith(" \\") and (match := _PUT_COMMAND.match(line)):
            fragment_lines: list[NumberedLine] = []
            is_continued = True
            while is_continued and index < len(lines):
                quoted_line = lines[index].strip()
                is_continued = quoted_line.endswith(" \\")
                fragment_lines.append(
                    NumberedLine(index + 1, shell_unquote(quoted_line.removesuffix(" \\")))
                )
                index += 1
            current_fragments[match[1]] = tuple(fragment_lines)
        elif current_fragments and line.strip() in {";;", "}"}:
            # The nodes' branches come first; those of unknown servers name no NICs.
            nics = nics_per_node[len(sets)] if len(sets) < len(nics_per_node) else None
            sets.append(FragmentSet(nics, current_fragments))
            current_fragments = {}
    return tuple(sets)


def fill_placeholders(text: str) -> str:
    """Replace the installer script's ``@{…}`` and ``@<…>`` placeholders with sample values.

    This lets the text be validated. ``@{kind:NAME}`` becomes NAME, and ``@<PARENT.TAG>`` the name
    of that VLAN device.
    """
    text = _PLACEHOLDER.sub(lambda match: match[2] or _SAMPLE_VALUES.get(match[1], match[0]), text)
    return _VLAN_PLACEHOLDER.sub(lambda match: vlan_name(match[1], int(match[2])), text)


def kept_lines(lines: Iterable[NumberedLine], variant: frozenset[str]) -> list[NumberedLine]:
    """Return the lines that the installer script would keep, with sample placeholder values.

    A line may start with conditions such as ``@efi`` or ``@static``. It is kept, without them, only
    if all of them are in ``variant``.
    """
    result = []
    for line in lines:
        text = line.text
        while (match := _CONDITION_PREFIX.match(text)) and match[1] in variant:
            text = text[match.end() :]
        if not _CONDITION_PREFIX.match(text):
            result.append(NumberedLine(line.number, fill_placeholders(text)))
    return result


def placeholders(text: str) -> list[tuple[str, str]]:
    """Return (kind, argument) of each placeholder: ``("nic", "eno1")`` for ``@{nic:eno1}``."""
    return [(match[1], match[2] or "") for match in _PLACEHOLDER.finditer(text)]

"""The admin's choices about new servers: the options, and the answers to questions."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from b2ct.check.networks.networks import Address
from b2ct.discover.record import ServerRecord
from b2ct.model import ResolvedNode

#: Picks an option. Gets the question, the options and the suggested index, if there is one;
#: returns an index.
Choose = Callable[[str, Sequence[str], int | None], int]


@dataclass(frozen=True)
class Options:
    """The admin's choices: node names by server number, the node to copy, the install disk.

    ``bmc_addresses`` are the addresses of BMCs, which no node may get. ``is_deployed`` and
    ``sign_of_use`` keep nodes from being replaced; the latter returns the reason, or nothing.
    ``disk_of_model`` asks for the install disk of a model that the site does not have yet.
    """

    nodes: Mapping[int, str] = field(default_factory=dict)
    like: str | None = None
    disk: str | None = None
    bmc_addresses: frozenset[Address] = frozenset()
    is_deployed: bool = False
    sign_of_use: Callable[[ResolvedNode], str] = lambda _node: ""
    disk_of_model: Callable[[str], str | None] = lambda _model: None


class Questions:
    """Asks the admin about servers, and only once about identical ones."""

    def __init__(self, choose: Choose) -> None:
        self._choose = choose
        self._answers: dict[tuple[Any, ...], int] = {}

    def ask(
        self, record: ServerRecord, question: str, options: Sequence[str], suggested: int | None
    ) -> int:
        """Ask the admin a question about a server, and return the index of the option chosen.

        The answer is reused for identical servers, and a single option needs no question. ``{}`` in
        the question stands for the server.
        """
        if len(options) == 1:
            return 0
        cache_key = (question, *_hardware_signature(record), *options)
        if cache_key not in self._answers:
            model = f" ({record.model})" if record.model else ""
            text = question.format(f"server {record.number}{model}")
            self._answers[cache_key] = self._choose(text, options, suggested)
        return self._answers[cache_key]


def _hardware_signature(record: ServerRecord) -> tuple[Any, ...]:
    """Return a server's model, NIC names and disks, which identical servers share."""
    disk_layout = tuple((disk.type, disk.size, disk.by_path) for disk in record.own_disks)
    return record.model, tuple(nic.name for nic in record.cards), disk_layout

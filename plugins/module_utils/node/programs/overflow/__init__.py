"""Give machines in other clouds to the nodes of Slurm that the site's own cloud has no room for.

serve: compare Slurm's nodes with the machines in each cloud, again and again.
retry: end the pauses after failed workers; each such cloud then tries one VM.
report: print machines and hours as JSON.
clear: remove the machines that it has started. For this and the next, the service must be stopped.
load: take over the hours of a report on the standard input.
"""

import argparse
import json
import sys
import syslog
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import rounds
from ...causes import Problem
from ...client import OneError
from ...slurm import Nodes, slurm_nodes
from .ledger import Ledger
from .scaler import Keeper
from .tunnel import SignOfLife, Tunnel

NAME = "overflow"
#: Asks the service to end its pauses; only the service writes the ledger while it runs.
RETRY = "/run/b2ct-overflow/retry"
_ROUND_S = 15
_CLEARING_S = (1, 4, 10, 0)


def _adjust(keeper: Keeper, nodes: "Nodes | None") -> "Iterator[str]":
    try:
        yield from keeper.adjust(nodes)
    except Exception as error:  # the other clouds still cost money
        yield f"{keeper.name}: {type(error).__name__}: {str(error)[:300]}"


class Overflow:
    """All clouds of the settings, and the former ones that still have machines."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self.ledger = Ledger()
        self.tunnel = Tunnel(settings["device"], settings["subnet"])
        current = [self.ledger.book(cloud) for cloud in settings["clouds"]]
        self.keepers = [
            Keeper(book, self.ledger, self.tunnel, settings, is_former=book not in current)
            for book in self.ledger.books.values()
        ]
        #: When Slurm last answered, by the monotonic clock.
        self.heard = float("-inf")

    def round(self) -> "Iterator[str]":
        """Adjust all clouds, and yield the problems."""
        if Path(RETRY).exists():
            Path(RETRY).unlink()
            for keeper in self.keepers:
                keeper.book.backoff = keeper.book.backoff._replace(until=0)
        yield from self._admit()
        for keeper in self.keepers:
            nodes = None  # asked anew, because the cloud before may have taken minutes
            try:
                nodes, self.heard = slurm_nodes(), time.monotonic()
            except OneError as error:
                yield Problem(error.reason)
            yield from _adjust(keeper, nodes)
        yield from self._admit()

    def _admit(self) -> "Iterator[str]":
        try:
            self.tunnel.admit(self.ledger.peers())
        except OneError as error:
            yield Problem(error.reason)


def clear() -> int:
    """Empty each cloud as a former one, which needs no settings; return the exit code."""
    overflow = Overflow({"device": "", "subnet": "0.0.0.0/32", "clouds": [], "lost_minutes": 15})
    for pause_s in _CLEARING_S:
        problems = [problem for one in overflow.keepers for problem in _adjust(one, {})]
        if not any(one.book.starts and not one.unlisted for one in overflow.keepers):
            break
        time.sleep(pause_s)
    for book in overflow.ledger.books.values():
        problems.append(f"{book.cloud['name']}: machines may be left; they switch themselves off")
    print(*problems, sep="\n")
    return 1 if problems else 0


def main() -> int:
    """Run the program, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument(
        "command", nargs="?", default="serve", choices=["serve", "retry", "report", "clear", "load"]
    )
    command = parser.parse_args().command
    syslog.openlog("b2ct-overflow", syslog.LOG_PID, syslog.LOG_DAEMON)
    if command == "report":
        print(json.dumps(Ledger().report()))
        return 0
    if command == "retry":
        try:
            Path(RETRY).touch()
        except OSError as error:
            sys.exit(f"{error}; run this as root, while the service b2ct-overflow runs")
        return 0
    if command == "load":
        Ledger().take_over(json.load(sys.stdin))
        return 0
    if command == "clear":
        return clear()
    settings = rounds.settings_of(NAME)
    overflow = Overflow(settings)
    SignOfLife(settings["address"], settings["port"], lambda: overflow.heard).start()
    return rounds.repeat(NAME, lambda: dict.fromkeys(overflow.round()), _ROUND_S)

"""Cloud bursting: start VMs in other clouds for Slurm nodes that the site cannot host.

serve: compare Slurm's nodes with the VMs in each cloud, in a loop.
retry: end the pauses after failed workers; each such cloud then tries one VM.
report: print VMs and hours as JSON.
clear: remove the VMs that it has started. For this and the next, the service must be stopped.
load: import the hours of a report on the standard input.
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
from ...slurm import NodeStates, slurm_nodes
from .ledger import Ledger
from .scaler import Scaler
from .tunnel import Keepalive, Tunnel

NAME = "overflow"
#: This file asks the service to end its pauses; only the service writes the ledger while it runs.
RETRY_FLAG_FILE = "/run/b2ct-overflow/retry"
_ROUND_S = 15
_CLEAR_PAUSES_S = (1, 4, 10, 0)


def _adjust_safely(scaler: Scaler, nodes: "NodeStates | None") -> "Iterator[str]":
    """Run a scaler's round; yield its problems, and any exception as another problem."""
    try:
        yield from scaler.adjust(nodes)
    except Exception as error:  # go on: the other clouds still cost money
        yield f"{scaler.name}: {type(error).__name__}: {str(error)[:300]}"


class BurstController:
    """Scales all configured clouds, and the former clouds that still have VMs."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self.ledger = Ledger()
        self.tunnel = Tunnel(settings["device"], settings["subnet"])
        current = [self.ledger.state_of(cloud) for cloud in settings["clouds"]]
        self.scalers = [
            Scaler(
                cloud_state,
                self.ledger,
                self.tunnel,
                settings,
                is_former=cloud_state not in current,
            )
            for cloud_state in self.ledger.books.values()
        ]
        #: When Slurm last answered, by the monotonic clock.
        self.slurm_seen_at = float("-inf")

    def round(self) -> "Iterator[str]":
        """Scale each cloud to Slurm's needs, update the VPN peers, and yield the problems."""
        if Path(RETRY_FLAG_FILE).exists():
            Path(RETRY_FLAG_FILE).unlink()
            for scaler in self.scalers:
                scaler.cloud_state.backoff = scaler.cloud_state.backoff._replace(until=0)
        yield from self._sync_vpn_peers()
        for scaler in self.scalers:
            nodes = None  # ask Slurm again: the previous cloud may have taken minutes
            try:
                nodes, self.slurm_seen_at = slurm_nodes(), time.monotonic()
            except OneError as error:
                yield Problem(error.reason)
            yield from _adjust_safely(scaler, nodes)
        yield from self._sync_vpn_peers()

    def _sync_vpn_peers(self) -> "Iterator[str]":
        """Make the VPN's peers match the ledger; yield a problem if that fails."""
        try:
            self.tunnel.admit(self.ledger.peers())
        except OneError as error:
            yield Problem(error.reason)


def clear() -> int:
    """Remove the VMs in all remote clouds, and return the exit code.

    With empty settings, every cloud in the ledger counts as removed from the site, so its scaler
    empties it and then forgets it. A cloud that is still in the ledger afterwards is reported.
    """
    controller = BurstController(
        {"device": "", "subnet": "0.0.0.0/32", "clouds": [], "lost_minutes": 15}
    )
    for pause_s in _CLEAR_PAUSES_S:
        problems = [
            problem for scaler in controller.scalers for problem in _adjust_safely(scaler, {})
        ]
        if not any(
            scaler.cloud_state.starts and not scaler.listing_error for scaler in controller.scalers
        ):
            break
        time.sleep(pause_s)
    for cloud_state in controller.ledger.books.values():
        problems.append(
            f"{cloud_state.cloud['name']}: machines may be left; they switch themselves off"
        )
    print(*problems, sep="\n")
    return 1 if problems else 0


def main() -> int:
    """Run the cloud bursting controller as the arguments say; return the exit code."""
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
            Path(RETRY_FLAG_FILE).touch()
        except OSError as error:
            sys.exit(f"{error}; run this as root, while the service b2ct-overflow runs")
        return 0
    if command == "load":
        Ledger().import_report(json.load(sys.stdin))
        return 0
    if command == "clear":
        return clear()
    settings = rounds.settings_of(NAME)
    controller = BurstController(settings)
    Keepalive(settings["address"], settings["port"], lambda: controller.slurm_seen_at).start()
    return rounds.run_forever(NAME, lambda: dict.fromkeys(controller.round()), _ROUND_S)

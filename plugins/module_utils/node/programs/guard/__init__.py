"""The guard in front of oned: it filters calls, and a token is worth only its owner's rights.

serve: relay the calls that arrive at the sockets of systemd.
check: try whether tokens are checked, and print a report in JSON.
scan: print the objects that the filter would refuse or that look tampered with, one a line.
route ENDPOINT: print why calls of this account to an endpoint are not filtered, if they are not.
knock SOCKET...: print those of the sockets that this account can reach, such as tcp:127.0.0.1:2101.
"""

import argparse
import json
import sys

from ...client import Client, OneError
from .port_probe import is_reachable, why_unfiltered


def main() -> int:
    """Start the guard in front of oned, or the action that was named; return the exit code."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False
    )
    parser.add_argument("command", choices=["serve", "check", "scan", "route", "knock"])
    parser.add_argument("targets", nargs="*")
    options = parser.parse_args()
    try:
        for line in _run(options.command, options.targets):
            print(line)
    except (OneError, OSError, ImportError) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


def _run(command: str, targets: "list[str]") -> "list[str]":
    """Run a subcommand, and return the lines to print.

    Each imports only its own modules, because Python compiles them at every start.
    """
    if command == "check":
        from .proof import report

        return [json.dumps(report(Client()))]
    if command == "scan":
        from .table import installed_table
        from .tampering import TamperingScan

        return TamperingScan(Client(timeout=600), installed_table()).suspects()
    if command == "route":
        faults = (why_unfiltered(Client(endpoint, login="none")) for endpoint in targets)
        return [fault for fault in faults if fault]
    if command == "knock":
        return [target for target in targets if is_reachable(target)]
    from .relay import serve

    serve()
    return []

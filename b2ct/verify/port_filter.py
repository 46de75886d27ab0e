"""Ask a hypervisor's port filter what is wrong, for `b2ct status` and `b2ct verify`."""

from __future__ import annotations

import json
from typing import Final

CHECK: Final = "security_groups.test_ports_are_filtered"
NOT_INSTALLED: Final = "the VMs' ports have no filter of b2ct yet; run: b2ct deploy"
#: Prints nothing if the filter is not installed.
QUERY: Final = (
    "PATH=$PATH:/usr/local/sbin; ! command -v b2ct-port-filter >/dev/null"
    " || b2ct-port-filter check 2>&1 || echo ' (it has failed)'"
)


def read_report(output: str) -> tuple[list[str], list[str]]:
    """Return the problems and the notes in the output of ``QUERY``."""
    if not output.strip():
        return [NOT_INSTALLED], []
    try:
        report = json.loads(output)
    except ValueError:
        return [
            f"the rules of the VMs' ports cannot be read: {' '.join(output.split())[-200:]}"
        ], []
    return report["problems"], report["notes"]

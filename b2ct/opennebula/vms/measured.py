"""Whether oned reaches a host. Only a new measurement shows that.

Its state does not: a disabled host never shows an error, and counts as monitored as soon as it is
enabled (Host::enable).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from b2ct.node.user_text import number_of
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.state import Host

#: A host reports every two minutes, and monitord tries a silent one every three (monitord.conf).
MEASURED_S: Final = 600.0


@dataclass
class Measurements:
    """Compares the times of measurements with those at its first call; clocks may differ."""

    _first: dict[int, int] | None = None

    def missing(self, oned: Oned, hosts: Iterable[Host]) -> dict[str, str]:
        """Return a line for each of these hosts that has not been measured since, by name."""
        last = {
            number_of(one, "ID"): number_of(one, "TIMESTAMP")
            for one in oned.info("one.hostpool.monitoring", 0)
            # Those of an offline host have no values.
            if one.find("CAPACITY/FREE_CPU") is not None
        }
        if self._first is None:
            self._first = last
        return {
            host.name: f"OpenNebula has not measured {host.name}; see: onehost show {host.name}"
            for host in hosts
            if last.get(host.number) in {None, self._first.get(host.number)}
            or not host.share("TOTAL_CPU")
        }

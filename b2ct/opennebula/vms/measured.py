"""Check that oned reaches a host, by waiting for new monitoring data.

The host's state does not show that: a disabled host never shows an error, and counts as monitored
as soon as it is enabled (Host::enable).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.state import Host
from b2ct.shared.node.user_text import number_of

#: A host reports every two minutes; monitord retries an unreachable host every three
#: (monitord.conf).
MONITORING_TIMEOUT_S: Final = 600.0


@dataclass
class MonitoringWatch:
    """Detects new monitoring data by comparing timestamps with those seen at the first call.

    It does not use the current time, because the clocks may differ.
    """

    _first_timestamps: dict[int, int] | None = None

    def missing(self, oned: Oned, hosts: Iterable[Host]) -> dict[str, str]:
        """Return a message, by name, for each host with no monitoring data since the first call.

        The first call only notes the current timestamps, so it reports every host. A host whose
        capacity is still zero is reported too.
        """
        timestamps = {
            number_of(record, "ID"): number_of(record, "TIMESTAMP")
            for record in oned.info("one.hostpool.monitoring", 0)
            # The records of an offline host have no values.
            if record.find("CAPACITY/FREE_CPU") is not None
        }
        if self._first_timestamps is None:
            self._first_timestamps = timestamps
        return {
            host.name: f"OpenNebula has not measured {host.name}; see: onehost show {host.name}"
            for host in hosts
            if timestamps.get(host.number) in {None, self._first_timestamps.get(host.number)}
            or not host.share("TOTAL_CPU")
        }

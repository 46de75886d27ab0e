"""The installed release of OpenNebula, and whether b2ct was tested with it."""

from __future__ import annotations

from typing import Final

from b2ct.model.opennebula.lines import TESTED_RELEASES

RELEASE_COMMAND: Final = (
    "if [ -e /etc/debian_version ]; then"
    " dpkg-query --show --showformat='${Version}\\n' opennebula-common; else"
    " rpm --quiet -q opennebula-common && rpm -q --qf '%{VERSION}\\n' opennebula-common; fi"
)


def read_release(output: str) -> str:
    """Return the release in the output of :data:`RELEASE_COMMAND`, without the package revision."""
    return output.strip().partition("-")[0]


def untested_release_note(release: str) -> str:
    """Return a warning if b2ct was not tested with this release; otherwise an empty string."""
    if release in TESTED_RELEASES:
        return ""
    return f"b2ct was tested with OpenNebula {', '.join(TESTED_RELEASES)}, not with {release}"

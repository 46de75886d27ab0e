"""The installed release of OpenNebula, and whether b2ct was tested with it."""

from __future__ import annotations

from typing import Final

from b2ct.model.opennebula.lines import TESTED_RELEASES

ASK_RELEASE: Final = (
    "if [ -e /etc/debian_version ]; then"
    " dpkg-query --show --showformat='${Version}\\n' opennebula-common; else"
    " rpm --quiet -q opennebula-common && rpm -q --qf '%{VERSION}\\n' opennebula-common; fi"
)


def read_release(answer: str) -> str:
    """Return the release in the output of :data:`ASK_RELEASE`, without the package's revision."""
    return answer.strip().partition("-")[0]


def untested(release: str) -> str:
    """Return a note on a release that b2ct was not tested with; empty for one that it was."""
    if release in TESTED_RELEASES:
        return ""
    return f"b2ct was tested with OpenNebula {', '.join(TESTED_RELEASES)}, not with {release}"

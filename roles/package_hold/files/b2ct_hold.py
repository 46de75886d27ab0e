"""A dnf plugin that hides other versions of the installed packages that b2ct holds.

dnf's own excludepkgs would also block their first installation, and versionlock's list would have
to be rewritten after each update.
"""

import os
import subprocess

import dnf


class Hold(dnf.Plugin):  # type: ignore[misc]  # dnf has no types
    """Keeps dnf from updating held packages, unless B2CT_UPDATE is set."""

    name = "b2ct-hold"

    def sack(self) -> None:
        """Exclude the held packages after dnf has read its repositories."""
        if os.environ.get("B2CT_UPDATE"):
            return
        listing = subprocess.check_output(["/usr/local/sbin/b2ct-held-packages", "list"])
        names = listing.decode().split()
        self.base.sack.add_excludes(self.base.sack.query().available().filter(name=names))

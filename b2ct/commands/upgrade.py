"""`b2ct upgrade`: upgrade OpenNebula to the version in site.yml."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._work import maintenance_with_checks

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@timeout_option(10, "How long to wait for VMs that are starting, migrating or being saved.")
def command(running: RunningSite, *, limit_s: float) -> Work:
    """Upgrade OpenNebula to the latest version of the release line in site.yml.

    VMs keep running, but cannot be started or changed for a few minutes. If the packages,
    configuration or database cannot be upgraded, they are rolled back. To change the release line,
    set opennebula.version first. Downgrading to an older line is refused.

    \b
    Example:
      b2ct upgrade torino --dry-run
      b2ct upgrade torino
    """
    from b2ct.maintain.updates.upgrade import upgrade

    return upgrade(running, limit_s)

"""The report of `b2ct verify` on a trial VM."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from b2ct import verify
from b2ct.model import Site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from tests.support.doubles.ssh_vms import Cloud

VARIABLES = {"opennebula_frontend_failover_address": "", "opennebula_objects_ca_file": ""}


def report(
    cloud: Cloud, template: str | None, area: str = "vm", **variables: Any
) -> tuple[verify.Report, Site]:
    site = cloud.hosts.site
    objects = site.opennebula.model_copy(update={"test_template": template})
    site = site.model_copy(update={"opennebula": objects})
    here = Connection("front", local=True, become=False)
    found = VARIABLES | {
        "opennebula_frontend_active": True,
        "opennebula_objects_endpoint": cloud.frontend.endpoint,
        "opennebula_objects_auth_file": cloud.frontend.auth_file,
        **variables,
    }
    target = Target("control1", ("control",), found, here)
    fleet = Fleet((target,), {"control": ("control1",)}, lambda name: here)
    return verify.verify(site, fleet, verify.find_areas(Path("none"), [area])), site

"""The report of `b2ct verify` about its test VM."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from b2ct import verify
from b2ct.model import Site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from tests.support.doubles.ssh_vms import SmallCloud

VARIABLES = {"opennebula_frontend_failover_address": "", "opennebula_objects_ca_file": ""}


def verify_with_template(
    cloud: SmallCloud, template: str | None, area: str = "vm", **variables: Any
) -> tuple[verify.Report, Site]:
    """Run an area of `b2ct verify` against the fake cloud; return the report and the site.

    ``template`` becomes ``opennebula.test_template``, from which the test VM is started.
    ``variables`` override those of the control node, which is this host.
    """
    site = cloud.hosts.site
    opennebula = site.opennebula.model_copy(update={"test_template": template})
    site = site.model_copy(update={"opennebula": opennebula})
    local_connection = Connection("front", local=True, become=False)
    host_variables = VARIABLES | {
        "opennebula_frontend_active": True,
        "opennebula_objects_endpoint": cloud.frontend.endpoint,
        "opennebula_objects_auth_file": cloud.frontend.auth_file,
        **variables,
    }
    target = Target("control1", ("control",), host_variables, local_connection)
    groups = {"control": ("control1",), "hypervisor": ("node1",)}
    fleet = Fleet((target,), groups, lambda name: local_connection)
    return verify.verify(site, fleet, verify.find_areas(Path("none"), [area])), site

"""Whether a hypervisor can apply security groups, with the programs that OpenNebula calls."""

from __future__ import annotations

from pathlib import Path

import pytest
from testinfra.host import Host

from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.verify.job import Job
from b2ct.verify.plain import has_site

GROUPS = ("hypervisor",)
ROLES = ("opennebula_node",)

#: Each kind of rule that the driver makes, in a network namespace that ends with the script.
RULES = Path(__file__).with_name("security_group_rules.sh").read_text("utf-8")


@pytest.fixture(autouse=True)
def _is_needed(job: Job) -> None:
    if not has_site(job.site):
        return
    if not any(one.vn_mad in FILTERING_DRIVERS for one in virtual_networks(job.site).values()):
        pytest.skip("no virtual network of site.yml has a driver that filters")


def test_bridges_are_filtered(host: Host) -> None:
    """The kernel takes the rules of security groups, and applies them on bridges"""
    done = host.run("unshare --net sh -euc %s", RULES)
    assert done.rc == 0, (
        f"{done.stderr.strip()}: run the stage opennebula again; if the kernel was updated, restart"
    )
    for name in ("iptables", "ip6tables"):
        key = f"net.bridge.bridge-nf-call-{name}"
        value = host.run("sysctl -n %s", key).stdout.strip()
        assert value == "1", (
            f"{key} is {value or 'missing'}, so every port of virtual machines is open: load"
            " br_netfilter, and set it to 1 (see /etc/sysctl.d)"
        )

"""Check that a hypervisor can apply security groups with the programs that OpenNebula calls."""

from __future__ import annotations

from pathlib import Path

import pytest
from testinfra.host import Host

from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.verify import port_filter
from b2ct.verify.job import Job
from b2ct.verify.plain import has_site

GROUPS = ("hypervisor",)
ROLES = ("opennebula_node",)
UNITS = ("b2ct-port-filter",)
#: Only a restart of the VMs gives their consoles a password.
LATER = ("test_consoles_have_passwords",)
NOT_NEEDED = ("test_consoles_have_passwords",)

CONSOLES_SCRIPT = Path(__file__).with_name("open_consoles.sh").read_text("utf-8")

#: Creates each kind of rule that the driver uses. It runs in a temporary network namespace.
RULES_SCRIPT = Path(__file__).with_name("security_group_rules.sh").read_text("utf-8")


@pytest.fixture
def _is_needed(job: Job) -> None:
    """Skip the check if no virtual network has a driver that applies security groups.

    A plain inventory has no site.yml to tell, so there the check always runs.
    """
    if not has_site(job.site):
        return
    if not any(
        network.vn_mad in FILTERING_DRIVERS for network in virtual_networks(job.site).values()
    ):
        pytest.skip("no virtual network of site.yml has a driver that filters")


@pytest.mark.usefixtures("_is_needed")
def test_bridges_are_filtered(host: Host) -> None:
    """The kernel takes the rules of security groups, and applies them on bridges"""
    result = host.run("unshare --net sh -euc %s", RULES_SCRIPT)
    assert result.rc == 0, (
        f"{result.stderr.strip()}: run the stage opennebula again; if the kernel was"
        " updated, restart"
    )
    for name in ("iptables", "ip6tables"):
        key = f"net.bridge.bridge-nf-call-{name}"
        value = host.run("sysctl -n %s", key).stdout.strip()
        assert value == "1", (
            f"{key} is {value or 'missing'}, so VMs get no replies: load"
            " br_netfilter, and set it to 1 (see /etc/sysctl.d)"
        )


def test_ports_are_filtered(host: Host) -> None:
    """The port filter has loaded its rules, and knows every VM's port"""
    problems, _ = port_filter.read_report(host.check_output(port_filter.QUERY))
    assert not problems, "\n".join(problems)


def test_consoles_have_passwords(host: Host) -> None:
    """The console of each running VM has a password"""
    names = host.check_output("sh -c %s", CONSOLES_SCRIPT).split()
    vm_ids = [name.removeprefix("one-") for name in names if name.startswith("one-")]
    assert not vm_ids, (
        f"the consoles of the VMs {', '.join(vm_ids)} have no password: they are open, or locked"
        " since a migration. Run onevm poweroff and onevm resume for each"
    )

"""The packages that the role base installs ahead of other roles."""

import pytest

from tests.containers.places import ROOT
from tests.support.ansible.templates import evaluate, load

VARS = ROOT / "roles/base/vars"


@pytest.mark.parametrize(
    ("site", "group", "expected"),
    [
        ("lab", "hypervisor", ["gpg", "ovmf", "swtpm-tools"]),
        ("lab", "control", ["gpg"]),
        ("lab", "cache", []),
        ("", "hypervisor", []),
        ("", "control", []),
    ],
)
def test_only_the_groups_of_a_site_bring_packages(site, group, expected):
    """In an admin's own inventory, a group of that name may have nothing to do with OpenNebula."""
    inventory = {"b2ct_site": site, "groups": {group: ["node1"]}, "inventory_hostname": "node1"}
    variables = load(VARS / "main.yml") | load(VARS / "Debian.yml") | inventory
    assert evaluate("{{ __base_early_packages }}", variables) == expected

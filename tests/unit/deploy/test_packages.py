"""The packages of services that a system image carries: read from the roles, for the nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.image.service_packages import _plays, service_packages
from b2ct.load import load_site
from b2ct.model import RELEASES, ReleaseId, Role
from tests.contract.test_roles import tasks

DEBIAN = RELEASES[ReleaseId.DEBIAN_13]
LINE = "opennebula: {version: '7.4'}\n"
SITE = Path(__file__).resolve().parents[2] / "lab/sites/pair/site.yml"


def packages(folder: Path, roles: str, more: str = "") -> dict[Role, tuple[str, ...]]:
    """Return them for a site whose node2 has these roles."""
    first, second = SITE.read_text().replace("debian-12", "debian-13").split("  node2:\n")
    second = second.replace("roles: [hypervisor]", f"roles: [{roles}]")
    (folder / "site.yml").write_text(f"{first}  node2:\n{second}\n{more}{LINE}")
    return service_packages(load_site(folder), DEBIAN)


def test_a_server_gets_the_packages_of_its_own_services(tmp_path: Path) -> None:
    found = packages(tmp_path, "control, cache")
    assert set(found) == {Role.CONTROL, Role.CACHE, Role.HYPERVISOR}
    assert {"squid", "mariadb-server", "nginx", "unattended-upgrades"} <= set(found[Role.CACHE])
    assert "unattended-upgrades" in found[Role.HYPERVISOR]
    assert not {"squid", "mariadb-server"} & set(found[Role.HYPERVISOR])
    everything = {name for names in found.values() for name in names}
    assert not [name for name in everything if "opennebula" in name or "cvmfs" in name]


def test_settings_of_the_site_leave_packages_out(tmp_path: Path) -> None:
    without = packages(tmp_path, "control")
    assert not [name for names in without.values() for name in names if "prometheus" in name]
    assert "stunnel4" not in without[Role.CONTROL], "the database is no cluster"
    measured = packages(tmp_path, "control", "monitoring: {enabled: true}\n")
    assert {"prometheus", "prometheus-node-exporter"} <= set(measured[Role.CONTROL])
    assert "prometheus-node-exporter" in measured[Role.HYPERVISOR]
    assert "prometheus" not in measured[Role.HYPERVISOR]


def test_nodes_of_another_release_do_not_count(tmp_path: Path) -> None:
    packages(tmp_path, "control")
    assert service_packages(load_site(tmp_path), RELEASES[ReleaseId.DEBIAN_12]) == {}


@pytest.mark.parametrize("role", sorted({role for _, role in _plays()}))
def test_a_role_names_its_packages_where_images_look(role: str) -> None:
    for place, task in tasks(role):
        for module in ("package", "apt"):
            names = task.get(f"ansible.builtin.{module}", {}).get("name", "packages")
            assert "packages" in names, f"{place}: name them in a variable __{role}_packages"

"""The packages of services that a system image carries: declared by the roles, for the nodes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from b2ct.collection import roles as declared
from b2ct.collection.stages import STAGES, stage_roles
from b2ct.errors import B2ctError
from b2ct.image.service_packages import service_packages
from b2ct.load import load_site
from b2ct.model import RELEASES, ReleaseId, Role
from tests.support.project.role_tasks import tasks_of_role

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
    assert {"unattended-upgrades", "ovmf", "swtpm-tools"} <= set(found[Role.HYPERVISOR])
    assert not {"squid", "mariadb-server"} & set(found[Role.HYPERVISOR])
    everything = {name for names in found.values() for name in names}
    assert not [name for name in everything if "opennebula" in name or "cvmfs" in name]


def test_settings_of_the_site_leave_packages_out(tmp_path: Path) -> None:
    without = packages(tmp_path, "control")
    assert not [name for names in without.values() for name in names if "prometheus" in name]
    assert "stunnel4" not in without[Role.CONTROL], "only Galera needs it"
    measured = packages(tmp_path, "control", "monitoring: {enabled: true}\n")
    assert {"prometheus", "prometheus-node-exporter"} <= set(measured[Role.CONTROL])
    assert "prometheus-node-exporter" in measured[Role.HYPERVISOR]
    assert "prometheus" not in measured[Role.HYPERVISOR]


def test_nodes_of_another_release_do_not_count(tmp_path: Path) -> None:
    packages(tmp_path, "control")
    assert service_packages(load_site(tmp_path), RELEASES[ReleaseId.DEBIAN_12]) == {}


#: What roles install that no image carries: it is from other repositories, computed while the role
#: runs, in every image, or it creates a CA key when it is installed.
NOT_CARRIED = {
    "cluster": {"__cluster_sctp_packages"},
    "cvmfs_client": {"__cvmfs_client_packages", "__cvmfs_client_tools"},
    "fence": {"__fence_packages", "__fence_tools"},
    "grid": {"nordugrid-arc-arex"},
    "opennebula_frontend": {"__opennebula_frontend_packages", "__opennebula_frontend_ping"},
    "opennebula_node": {"__opennebula_node_packages"},
    "qdevice": {"__qdevice_arbitrator_packages", "__qdevice_member_packages"},
}
#: The lists behind the variables that a role computes.
BEHIND = {"__squid_chosen.packages": "__squid_flavours.distribution.packages"}


def installed(role: str) -> set[str]:
    """Return the packages, and the variables with packages, that the tasks of a role install."""
    passed = [task.get("vars", {}) for _, task in tasks_of_role(role)]
    names: set[str] = set()
    for _, task in tasks_of_role(role):
        for module in ("b2ct.cloud.package", "ansible.builtin.package", "ansible.builtin.apt"):
            options = task.get(module, {})
            if options.get("state", "present") == "present" and "name" in options:
                name = options["name"]
                for one in [name] if isinstance(name, str) else name:
                    # Not the conditions in an expression.
                    names.update(re.findall(r"(?<!if )\b__[\w.]+", one) if "{{" in one else [one])
    return {
        BEHIND.get(text, text).strip("{ }")
        for name in names
        for text in [given[name] for given in passed if name in given] or [name]
    }


@pytest.mark.parametrize("role", sorted({r.name for stage in STAGES for r in stage_roles(stage)}))
def test_a_role_declares_the_packages_that_it_installs(role: str) -> None:
    declaration = declared.role_declaration(role)
    assert declaration is not None
    assert {*declaration.packages} == installed(role) - NOT_CARRIED.get(role, set())
    for major in (12, 13):
        for names, _ in declared.declared_packages(role, major):
            assert isinstance(names, list)
            assert all(re.fullmatch(r"[a-z0-9][a-z0-9+.-]+", name) for name in names)


@pytest.mark.parametrize(
    ("wrong", "meant"),
    [
        ({"__monitoring_package.node": True}, "__monitoring_packages"),
        ({"__monitoring_packages.nodes": True}, "node"),
        ({"nginx": "monitoring_enabled and monitoring_sever"}, "monitoring_server"),
    ],
)
def test_a_misspelt_name_is_refused(
    wrong: dict[str, bool | str], meant: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = declared.role_declaration
    own = declared.Declaration(hosts="alone", packages=wrong)
    monkeypatch.setattr(
        declared, "role_declaration", lambda r: own if r == "monitoring" else real(r)
    )
    with pytest.raises(B2ctError, match=r"monitoring/meta/b2ct\.yml: unknown variable") as caught:
        packages(tmp_path, "control")
    assert caught.value.hint == f"did you mean {meant!r}?"


def test_a_san_without_gfs2_needs_no_cluster() -> None:
    site = load_site(SITE.parents[1] / "iscsi2")
    (release,) = {node.release for node in site.resolved.values()}
    names = set(service_packages(site, release)[Role.HYPERVISOR])
    assert {"open-iscsi", "multipath-tools"} <= names
    assert not {"gfs2-utils", "pacemaker"} & names


def test_an_arbitrator_gets_no_database_server(tmp_path: Path) -> None:
    text = SITE.parents[4].joinpath("extensions/molecule/galera/inventory/site.yml").read_text()
    data = yaml.safe_load(text)
    data["mariadb"] |= {"nodes": ["control1", "node1"], "arbitrator": "node2"}
    data["nodes"]["node2"]["roles"] = ["cache"]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(data))
    site = load_site(tmp_path)
    found = service_packages(site, site.resolved["node2"].release)
    assert {"galera-arbitrator-4", "mariadb-server"} & {*found[Role.CACHE]} == {
        "galera-arbitrator-4"
    }

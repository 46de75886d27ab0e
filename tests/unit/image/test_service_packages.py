"""Test the service packages in a system image, which the roles declare for each node role."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from b2ct.declarations import roles as declared
from b2ct.declarations.stages import STAGES, stage_roles
from b2ct.errors import B2ctError
from b2ct.image.service_packages import service_packages
from b2ct.load import load_site
from b2ct.model import RELEASES, ReleaseId, Role
from tests.support.project.role_tasks import tasks_of_role

DEBIAN = RELEASES[ReleaseId.DEBIAN_13]
OPENNEBULA_SECTION = "opennebula: {version: '7.4'}\n"
SITE = Path(__file__).resolve().parents[2] / "lab/sites/pair/site.yml"


def packages_by_role(folder: Path, roles: str, extra_yaml: str = "") -> dict[Role, tuple[str, ...]]:
    """Return the service packages by node role, for a site whose node2 has ``roles``."""
    before_node2, from_node2 = (
        SITE.read_text().replace("debian-12", "debian-13").split("  node2:\n")
    )
    from_node2 = from_node2.replace("roles: [hypervisor]", f"roles: [{roles}]")
    (folder / "site.yml").write_text(
        f"{before_node2}  node2:\n{from_node2}\n{extra_yaml}{OPENNEBULA_SECTION}"
    )
    return service_packages(load_site(folder), DEBIAN)


def test_a_server_gets_the_packages_of_its_own_services(tmp_path: Path) -> None:
    """node2 is both control node and cache, so the cache's list has the packages of both."""
    by_role = packages_by_role(tmp_path, "control, cache")
    assert set(by_role) == {Role.CONTROL, Role.CACHE, Role.HYPERVISOR}
    assert {"squid", "mariadb-server", "nginx", "unattended-upgrades"} <= set(by_role[Role.CACHE])
    assert {"unattended-upgrades", "ovmf", "swtpm-tools"} <= set(by_role[Role.HYPERVISOR])
    assert not {"squid", "mariadb-server"} & set(by_role[Role.HYPERVISOR])
    everything = {name for names in by_role.values() for name in names}
    assert not [name for name in everything if "opennebula" in name or "cvmfs" in name]


def test_packages_of_disabled_features_are_left_out(tmp_path: Path) -> None:
    without_monitoring = packages_by_role(tmp_path, "control")
    assert not [
        name for names in without_monitoring.values() for name in names if "prometheus" in name
    ]
    assert "stunnel4" not in without_monitoring[Role.CONTROL], "only Galera needs it"
    with_monitoring = packages_by_role(tmp_path, "control", "monitoring: {enabled: true}\n")
    assert {"prometheus", "prometheus-node-exporter"} <= set(with_monitoring[Role.CONTROL])
    assert "prometheus-node-exporter" in with_monitoring[Role.HYPERVISOR]
    assert "prometheus" not in with_monitoring[Role.HYPERVISOR]


def test_release_that_no_node_uses_gets_no_service_packages(tmp_path: Path) -> None:
    packages_by_role(tmp_path, "control")
    assert service_packages(load_site(tmp_path), RELEASES[ReleaseId.DEBIAN_12]) == {}


#: Packages that roles install but do not declare for images: they come from other repositories, are
#: computed while the role runs, are in every image anyway, or create a CA key on installation.
#: base's early packages are declared by the roles that need them.
NOT_CARRIED = {
    "base": {"__base_early_packages"},
    "cluster": {"__cluster_sctp_packages"},
    "cvmfs_client": {"__cvmfs_client_packages", "__cvmfs_client_tools"},
    "fence": {"__fence_packages", "__fence_tools"},
    "grid": {"nordugrid-arc-arex"},
    "opennebula_frontend": {"__opennebula_frontend_packages", "__opennebula_frontend_ping"},
    "opennebula_node": {"__opennebula_node_packages"},
    "qdevice": {"__qdevice_arbitrator_packages", "__qdevice_member_packages"},
}
#: For each variable that a role computes, the package list that it comes from.
COMPUTED_FROM = {"__squid_chosen.packages": "__squid_flavours.distribution.packages"}


def installed_by_tasks(role: str) -> set[str]:
    """Return the packages, and the variables with packages, that the tasks of a role install."""
    task_vars = [task.get("vars", {}) for _, task in tasks_of_role(role)]
    names: set[str] = set()
    for _, task in tasks_of_role(role):
        for module in ("b2ct.cloud.package", "ansible.builtin.package", "ansible.builtin.apt"):
            options = task.get(module, {})
            if options.get("state", "present") == "present" and "name" in options:
                name = options["name"]
                for entry in [name] if isinstance(name, str) else name:
                    # Skip variables that are only the condition of an expression.
                    names.update(
                        re.findall(r"(?<!if )\b__[\w.]+", entry) if "{{" in entry else [entry]
                    )
    return {
        COMPUTED_FROM.get(text, text).strip("{ }")
        for name in names
        for text in [variables[name] for variables in task_vars if name in variables] or [name]
    }


@pytest.mark.parametrize(
    "role", sorted({stage_role.name for stage in STAGES for stage_role in stage_roles(stage)})
)
def test_a_role_declares_the_packages_that_it_installs(role: str) -> None:
    """System images carry the packages in each role's meta/b2ct.yml, so these must be complete.

    The declared names must also be valid package names on Debian 12 and 13.
    """
    declaration = declared.role_declaration(role)
    assert declaration is not None
    assert {*declaration.packages} == installed_by_tasks(role) - NOT_CARRIED.get(role, set())
    for major in (12, 13):
        for names, _ in declared.declared_packages(role, major):
            assert isinstance(names, list)
            assert all(re.fullmatch(r"[a-z0-9][a-z0-9+.-]+", name) for name in names)


@pytest.mark.parametrize(
    ("misspelt", "suggestion"),
    [
        ({"__monitoring_package.node": True}, "__monitoring_packages"),
        ({"__monitoring_packages.nodes": True}, "node"),
        ({"nginx": "monitoring_enabled and monitoring_sever"}, "monitoring_server"),
    ],
)
def test_misspelt_variable_in_package_declaration_is_refused(
    misspelt: dict[str, bool | str],
    suggestion: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    real_declaration = declared.role_declaration
    fake_declaration = declared.Declaration(hosts="alone", packages=misspelt)
    monkeypatch.setattr(
        declared,
        "role_declaration",
        lambda r: fake_declaration if r == "monitoring" else real_declaration(r),
    )
    with pytest.raises(B2ctError, match=r"monitoring/meta/b2ct\.yml: unknown variable") as caught:
        packages_by_role(tmp_path, "control")
    assert caught.value.hint == f"did you mean {suggestion!r}?"


def test_san_without_gfs2_gets_no_cluster_packages() -> None:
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
    by_role = service_packages(site, site.resolved["node2"].release)
    assert {"galera-arbitrator-4", "mariadb-server"} & {*by_role[Role.CACHE]} == {
        "galera-arbitrator-4"
    }

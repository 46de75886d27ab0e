"""The site of the all_features scenario is valid and enables every optional feature."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import get_args

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.derived.stratum_ones import host_of, site_server_urls
from b2ct.inventory import inventory
from b2ct.leftovers.nodes import SENT_VARIABLES
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.model.types import Model
from b2ct.shared.leftovers.services import SERVICES
from tests.containers.places import SCENARIOS
from tests.containers.session import admin_public_key
from tests.opennebula.all_features.settings import extend

#: The site.yml sections and switches, and the services of `b2ct prune`, that the scenario leaves
#: out, by reason.
LEFT_OUT = {
    "DRBD needs a kernel of its own": "ha heartbeat failover-pair",
    "GFS2, LVM locks and watchdogs need a kernel of their own": "san hold-volumes cluster.sbd",
    "IPVS needs a kernel of its own": "lvs lvs-director",
    "NFS and autofs mounts need a kernel of their own": "nfs cvmfs",
    "a Ceph cluster needs block devices": "ceph",
    "it excludes the site CA, whose restore is tested": "tls.certificates",
    "Galera and SQLite exclude the single MariaDB": "mariadb.mode opennebula.database",
    "the other choice excludes the default": "squid.flavour tls.key_type",
    "it excludes the direct route to the host's package mirror": "site.proxy",
    "it would hide a failure": "verify.accept",
    "the containers are not installed from media": (
        "install.allow_legacy install.mirrors install.packages install.repositories"
    ),
}


def is_section_or_switch(annotation: object) -> bool:
    """Return whether a type annotation is or contains a model section or a bool."""
    if type_args := get_args(annotation):
        return any(map(is_section_or_switch, type_args))
    return isinstance(annotation, type) and issubclass(annotation, Model | bool)


def disabled_settings(section: Model, prefix: str = "") -> Iterator[str]:
    """Yield the sections and switches that are off, and the choices left at their default."""
    for name, field in type(section).model_fields.items():
        value = getattr(section, name)
        is_off = is_section_or_switch(field.annotation) and not value
        is_default_choice = isinstance(value, Enum) and value == field.default
        if isinstance(value, Model):
            yield from disabled_settings(value, f"{prefix}{name}.")
        elif (is_off and field.default is not True) or is_default_choice:
            yield f"{prefix}{name}"


def enabled_services(site: Site) -> Iterator[str]:
    """Yield each node's enabled services; a string or number setting can enable one, too."""
    generated = inventory(site)
    for node, own_variables in generated.host_variables.items():
        variables = dict.fromkeys(SENT_VARIABLES) | generated.site_variables | own_variables
        groups = [group.name for group in generated.groups if node in group.hosts]
        for name, service in SERVICES.items():
            if service.has_member(groups) and service.is_switched_on(variables):
                yield name


@pytest.fixture(scope="module")
def site_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create the all_features site with `b2ct new` and the scenario's settings."""
    workstation = tmp_path_factory.mktemp("all_features")
    (workstation / "password").write_text("not-a-real-vault-password")
    new_command = (
        "new torino --yes --release debian-13 --controls 1 --hypervisors 2 --vm-range none"
        " --domain scenario.example.org --subnet 10.89.0.0/24 --disk only --card eth0 --admin ada"
        " --dns 10.89.0.1 --ntp 10.89.0.5 --vault-password-file password --ssh-key"
    )
    with contextlib.chdir(workstation):
        result = CliRunner().invoke(main, [*new_command.split(), admin_public_key()])
    assert result.exit_code == 0, result.output
    other_site = load_site(SCENARIOS / "opennebula_cloud/inventory")
    certificate = other_site.identity.x509["lab"].certificate
    site_file = workstation / "inventories/torino/site.yml"
    site = yaml.safe_load(site_file.read_text())
    extend(site, "cloud.yml")
    extend(
        site,
        "features.yml",
        organisation_certificate=certificate,
        users_ca=certificate,
        minisign_key="RW" + "Q" * 54,
        backups="/srv/backups",
    )
    site_file.write_text(yaml.safe_dump(site, sort_keys=False))
    return site_file.parent


def test_check_accepts_all_features_site(site_dir: Path) -> None:
    result = CliRunner().invoke(main, ["check", str(site_dir)])
    assert result.exit_code == 0, result.output


def test_each_feature_is_enabled_or_listed_as_left_out(site_dir: Path) -> None:
    """The all_features scenario enables every optional feature that ``LEFT_OUT`` does not list."""
    site = load_site(site_dir)
    missing = {*disabled_settings(site), *(SERVICES.keys() - enabled_services(site))}
    left_out = set(" ".join(LEFT_OUT.values()).split())
    assert not missing - left_out, f"add to features.yml: {sorted(missing - left_out)}"
    assert not left_out - missing, f"remove from LEFT_OUT: {sorted(left_out - missing)}"


def test_squid_cache_has_no_public_destination(site_dir: Path) -> None:
    """`b2ct verify` requests each destination, and the scenario must not contact public hosts."""
    site = load_site(site_dir)
    generated = inventory(site)
    variables = generated.site_variables | generated.host_variables["control1"]
    kinds = ("stratum_ones", "conditions_servers", "package_hosts", "image_hosts", "further_hosts")
    destinations = {host for kind in kinds for host in variables[f"squid_{kind}"]}
    destinations |= {host_of(url) for urls in site_server_urls(site).values() for url in urls}
    assert destinations == {"iam.scenario.example.org"}

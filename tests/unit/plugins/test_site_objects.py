"""Tests that deploy a site's datastores and secrets to a simulated oned and verify them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from b2ct.inventory import Secret, inventory, needed_secrets
from b2ct.load import load_site
from b2ct.verify.objects import XML_TAGS
from tests.support.doubles.oned import Oned
from tests.support.opennebula.deployed import deploy, role_variables_of, verify_failures
from tests.support.opennebula.fixtures import ModuleCloud, cloud, make_oned
from tests.support.opennebula.objects_role import run_objects_role
from tests.support.opennebula.site_vault import PASSWORD_FILE, write_vault
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE, check_site, write_site
from tests.support.sites.placement import PLACEMENT_CASES, PRODUCTION
from tests.support.waiting import until

__all__ = ["cloud", "make_oned"]  # for pytest

pytestmark = pytest.mark.integration

RESTIC_DATASTORE = (
    "datastores: {safe: {ds_mad: restic, attributes: {RESTIC_PASSWORD: '{{ vault_a }}'}}}"
)


def type_and_drivers(cloud: ModuleCloud, name: str) -> tuple[Any, ...]:
    """Return a datastore's TYPE, DS_MAD and TM_MAD."""
    attributes = cloud.attributes("datastore", name)
    return attributes["TYPE"], attributes.get("DS_MAD"), attributes["TM_MAD"]


@pytest.mark.main_path
@pytest.mark.parametrize("section", ["{tm_mad: shared}", "{ds_mad: fs, tm_mad: shared}"])
def test_built_in_datastores_keep_their_types(
    cloud: ModuleCloud, tmp_path: Path, section: str
) -> None:
    names = ("system", "default", "files")
    file = write_site(tmp_path, *(f"datastores: {{{name}: {section}}}" for name in names))
    assert deploy(cloud, file)
    assert [type_and_drivers(cloud, name) for name in names] == [
        ("SYSTEM_DS", None, "shared"),
        ("IMAGE_DS", "fs", "shared"),
        ("FILE_DS", "fs", "shared"),
    ]
    assert deploy(cloud, file) == []


def test_default_tm_mad_follows_ds_mad(cloud: ModuleCloud, tmp_path: Path) -> None:
    file = write_site(
        tmp_path,
        "datastores: {a: {ds_mad: ceph, attributes: {DISK_TYPE: RBD, BRIDGE_LIST: node1}}}",
        "datastores: {b: {ds_mad: lvm}, c: {ds_mad: dev, attributes: {DISK_TYPE: BLOCK}}}",
        "datastores: {d: {ds_mad: restic, attributes: {RESTIC_PASSWORD: secret-word}}}",
        "datastores: {e: {ds_mad: fs}}",
    )
    deploy(cloud, file)
    assert [type_and_drivers(cloud, name)[2] for name in "abcde"] == [
        "ceph",
        "lvm",
        "dev",
        "-",
        "local",
    ]
    assert type_and_drivers(cloud, "d")[0] == "BACKUP_DS"
    assert deploy(cloud, file) == []


def test_datastores_created_on_6_10_keep_ssh_driver_after_upgrade(
    make_oned: Callable[..., Oned], tmp_path: Path
) -> None:
    datastores = "datastores: {a: {ds_mad: fs}, b: {type: system}, default: {mode: '644'}}"
    for version in ("6.10", "7.4"):
        with make_oned(version=f"{version}.0", state=tmp_path / "state") as oned:
            cloud = ModuleCloud(oned, tmp_path / "one_auth")
            changes = deploy(cloud, write_site(tmp_path, f"version: '{version}'", datastores))
            assert bool(changes) == (version == "6.10")
            assert {type_and_drivers(cloud, name)[2] for name in ("a", "b", "default")} == {"ssh"}


def test_built_in_and_ldap_users_keep_auth_driver_and_groups(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """site.yml lists no groups for these users, so a deployment leaves their groups alone."""
    users = "users: {oneadmin: {attributes: {A: b}}, serveradmin: {}, ada: {auth_driver: ldap}}"
    file = write_site(tmp_path, users)
    deploy(cloud, file)
    assert cloud.find_object("user", "serveradmin")["driver"] == "server_cipher"
    assert cloud.find_object("user", "oneadmin")["groups"] == [0]
    cloud.find_object("user", "ada").update(gid=0, groups=[0])  # as the LDAP driver does at login
    assert deploy(cloud, file) == []


# -- the vault


def test_attributes_of_every_object_kind_can_refer_to_vault_variables(tmp_path: Path) -> None:
    """A value that is exactly ``{{ vault_x }}`` becomes a ``Secret`` placeholder.

    ``D`` has text after the braces, so it stays literal. ``lines=True`` allows a secret of several
    lines.
    """
    attributes = "attributes: {A: '{{ vault_a }}', B: [{C: '{{vault_b}}', D: '{{ vault_a }}!'}]}"
    rule = "rules: [{protocol: all, direction: inbound}]"
    file = write_site(
        tmp_path,
        *(
            f"{kind}: {{a: {{{attributes}}}}}"
            for kind in ("clusters", "templates", "groups", "users")
        ),
        f"hosts: {{node1: {{{attributes}}}}}\ndatastores: {{files: {{{attributes}}}}}",
        f"virtual_networks: {{private: {{{attributes}}}}}\nimages:"
        f" {{a: {{size: 1GiB, {attributes}}}}}",
        f"security_groups: {{a: {{{rule}, {attributes}}}}}",
        "datastores: {safe: {ds_mad: rsync}}\nbackup_jobs:"
        f" {{a: {{datastore: safe, {attributes}}}}}",
        f"hooks: {{a: {{command: a, type: api, call: one.vm.allocate, {attributes}}}}}",
        "settings: {LOG: {SYSTEM: '{{ vault_c }}'}}",
    )
    site_inventory = inventory(load_site(file))
    for kind in XML_TAGS:
        first_object = site_inventory.site_variables[f"opennebula_objects_{kind}"][0]
        assert first_object["attributes"]["A"] == Secret("vault_a", lines=True)
        assert first_object["attributes"]["B"] == [
            {"C": Secret("vault_b", lines=True), "D": "{{ vault_a }}!"}
        ]
        assert first_object["secret_attributes"] == ["A", "C"]
    frontend_vars = site_inventory.host_variables["control1"]
    assert frontend_vars["opennebula_frontend_settings"]["LOG"] == {
        "SYSTEM": Secret("vault_c", lines=True)
    }
    assert frontend_vars["opennebula_frontend_secret_settings"]
    assert {"vault_a", "vault_b", "vault_c"} <= {
        secret.name for secret in needed_secrets(load_site(file))
    }


def test_check_reports_vault_variable_missing_for_an_attribute(tmp_path: Path) -> None:
    """`b2ct check` reports the variable until the vault has it. It may have several lines."""
    # The name differs by one letter from vault_root_password.
    file = write_site(tmp_path, RESTIC_DATASTORE.replace("vault_a", "vault_boot_password"))
    options = ("--vault-password-file", str(PASSWORD_FILE))
    write_vault(tmp_path)
    (problem,), _ = check_site(file, *options)
    assert problem.startswith("vault_boot_password is missing")
    write_vault(tmp_path, vault_boot_password="two\nlines\n")
    assert check_site(file, *options)[0] == []


@pytest.mark.slow
def test_vault_secrets_reach_oned_but_never_appear_in_output(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """Run the role three times: with a secret, with a new secret, and with no change.

    ``run_objects_role`` fails if one of ``other_secrets`` appears in the output. Jinja braces in a
    secret or a plain attribute must reach oned unevaluated.
    """
    context = "{CONTEXT: {KEY: '{{ vault_b }}', TEXT: '{{ 1 + 1 }}'}}"
    attributes = "attributes: {A: '{{ vault_a }}'}"
    host_and_group = f"{{hosts: {{node2: {{{attributes}}}}}, groups: {{a: {{{attributes}}}}}}}"
    write_site(
        tmp_path, RESTIC_DATASTORE, f"templates: {{a: {{attributes: {context}}}}}", host_and_group
    )
    secrets = ("first-word", "second-word")
    for secret, expect_change in zip((*secrets, secrets[1]), (True, True, False), strict=True):
        write_vault(tmp_path, vault_a=secret, vault_b=f"{{{{ x }}}}\n{secret}\n")
        play_stats = run_objects_role(
            cloud, tmp_path, site=tmp_path, extra_variables={}, other_secrets=secrets
        )
        assert bool(play_stats["control1"]["changed"]) is expect_change
        assert cloud.attributes("datastore", "safe")["RESTIC_PASSWORD"] == secret
        assert (
            cloud.attributes("host", "node2")["A"] == cloud.attributes("group", "a")["A"] == secret
        )
        assert cloud.attributes("template", "a")["CONTEXT"] == {
            "KEY": f"{{{{ x }}}}\n{secret}",
            "TEXT": "{{ 1 + 1 }}",
        }


# -- b2ct verify


@pytest.mark.parametrize(
    "name",
    [
        *("all_in_one_cluster", "network_elsewhere", "no_host_there", "no_system_datastore"),
        *("hosts_out_of_service", "shared_images_on_local", "shared_images_on_ssh"),
    ],
)
def test_check_verify_and_oned_agree_on_placement(
    cloud: ModuleCloud, tmp_path: Path, name: str
) -> None:
    """``placement_problem`` is why `b2ct check` says that no VM can be placed, or None.

    The scheduler either gives the VM a history record (it is placed), or writes a message into its
    template. In ``network_elsewhere``, oned already refuses to create the VM.
    """
    parts, placement_problem = PLACEMENT_CASES[name]
    file = write_site(tmp_path, PRODUCTION, IMAGE, SMALL_TEMPLATE, *parts)
    deploy(cloud, file)
    failed_checks = verify_failures(cloud, file)
    assert list(failed_checks) == ([] if placement_problem is None else ["templates_can_be_placed"])
    credentials = cloud.auth_file.read_text().strip()
    answer = cloud.oned.call("one.template.instantiate", [credentials, 0, "a"])
    if name == "network_elsewhere":
        assert "Incompatible clusters in NIC" in answer
        return
    vm = cloud.find_object("vm", "a")
    until("the scheduler decides", lambda: bool(vm["history"] or vm["template"]))
    assert bool(vm["history"]) == (placement_problem is None)


def test_verify_reports_manually_changed_objects(cloud: ModuleCloud, tmp_path: Path) -> None:
    """Five objects are changed by hand, and the datastore's monitoring never finishes.

    At the end, the users are missing from the role's variables, and the check says why it cannot
    run.
    """
    parts = (
        "datastores: {a: {ds_mad: fs, tm_mad: ssh, clusters: [default]}}",
        "users: {ada: {auth_driver: ldap, enabled: true}}",
        "templates: {small: {mode: '644'}}",
    )
    file = write_site(tmp_path, IMAGE, SMALL_TEMPLATE, *parts)
    deploy(cloud, file)
    verify_args = (cloud, file, role_variables_of(file))
    assert verify_failures(*verify_args) == {}
    cloud.run_ok("datastore", name="a", tm_mad="local")
    cloud.run_ok("network", name="private", vn_mad="bridge")
    cloud.run_ok("template", name="small", mode="600")
    cloud.run_ok("user", name="ada", enabled=False)
    cloud.run_ok("host", name="node1", vm_mad="qemu")
    cloud.find_object("datastore", "a")["monitored"] = float("inf")
    messages = "\n".join(verify_failures(*verify_args).values())
    for expected in (
        "oned cannot measure a:",
        "a has tm_mad 'local' instead of 'ssh'",
        "private has vn_mad 'bridge' instead of 'fw'",
        "small has mode '600' instead of '644'",
        "ada has enabled False instead of True",
        "node1 has drivers 'qemu' instead of 'kvm'",
    ):
        assert expected in messages
    del verify_args[2]["opennebula_objects_users"]  # as with a locked vault
    assert "attributes from the vault" in verify_failures(*verify_args)["people_are_there"]


def test_ceph_datastores_get_driver_and_monitors_from_ceph_section(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    datastores = (
        "datastores: {system: {tm_mad: ceph}, default: {ds_mad: ceph}, more: {ds_mad: ceph}}"
    )
    ceph = "{monitors: [mon1], fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001}"
    file = write_site(tmp_path, datastores, ceph=ceph)
    assert deploy(cloud, file)
    for name in ("system", "default", "more"):
        attributes = cloud.attributes("datastore", name)
        assert (attributes["TM_MAD"], attributes["CEPH_HOST"]) == ("ceph", "mon1")
    assert deploy(cloud, file) == []

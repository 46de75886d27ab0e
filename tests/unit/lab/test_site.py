"""Test that a lab's copy of a site cannot reach the real servers, BMCs or storage of that site."""

from __future__ import annotations

import dataclasses
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.lab.inventory import write_inventory
from b2ct.lab.plan import plan_lab
from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.lab.servers import DEBIAN_RELEASE_IDS
from b2ct.lab.settings import Settings
from b2ct.lab.site import lab_site
from b2ct.load import VaultOptions, check_text, read_site
from b2ct.remote.fleet import Target, fleet
from tests.lab.runs import ROOT, SITES

pytestmark = pytest.mark.integration

HA_PAIR = ("control1", "control2")


@pytest.fixture
def example_dir(tmp_path: Path) -> Path:
    return Path(shutil.copytree(ROOT / "inventories" / "example", tmp_path / "example"))


def edited_lab_site(name: str, folder: Path, old: str, new: str) -> Path:
    """Copy a lab site's site.yml into ``folder`` with ``old`` replaced; return the folder."""
    text = (SITES / name / "site.yml").read_text()
    assert old in text
    (folder / "site.yml").write_text(text.replace(old, new))
    return folder


def inventory_hosts(
    site_dir: Path, names: tuple[str, ...], *, rehearsal: bool
) -> dict[str, Target]:
    """Return the hosts of a lab's inventory, as Ansible reads them.

    The lab is only described, not started. A description with a gateway command is a rehearsal.
    """
    lab_dir = site_dir.parent
    guests = tuple(RunningGuest(name, (), lab_dir, lab_dir, 4022, 1) for name in names)
    running = LabDescription(
        "x", site_dir / "site.yml", "ada", "tcg", lab_dir, 1, "token", (), guests
    )
    if rehearsal:
        running = dataclasses.replace(running, gateway=("true",))
    vault = VaultOptions(password_files=(str(site_dir / "vault-password.example"),))
    lab_fleet = fleet(write_inventory(lab_dir, running) / "site.yml", (), vault)
    return {target.name: target for target in lab_fleet.targets}


def ssh_destination(host: Target) -> str:
    """Return the host name to which ssh would connect for this inventory host."""
    argv = ["ssh", "-G", *host.connection.options, host.connection.address]
    lines = subprocess.check_output(argv, text=True).splitlines()
    return next(line.split()[1] for line in lines if line.startswith("hostname "))


@pytest.mark.parametrize("rehearsal", [True, False])
def test_lab_inventory_has_no_real_bmc_address_or_password(
    example_dir: Path, rehearsal: bool
) -> None:
    hosts = inventory_hosts(example_dir, (*HA_PAIR, "node1", "node2"), rehearsal=rehearsal)
    assert hosts["control1"].variables["fence_nodes"]["control2"] == [
        {"agent": "fence_b2ctlab", "level": 1, "options": {"plug": "control2"}}
    ]
    assert hosts["control1"].variables["fence_passwords"] == {}
    assert hosts["node1"].variables["cluster_fence_passwords"] == {}
    assert "bmc-" not in str([host.variables for host in hosts.values()])


@pytest.mark.parametrize("rehearsal", [True, False])
def test_only_a_rehearsal_has_automatic_updates(example_dir: Path, rehearsal: bool) -> None:
    """The lab image masks the update timers, so the ``base`` role could not start them."""
    hosts = inventory_hosts(example_dir, (*HA_PAIR, "node1", "node2"), rehearsal=rehearsal)
    assert hosts["control1"].variables.get("base_updates", True) is rehearsal


def test_lab_fence_agent_replaces_ipmi_but_keeps_sbd(tmp_path: Path) -> None:
    sbd = "      - agent: fence_sbd\n"
    ipmi = '      - {agent: fence_ipmilan, options: {ip: "bmc-{node}"}}\n'
    loaded = read_site(edited_lab_site("sbd2", tmp_path, sbd, ipmi + sbd))
    site = check_text(lab_site(loaded, ("node1", "node2"), rehearsal=False).text, tmp_path)
    assert [fence_device.agent for fence_device in site.resolved["node1"].fence] == [
        "fence_b2ctlab",
        "fence_sbd",
    ]


def test_rehearsed_site_has_macs_of_all_virtual_nics(example_dir: Path) -> None:
    """This includes NICs such as ens1f0, for which site.yml gives no MAC address."""
    loaded = read_site(example_dir)
    (guest,) = plan_lab(
        loaded.site, Settings.model_validate({"nodes": ["node3"]}), DEBIAN_RELEASE_IDS
    ).guests
    site = check_text(lab_site(loaded, ("node3",), rehearsal=True).text, example_dir)
    assert "ens1f0" not in guest.node.macs
    assert site.resolved["node3"].macs == {nic.name: nic.mac for nic in guest.nics}


def test_ssh_reaches_no_real_server(example_dir: Path) -> None:
    """This holds despite the site's own ssh settings, and for nodes that are not in the lab."""
    (example_dir / "host_vars").mkdir(exist_ok=True)
    for name in HA_PAIR:
        (example_dir / "host_vars" / f"{name}.yml").write_text("ansible_ssh_common_args: -J gate\n")
    hosts = inventory_hosts(example_dir, ("control1",), rehearsal=False)
    assert ssh_destination(hosts["control1"]) == "127.0.0.1"
    assert ssh_destination(hosts["control2"]) == "control2.is-not-in-the-lab.invalid"


@pytest.mark.parametrize("file", ["control1", "control1.yml", "control1.yaml", "control1.json"])
def test_lab_has_the_host_variables_that_ansible_reads(example_dir: Path, file: str) -> None:
    (example_dir / "host_vars").mkdir(exist_ok=True)
    (example_dir / "host_vars" / file).write_text('{"rack": "b7"}')
    hosts = inventory_hosts(example_dir, ("control1",), rehearsal=False)
    assert hosts["control1"].variables["rack"] == "b7"


@pytest.mark.parametrize(
    ("names", "left_out"),
    [
        (("node3", "cache1"), ("ha", "lvs", "cluster", "san")),
        (HA_PAIR, ("cluster", "san")),
        (("node1", "node2"), ("ha", "lvs")),
    ],
)
def test_partial_rehearsal_drops_sections_that_need_other_nodes(
    example_dir, names, left_out
) -> None:
    assert lab_site(read_site(example_dir), names, rehearsal=True).left_out == left_out
    assert set(inventory_hosts(example_dir, names, rehearsal=True)) == set(names)


@pytest.mark.parametrize(
    "portal", ["192.0.2.9", "192.0.2.9:3260", "san.example.org", "[2001:db8::1]"]
)
def test_an_iscsi_portal_behind_the_gateway_is_refused(tmp_path: Path, portal: str) -> None:
    """A portal outside the lab's networks could be the site's real storage array."""
    loaded = read_site(edited_lab_site("iscsi2", tmp_path, "[10.77.0.11, ", f'["{portal}", '))
    with pytest.raises(B2ctError, match="could write to the real disks"):
        lab_site(loaded, loaded.site.nodes, rehearsal=True)


@pytest.mark.parametrize("command", [("rehearse",), ("lab", "up")])
def test_real_iscsi_portal_is_refused_before_any_vm_is_created(tmp_path: Path, command) -> None:
    site = edited_lab_site("iscsi2", tmp_path, "[10.77.0.11, ", "[192.0.2.9, ")
    state = tmp_path / "state"
    result = CliRunner().invoke(main, [*command, str(site)], env={"XDG_STATE_HOME": str(state)})
    assert result.exit_code == 2
    assert "the real disks of the iSCSI portal 192.0.2.9" in result.output
    assert not list(state.rglob("lab"))


def test_site_written_for_the_lab_is_not_changed() -> None:
    loaded = read_site(SITES / "iscsi2")
    assert lab_site(loaded, loaded.site.nodes, rehearsal=False).text == loaded.path.read_text()


def add_datastore(example: Path, datastore_yaml: str) -> Path:
    """Add a datastore named ``real`` to the example site, and return the site's folder."""
    file = example / "site.yml"
    anchor = "    shared_system:"
    file.write_text(file.read_text().replace(anchor, f"    real: {{{datastore_yaml}}}\n{anchor}"))
    return example


@pytest.mark.parametrize("rehearsal", [True, False])
@pytest.mark.parametrize(
    "datastore_yaml",
    [
        "ds_mad: fs, tm_mad: qcow2, attributes:"
        " {NFS_AUTO_ENABLE: true, NFS_AUTO_HOST: filer.real.org, NFS_AUTO_PATH: /one}",
        "ds_mad: fs, tm_mad: qcow2, attributes: {BRIDGE_LIST: node1 filer.real.org}",
        "ds_mad: rsync, attributes: {RSYNC_HOST: 192.0.2.9, RSYNC_USER: one}",
        "ds_mad: restic, attributes: {RESTIC_SFTP_SERVER: filer.real.org, RESTIC_PASSWORD: x}",
        "ds_mad: restic, attributes: {RESTIC_S3_ENDPOINT: 'https://s3.real.org'}",
        "ds_mad: ceph, attributes: {CEPH_HOST: '10.20.0.9:6789 192.0.2.9:6789', POOL_NAME: one,"
        " BRIDGE_LIST: filer.real.org}",
        "type: system, tm_mad: ssh, attributes: {REPLICA_HOST: filer.real.org}",
    ],
)
def test_real_datastore_servers_are_removed_from_lab_site(
    example_dir, datastore_yaml: str, rehearsal: bool
) -> None:
    """The datastore stays, and is reported as ``cut_off`` from its servers, not ``left_out``."""
    loaded = read_site(add_datastore(example_dir, datastore_yaml))
    lab_copy = lab_site(loaded, loaded.site.nodes, rehearsal=rehearsal)
    assert "real.org" not in lab_copy.text
    assert "192.0.2.9" not in lab_copy.text
    assert lab_copy.cut_off == ("opennebula.datastores.real",)
    assert lab_copy.left_out == ()
    assert "real" in check_text(lab_copy.text, example_dir).opennebula.datastores


@pytest.mark.parametrize("rehearsal", [True, False])
def test_real_backup_repository_is_removed_from_lab_site(
    example_dir: Path, rehearsal: bool
) -> None:
    """``cut_off`` lists the settings that were changed because they named outside servers."""
    file = read_site(example_dir).path
    file.write_text(file.read_text() + "backup: {repository: 'sftp:filer.real.org:/restic'}\n")
    loaded = read_site(file)
    lab_copy = lab_site(loaded, loaded.site.nodes, rehearsal=rehearsal)
    assert "real.org" not in lab_copy.text
    assert lab_copy.cut_off == ("backup",)


def test_default_s3_endpoint_is_replaced_by_invalid_name(example_dir: Path) -> None:
    """Without an endpoint, the lab's datastore would reach the real default S3 service."""
    datastore_yaml = "ds_mad: restic, attributes: {RESTIC_BACKEND: S3, RESTIC_S3_BUCKET: b}"
    loaded = read_site(add_datastore(example_dir, datastore_yaml))
    site = check_text(lab_site(loaded, loaded.site.nodes, rehearsal=True).text, example_dir)
    assert site.opennebula.datastores["real"].attributes["RESTIC_S3_ENDPOINT"].endswith(".invalid")


def test_datastore_keeps_only_servers_that_are_in_the_lab(example_dir: Path) -> None:
    """node2 is not in the lab; 10.20.0.9 is on one of the lab's own networks, so it stays."""
    loaded = read_site(
        add_datastore(
            example_dir,
            "ds_mad: rsync, attributes: {RSYNC_HOST: 10.20.0.9, BRIDGE_LIST: node1 node2}",
        )
    )
    text = lab_site(loaded, ("control1", "node1"), rehearsal=False).text
    stores = check_text(text, example_dir).opennebula.datastores
    assert stores["real"].attributes == {"RSYNC_HOST": "10.20.0.9", "BRIDGE_LIST": "node1"}


def test_real_slurm_accounting_servers_are_removed_from_lab_site(tmp_path: Path) -> None:
    text = (ROOT / "extensions/molecule/batch/inventory/site.yml").read_text()
    real_servers = (
        "    AccountingStorageHost: db.real.org\n    jobcomploc: http://db.real.org/jobs\n"
    )
    (tmp_path / "site.yml").write_text(
        text.replace("  settings:\n", f"  settings:\n{real_servers}")
    )
    lab_copy = lab_site(read_site(tmp_path), ("control1",), rehearsal=False)
    assert "real.org" not in lab_copy.text
    assert "ResumeTimeout: 180" in lab_copy.text

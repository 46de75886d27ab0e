"""Nothing that is done with the inventory of a lab reaches the real machines of its site."""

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

PAIR = ("control1", "control2")


@pytest.fixture
def example(tmp_path: Path) -> Path:
    return Path(shutil.copytree(ROOT / "inventories" / "example", tmp_path / "example"))


def changed(name: str, folder: Path, old: str, new: str) -> Path:
    """Return a changed copy of one of the lab's sites."""
    text = (SITES / name / "site.yml").read_text()
    assert old in text
    (folder / "site.yml").write_text(text.replace(old, new))
    return folder


def hosts(site: Path, names: tuple[str, ...], *, rehearsal: bool) -> dict[str, Target]:
    """Return the hosts of a lab's inventory, as Ansible reads them."""
    lab = site.parent
    guests = tuple(RunningGuest(name, (), lab, lab, 4022, 1) for name in names)
    running = LabDescription("x", site / "site.yml", "ada", "tcg", lab, 1, "token", (), guests)
    if rehearsal:
        running = dataclasses.replace(running, gateway=("true",))
    vault = VaultOptions(password_files=(str(site / "vault-password.example"),))
    found = fleet(write_inventory(lab, running) / "site.yml", (), vault)
    return {target.name: target for target in found.targets}


def destination(host: Target) -> str:
    """Return the machine to which ssh would connect."""
    argv = ["ssh", "-G", *host.connection.options, host.connection.address]
    lines = subprocess.check_output(argv, text=True).splitlines()
    return next(line.split()[1] for line in lines if line.startswith("hostname "))


@pytest.mark.parametrize("rehearsal", [True, False])
def test_guests_know_no_real_management_board(example: Path, rehearsal: bool) -> None:
    found = hosts(example, (*PAIR, "node1", "node2"), rehearsal=rehearsal)
    assert found["control1"].variables["fence_nodes"]["control2"] == [
        {"agent": "fence_b2ctlab", "level": 1, "options": {"plug": "control2"}}
    ]
    assert found["control1"].variables["fence_passwords"] == {}
    assert found["node1"].variables["cluster_fence_passwords"] == {}
    assert "bmc-" not in str([host.variables for host in found.values()])


@pytest.mark.parametrize("rehearsal", [True, False])
def test_only_a_rehearsal_has_automatic_updates(example: Path, rehearsal: bool) -> None:
    """The role base cannot start the timers that the lab's image has masked."""
    found = hosts(example, (*PAIR, "node1", "node2"), rehearsal=rehearsal)
    assert found["control1"].variables.get("base_updates", True) is rehearsal


def test_sbd_stays_beside_the_power_switch(tmp_path: Path) -> None:
    sbd = "      - agent: fence_sbd\n"
    board = '      - {agent: fence_ipmilan, options: {ip: "bmc-{node}"}}\n'
    loaded = read_site(changed("sbd2", tmp_path, sbd, board + sbd))
    site = check_text(lab_site(loaded, ("node1", "node2"), rehearsal=False).text, tmp_path)
    assert [one.agent for one in site.resolved["node1"].fence] == ["fence_b2ctlab", "fence_sbd"]


def test_the_deployment_knows_the_cards_of_a_rehearsed_server(example: Path) -> None:
    loaded = read_site(example)
    (guest,) = plan_lab(
        loaded.site, Settings.model_validate({"nodes": ["node3"]}), DEBIAN_RELEASE_IDS
    ).guests
    site = check_text(lab_site(loaded, ("node3",), rehearsal=True).text, example)
    assert "ens1f0" not in guest.node.macs
    assert site.resolved["node3"].macs == {card.name: card.mac for card in guest.nics}


def test_ssh_reaches_no_real_server(example: Path) -> None:
    """Not with the site's own ssh settings, and not for a node that the lab does not have."""
    (example / "host_vars").mkdir(exist_ok=True)
    for name in PAIR:
        (example / "host_vars" / f"{name}.yml").write_text("ansible_ssh_common_args: -J gate\n")
    found = hosts(example, ("control1",), rehearsal=False)
    assert destination(found["control1"]) == "127.0.0.1"
    assert destination(found["control2"]) == "control2.is-not-in-the-lab.invalid"


@pytest.mark.parametrize(
    ("names", "left_out"),
    [
        (("node3", "cache1"), ("ha", "lvs", "cluster", "san")),
        (PAIR, ("cluster", "san")),
        (("node1", "node2"), ("ha", "lvs")),
    ],
)
def test_a_part_of_a_site_is_rehearsed_as_a_site_of_its_own(example, names, left_out) -> None:
    assert lab_site(read_site(example), names, rehearsal=True).left_out == left_out
    assert set(hosts(example, names, rehearsal=True)) == set(names)


@pytest.mark.parametrize(
    "portal", ["192.0.2.9", "192.0.2.9:3260", "san.example.org", "[2001:db8::1]"]
)
def test_an_iscsi_portal_behind_the_gateway_is_refused(tmp_path: Path, portal: str) -> None:
    loaded = read_site(changed("iscsi2", tmp_path, "[10.77.0.11, ", f'["{portal}", '))
    with pytest.raises(B2ctError, match="could write to the real disks"):
        lab_site(loaded, loaded.site.nodes, rehearsal=True)


@pytest.mark.parametrize("command", [("rehearse",), ("lab", "up")])
def test_it_is_refused_before_a_machine_is_made(tmp_path: Path, command) -> None:
    site = changed("iscsi2", tmp_path, "[10.77.0.11, ", "[192.0.2.9, ")
    state = tmp_path / "state"
    done = CliRunner().invoke(main, [*command, str(site)], env={"XDG_STATE_HOME": str(state)})
    assert done.exit_code == 2
    assert "the real disks of the iSCSI portal 192.0.2.9" in done.output
    assert not list(state.rglob("lab"))


def test_a_site_that_is_made_for_the_lab_stays_as_it_is() -> None:
    loaded = read_site(SITES / "iscsi2")
    assert lab_site(loaded, loaded.site.nodes, rehearsal=False).text == loaded.path.read_text()


def with_datastore(example: Path, store: str) -> Path:
    file = example / "site.yml"
    last = "    shared_system:"
    file.write_text(file.read_text().replace(last, f"    real: {{{store}}}\n{last}"))
    return example


@pytest.mark.parametrize("rehearsal", [True, False])
@pytest.mark.parametrize(
    "store",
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
def test_guests_know_no_real_server_of_a_datastore(example, store: str, rehearsal: bool) -> None:
    loaded = read_site(with_datastore(example, store))
    found = lab_site(loaded, loaded.site.nodes, rehearsal=rehearsal)
    assert "real.org" not in found.text
    assert "192.0.2.9" not in found.text
    assert found.cut_off == ("opennebula.datastores.real",)
    assert found.left_out == ()
    assert "real" in check_text(found.text, example).opennebula.datastores


@pytest.mark.parametrize("rehearsal", [True, False])
def test_the_lab_has_not_the_repository_of_the_site(example: Path, rehearsal: bool) -> None:
    file = read_site(example).path
    file.write_text(file.read_text() + "backup: {repository: 'sftp:filer.real.org:/restic'}\n")
    loaded = read_site(file)
    found = lab_site(loaded, loaded.site.nodes, rehearsal=rehearsal)
    assert "real.org" not in found.text
    assert found.cut_off == ("backup",)


def test_a_bucket_of_the_default_s3_service_is_not_reached(example: Path) -> None:
    store = "ds_mad: restic, attributes: {RESTIC_BACKEND: S3, RESTIC_S3_BUCKET: b}"
    loaded = read_site(with_datastore(example, store))
    site = check_text(lab_site(loaded, loaded.site.nodes, rehearsal=True).text, example)
    assert site.opennebula.datastores["real"].attributes["RESTIC_S3_ENDPOINT"].endswith(".invalid")


def test_servers_inside_the_lab_stay_and_other_nodes_do_not(example: Path) -> None:
    loaded = read_site(
        with_datastore(
            example, "ds_mad: rsync, attributes: {RSYNC_HOST: 10.20.0.9, BRIDGE_LIST: node1 node2}"
        )
    )
    text = lab_site(loaded, ("control1", "node1"), rehearsal=False).text
    stores = check_text(text, example).opennebula.datastores
    assert stores["real"].attributes == {"RSYNC_HOST": "10.20.0.9", "BRIDGE_LIST": "node1"}


def test_the_queue_of_a_lab_reports_to_no_real_server(tmp_path: Path) -> None:
    text = (ROOT / "extensions/molecule/batch/inventory/site.yml").read_text()
    real = "    AccountingStorageHost: db.real.org\n    jobcomploc: http://db.real.org/jobs\n"
    (tmp_path / "site.yml").write_text(text.replace("  settings:\n", f"  settings:\n{real}"))
    found = lab_site(read_site(tmp_path), ("control1",), rehearsal=False)
    assert "real.org" not in found.text
    assert "ResumeTimeout: 180" in found.text

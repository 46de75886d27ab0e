"""``b2ct new`` writes bonds, a RAID 1 system disk and a SAN, from options and from prompts."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import load_site, read_site
from b2ct.model import Site
from tests.support.sites.new_command import (
    REQUIRED_OPTIONS,
    blank_workstation,
    hints_except_macs,
    run_new,
)
from tests.support.sites.site_texts import SSH_KEY
from tests.support.sites.vaults import vault_texts

__all__ = ["blank_workstation"]

SITE_FOLDER = Path("inventories/torino")
WWID = "3600508b400105e210000900000490000"
TARGET = "iqn.2003-01.org.example:array1"
FC_OPTIONS = f"--san fc --luns {WWID}"
ISCSI_OPTIONS = f"--san iscsi --luns {WWID} --targets {TARGET}"


def create_checked_site(options: str) -> Site:
    """Run ``b2ct new`` with the options, assert that ``b2ct check`` passes, and load the site."""
    result = run_new("torino", *REQUIRED_OPTIONS, "--release", "debian-13", *shlex.split(options))
    assert result.exit_code == 0, result.output
    check_result = CliRunner().invoke(main, ["check", "torino"])
    assert check_result.exit_code == 0, check_result.output
    return load_site(SITE_FOLDER)


@pytest.mark.parametrize(
    ("options", "bond", "mode", "vlan"),
    [
        ("--card eno1,eno2", "bond0", "active-backup", None),
        ("--card eno1+eno2 --bond-mode LACP --vm-range none", "bond0", "802.3ad", None),
        ("--card bond1 --bond-members eno1,eno2 --controls 2", "bond1", "active-backup", None),
        ("--card bond0.100@bond0 --bond-members eno1,eno2 --bond-mode 4", "bond0", "802.3ad", 100),
    ],
)
def test_bond_options_configure_the_bond_on_every_node(
    options: str, bond: str, mode: str, vlan: int | None
) -> None:
    for node in create_checked_site(options).resolved.values():
        assert node.nics == node.bonds[bond].members == ("eno1", "eno2")
        assert (node.links[0].device, node.links[0].vlan) == (bond, vlan)
        assert node.bonds[bond].mode == mode


@pytest.mark.parametrize("name", ["eno1.100", "eno1.100@eno1", "vlan100@eno1"])
def test_vlan_device_name_is_split_into_nic_and_vlan_tag(name: str) -> None:
    node = create_checked_site(f"--card {name}").resolved["node1"]
    assert (node.nics, node.links[0].vlan, dict(node.bonds)) == (("eno1",), 100, {})


@pytest.mark.parametrize(
    ("disk_option", "expected_drives"),
    [
        ("mirror ssd 480GB", ["ssd", "ssd"]),
        ("2x nvme 960GB", ["nvme", "nvme"]),
        ("hdd RAID 1", ["hdd", "hdd"]),
        ("mirror", ["any", "any"]),
        (
            "mirror pci-0:1-ata-1,/dev/disk/by-path/pci-0:1-ata-2",
            ["pci-0:1-ata-1", "pci-0:1-ata-2"],
        ),
    ],
)
def test_mirror_disk_option_configures_raid_1_on_every_node(
    disk_option: str, expected_drives: list[str]
) -> None:
    for node in create_checked_site(f"--controls 2 --disk '{disk_option}'").resolved.values():
        assert node.disk and node.disk.raid == 1
        assert [drive.by_path or drive.rule.type for drive in node.disk.drives] == expected_drives


def test_fibre_channel_san_and_fencing_apply_only_to_hypervisors() -> None:
    site = create_checked_site(f"{FC_OPTIONS} --hypervisors 3 --board-user root")
    assert site.san and (site.san.transport, site.san.driver) == ("fc", "gfs2")
    assert [(lun.wwid, lun.paths) for lun in site.san.luns.values()] == [(WWID, 2)]
    assert site.cluster and site.cluster_nodes == ("node1", "node2", "node3")
    options = site.resolved["node3"].fence[0].options
    assert (options["ip"], options["username"]) == ("bmc-node3.cloud.example.org", "root")
    assert site.resolved["control1"].fence == ()
    assert hints_except_macs(read_site(SITE_FOLDER)) == []


def test_hypervisors_get_an_unused_address_in_each_iscsi_portal_subnet() -> None:
    """node1 would get .21 in each subnet, but a BMC has 10.20.0.21 and a portal 10.40.0.21."""
    site = create_checked_site(
        f"{ISCSI_OPTIONS} --portals 10.40.0.21,10.41.0.1:3261 --card eno1,eno2"
        " --hypervisor-boards 10.20.0.21,10.30.0.22"
    )
    node = site.resolved["node1"]
    assert [(link.device, *link.fixed) for link in node.links] == [
        ("bond0", "10.20.0.22"),
        ("eno3", "10.40.0.22"),
        ("eno4", "10.41.0.21"),
    ]
    assert site.resolved["node2"].fence[0].options["ip"] == "10.30.0.22"
    assert site.resolved["control1"].nics == ("eno1", "eno2")
    assert hints_except_macs(read_site(SITE_FOLDER)) == []


def test_iscsi_portals_on_the_service_network_add_no_storage_network() -> None:
    """The portal takes .21, so node1 moves by one."""
    site = create_checked_site(f"{ISCSI_OPTIONS} --portals 10.20.0.21")
    assert list(site.networks) == ["service", "machines"]
    assert site.resolved["node1"].address == "10.20.0.22"


def test_iscsi_has_chap_and_its_cluster_one_link_by_default() -> None:
    site = create_checked_site(f"{ISCSI_OPTIONS} --portals 10.40.0.1")
    assert site.san.iscsi.chap_user == "b2ct"
    assert tuple(site.cluster_links) == ("service",)


def test_san_uses_the_lvm_driver_on_a_release_without_gfs2() -> None:
    site = create_checked_site(f"{FC_OPTIONS} --release rocky-10 --services squid")
    assert site.san and site.san.driver == "lvm"
    assert site.squid.packages == (".rockylinux.org",)


def test_new_vault_has_the_chap_and_fence_passwords_for_a_san() -> None:
    """The shortest secret is the CHAP password, as many arrays take at most 16 characters."""
    Path("password").write_text("correct horse\n")
    vault_options = ("--vault-password-file", "password")
    result = run_new(
        "torino",
        *REQUIRED_OPTIONS,
        *vault_options,
        *f"{ISCSI_OPTIONS} --portals 10.40.0.1 --chap-user ada".split(),
    )
    assert "vault_fence_passwords" in result.stdout
    assert "vault_san_chap_password" in result.stdout
    check_result = CliRunner().invoke(main, ["check", "torino", *vault_options])
    assert (check_result.exit_code, "vault" in check_result.output) == (0, False), (
        check_result.output
    )
    assert min(map(len, vault_texts(SITE_FOLDER, Path("password")))) == 16


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--card bond0", "--bond-members: is needed for a bond's name"),
        ("--card team0", "--bond-members: is needed"),
        ("--card br0", "'br0' is a bridge, not a NIC; write the NIC or bond below it"),
        ("--card vmbr0", "'vmbr0' is a bridge"),
        ("--card br-service", "'br-service' is a bridge"),
        ("--card vlan100", "'vlan100' is a VLAN, not a NIC; write its NIC or bond and its tag"),
        ("--card lo", "'lo' is a loopback device"),
        ("--card eno1.5000", "5000 is not a VLAN tag"),
        ("--card eno1,bond0", "'bond0' is a bond, not a NIC"),
        ("--card eno1,eno2 --bond-mode balance-rr", "choose from: active-backup, 802.3ad"),
        ("--bond-mode 802.3ad", "--bond-mode: is for a bond; add --card eno1,eno2"),
        ("--disk 'raid5 ssd'", "the system can only be on RAID 1"),
        ("--disk 'mirror pci-0:1-ata-1'", "a mirror has two disks"),
        ("--disk 'mirror sda sdb'", "does not describe a disk"),
        ("--disk 40GB --services squid", "no room for Squid's cache"),
        ("--services sqid", "did you mean 'squid'?"),
        ("--ha-card eno2", "--ha-card: is for an HA pair"),
        ("--controls 2 --ha-card eno1", "eno1 is on the service network"),
        ("--controls 2 --ha-card eno2 --ha-subnet 10.20.0.0/25", "overlaps 10.20.0.0/24"),
        ("--board-user root", "--board-user: is for an HA pair or a SAN"),
        (f"--luns {WWID}", "--luns: is for a SAN; add --san fc"),
        (f"--san nfs --luns {WWID}", "'nfs' is not a kind of SAN"),
        ("--san fc", "--luns: is needed for a SAN"),
        ("--san fc --luns /dev/sdb", "changes between boots"),
        (f"{FC_OPTIONS} --hypervisors 1", "two hypervisors or more"),
        (f"{FC_OPTIONS} --hypervisors 129", "at most 128 hypervisors"),
        (f"{FC_OPTIONS} --portals 10.40.0.1", "--portals: is for an iSCSI SAN"),
        (f"{FC_OPTIONS} --hypervisor-boards 10.30.0.21", "not one BMC for each hypervisor"),
        (f"{FC_OPTIONS} --hypervisor-boards a,10.20.0.1", "10.20.0.1 is not free"),
        (
            f"{FC_OPTIONS} --controls 2 --boards a,b --hypervisor-boards b,c",
            "BMC of a control node",
        ),
        (ISCSI_OPTIONS, "--portals: is needed for an iSCSI SAN"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1:0", "write a number from 1 to 65535"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1 --paths 2", "give at most 1"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1 --initiator {TARGET}", "write {node} in it"),
        (
            f"{ISCSI_OPTIONS} --portals 10.40.0.1 --san-subnets 10.41.0.0/24",
            "in none of these subnets",
        ),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1 --san-subnets 10.40.0.0/30", "too few addresses"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1 --san-subnets 10.0.0.0/8", "overlaps 10.20.0.0/24"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1 --san-cards eno1", "eno1 is on the service network"),
        (f"{ISCSI_OPTIONS} --portals 10.40.0.1,10.41.0.1 --san-cards eno2", "not one NIC for each"),
    ],
)
def test_invalid_option_is_reported_as_one_problem_that_names_it(
    options: str, message: str
) -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, *shlex.split(options))
    problem, count_line = result.stderr.splitlines()
    assert (result.exit_code, count_line) == (2, "1 problem found.")
    assert problem.startswith("--")
    assert message in problem
    assert not SITE_FOLDER.exists()


def run_with_answers(monkeypatch: pytest.MonkeyPatch, *answers: str) -> Result:
    """Run ``b2ct new`` interactively, with ``answers`` starting at the prompt for the NIC.

    The earlier prompts, which every site has, get a domain, a login name, an SSH key and eight
    defaults.
    """
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True, raising=False)
    common_answers = ("cloud.example.org", "ada", SSH_KEY, *[""] * 8)
    return CliRunner().invoke(
        main, ["new", "torino"], input="\n".join((*common_answers, *answers, ""))
    )


@pytest.mark.parametrize("control_answers", [("1",), ("2", "", "")], ids=["single", "pair"])
def test_answer_sequence_of_earlier_b2ct_releases_still_works(
    control_answers: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A plain site gets no additional prompts, so existing scripted answers still fit.

    The answers are the NIC, the disk, the control nodes (for an HA pair, also their BMCs and BMC
    user), the number of hypervisors and the VM range.
    """
    result = run_with_answers(
        monkeypatch, "eno1", "only", *control_answers, "3", "10.20.0.100-10.20.0.109"
    )
    assert (result.exit_code, "Error" in result.output) == (0, False), result.output
    site = load_site(SITE_FOLDER)
    assert str(site.networks["service"].ipv4.vm_ranges[0].first) == "10.20.0.100"
    assert (site.install.release, site.san) == ("debian-13", None)


def test_prompts_configure_bond_raid_1_replication_link_and_iscsi_san(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The first answer of each of the three groups is invalid, so its prompt is repeated.

    ``2 eno3`` means two control nodes that replicate over eno3. ``3 iSCSI`` means three hypervisors
    on an iSCSI SAN. An empty answer accepts the default.
    """
    bond_answers = ("br0", "bond0", "eno1 eno2", "802.3ad")
    ha_answers = ("1 eno3", "2 eno3", "", "", "root")
    san_answers = (
        "1 iscsi",
        "3 iSCSI",
        WWID,
        "10.40.0.1, 10.40.0.2",
        TARGET,
        "",
        "ada",
        "",
        "",
        "",
        "",
    )
    result = run_with_answers(
        monkeypatch, *bond_answers, "mirror ssd 480GB", *ha_answers, *san_answers, ""
    )
    assert result.exit_code == 0, result.output
    assert result.output.count("Error: ") == 3
    assert result.output.count("User name on these BMCs") == 1
    site = load_site(SITE_FOLDER)
    node = site.resolved["node3"]
    assert (node.bonds["bond0"].mode, node.disk.raid) == ("802.3ad", 1)
    assert node.link_on("storage").fixed == ("10.40.0.23",)
    assert node.fence[0].options["username"] == "root"
    assert (site.ha.links, site.san.iscsi.chap_user) == (("replica", "service"), "ada")


def test_san_without_ha_pair_prompts_for_the_bmc_user(monkeypatch: pytest.MonkeyPatch) -> None:
    """An HA pair would have asked for the BMC user, so without one the SAN prompts do.

    The answers are the NIC, the disk, one control node, two hypervisors on Fibre Channel, the LUN,
    its paths, the BMCs, their user and the VM range.
    """
    result = run_with_answers(monkeypatch, "", "only", "1", "2 fc", WWID, "4", "", "root", "")
    assert result.exit_code == 0, result.output
    site = load_site(SITE_FOLDER)
    assert site.resolved["node1"].fence[0].options["username"] == "root"
    assert site.san.luns["disk1"].paths == 4


def test_check_notes_a_bond_that_is_listed_as_a_nic() -> None:
    create_checked_site("")
    file = SITE_FOLDER / "site.yml"
    file.write_text(file.read_text().replace("eno1", "bond0"))
    assert any("bonds: {bond0: {members:" in hint for hint in hints_except_macs(read_site(file)))

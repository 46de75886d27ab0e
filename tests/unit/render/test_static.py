"""Tests of static kickstarts: no %pre, erase consent required, and the same installed system."""

from __future__ import annotations

import json

import pytest
import yaml
from click.testing import CliRunner
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.cli import main
from b2ct.errors import ProblemsError
from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node
from b2ct.render.el.static import render_static
from tests.support.doubles.fake_server import script
from tests.support.installers.fixtures import EXAMPLE
from tests.support.installers.kickstart_text import abbreviate_kickstart
from tests.support.installers.known_servers import set_up_control1
from tests.support.installers.scratch import ScratchRoot, copy_programs
from tests.support.installers.script_lint import extract_scripts, shellcheck

BY_ID = "/dev/disk/by-id/"
ERASE_ANYTHING = {"erase": "anything"}
DISK = {"by_id": "wwn-0x5000c500a1b2c3d4", **ERASE_ANYTHING}
MIRROR = {"raid": 1, "members": [{"by_id": "wwn-1"}, {"by_id": "wwn-2"}], **ERASE_ANYTHING}


def static_kickstart(raw, name="control1", firmware=None, **settings):
    """Render the static kickstart of a node, after applying ``settings`` to the node."""
    raw["nodes"][name] |= {"disk": DISK, **settings}
    site = Site.model_validate(raw)
    (kickstart,) = render_static(site, Secrets("site"), [site.resolved[name]], firmware)
    return kickstart


def parse_kickstart(kickstart):
    """Parse a kickstart with pykickstart and return the handler."""
    handler = makeVersion(kickstart.release.handler)
    KickstartParser(handler).readKickstartFromString(kickstart.text)
    return handler


def test_static_kickstart_matches_golden_file_and_has_no_pre_script(
    site_data, compare_golden, tmp_path
):
    kickstart = static_kickstart(site_data, "node1")
    compare_golden(
        "kickstart-static/almalinux-9-hypervisor.ks", abbreviate_kickstart(kickstart.text)
    )
    assert len(kickstart.text.splitlines()) < 250
    assert not [
        line for line in kickstart.text.splitlines() if line.startswith(("%pre", "%include"))
    ]
    assert "@{" not in kickstart.text
    shellcheck(*extract_scripts(kickstart, tmp_path))
    handler = parse_kickstart(kickstart)
    assert handler.ignoredisk.onlyuse == handler.clearpart.drives == [BY_ID + DISK["by_id"]]
    assert handler.network.network[1].device == "52:54:00:20:01:11"


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-10"])
def test_static_kickstart_renders_for_el8_and_el10(site_data, release):
    assert static_kickstart(site_data, release=release).release.id == release


@pytest.mark.filterwarnings("ignore:.*biosboot has already been defined")
@pytest.mark.parametrize(
    ("firmware", "boot_partition"), [("bios", "biosboot"), ("uefi", "/boot/efi")]
)
def test_raid1_gets_boot_partitions_matching_the_firmware(site_data, firmware, boot_partition):
    handler = parse_kickstart(static_kickstart(site_data, firmware=firmware, disk=MIRROR))
    assert handler.clearpart.drives == [f"{BY_ID}wwn-1", f"{BY_ID}wwn-2"]
    assert {part.disk for part in handler.partition.partitions} == set(handler.clearpart.drives)
    mounts = {part.mountpoint for part in (*handler.partition.partitions, *handler.raid.raidList)}
    assert mounts & {"biosboot", "/boot/efi"} == {boot_partition}


def test_static_kickstart_installs_same_system_as_regular_kickstart(
    site_data, fake_server, tmp_path
):
    """b2ct deploy must find the same files, volumes and site tag after either kickstart.

    A static kickstart has no %pre script. The test compares the commands of the first %post
    scripts, the storage and network lines, and the files in /etc. ``installed_at`` is a time, so
    only its first two digits are compared.
    """
    static_ks = static_kickstart(site_data, kernel_arguments="iommu=pt")
    site = Site.model_validate(site_data)
    regular_ks = render_node(site, site.resolved["control1"], Secrets("site"))
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, by_id=DISK["by_id"])
    fake_server.program("lvm", "")
    regular_root = fake_server.root / "mnt/sysroot"
    (regular_root / "etc").mkdir(parents=True)
    calls = []
    for text in (
        script(regular_ks, "%pre"),
        script(regular_ks, "%post"),
        script(static_ks, "%post"),
    ):
        fake_server.start(text)
        assert fake_server.finish() == 0, fake_server.log()
        calls.append(fake_server.calls())
        fake_server.write("calls", "")
    assert calls[2] == calls[1] and "lvcreate" in calls[2]
    storage = fake_server.written("storage.ks").replace("=sda", f"={BY_ID}{DISK['by_id']}")
    assert storage in static_ks.text and fake_server.written("network.ks") in static_ks.text

    static_root = ScratchRoot(tmp_path / "new")
    static_root.fill(copy_programs(tmp_path / "programs"))
    installer_profiles = ("NetworkManager/system-connections/x.nmconnection",
                          "sysconfig/network-scripts/ifcfg-x")  # fmt: skip
    for name in installer_profiles:
        static_root.write(f"etc/{name}", "of the installer")
    static_root.write("tmp/post", script(static_ks, "%post", 1))
    result = static_root.run("/bin/sh", "/tmp/post")
    assert (result.returncode, result.stderr) == (0, "")
    assert not [name for name in installer_profiles if static_root.path(f"etc/{name}").exists()]
    files = [path for path in (regular_root / "etc").rglob("*") if path.is_file()]
    assert len(files) >= 6
    for path in files:
        name = str(path.relative_to(regular_root))
        assert static_root.mode(name) == path.stat().st_mode & 0o777
        if path.name == "installed.json":
            record = json.loads(static_root.read(name))
            expected = json.loads(path.read_text())
            assert record.pop("installed_at")[:2] == expected.pop("installed_at")[:2]
            assert record == expected
        else:
            assert static_root.read(name) == path.read_text()


WITH_KEPT_VOLUME = {
    "disks": {"data": {"by_id": "wwn-3", **ERASE_ANYTHING}},
    "volumes": {
        "root": {"size": "20GiB", "mount": "/"},
        "images": {"size": "rest", "mount": "/srv", "disk": "data", "keep": True},
    },
}


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"disk": {"by_id": "wwn-1"}}, "to consent, write erase: anything under disk"),
        ({"disk": {"by_id": "wwn-1", "erase": "b2ct"}}, "has erase: b2ct"),
        (
            {"disk": {"by_path": "pci-1", **ERASE_ANYTHING}},
            "disk of control1 is not named by its ID",
        ),
        ({"disk": {"serial": "S1", **ERASE_ANYTHING}}, "is not named by its ID"),
        ({"disk": MIRROR | {"members": [{"by_id": "a"}, {"serial": "b"}]}}, "not named by its ID"),
        ({"disk": {"by_id": "usb-Stick", **ERASE_ANYTHING}}, "is a USB device"),
        ({"disk": MIRROR}, "add --firmware uefi or --firmware bios"),
        (WITH_KEPT_VOLUME, "would erase images of control1 in spite of keep: true"),
        (
            WITH_KEPT_VOLUME | {"disks": {"data": {"serial": "S1"}}},
            "disks.data of control1 is not named",
        ),
        ({"release": "debian-13"}, "Debian 13, which has no static kickstart"),
        ({"release": "centos-7"}, "which has no static kickstart"),
    ],
)
def test_static_kickstart_refuses_unsafe_disks_and_unsupported_releases(
    site_data, settings, expected
):
    """No %pre script checks the disks, so each needs an exact ID and ``erase: anything``."""
    with pytest.raises(ProblemsError) as refusal:
        static_kickstart(site_data, **settings)
    assert any(expected in str(problem) for problem in refusal.value.problems)


def test_static_option_prints_kickstart_and_refusals_write_no_file(site_data, tmp_path):
    """Only node1 names its disk by ID, as a static kickstart requires."""

    def b2ct(*arguments):
        password = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE.with_name("vault-password.example"))}
        return CliRunner().invoke(main, ["kickstart", str(tmp_path), *arguments], env=password)

    site_data["nodes"]["node1"]["disk"] = DISK
    (tmp_path / "site.yml").write_text(yaml.safe_dump(site_data, sort_keys=False))
    (tmp_path / "vault.yml").write_bytes(EXAMPLE.with_name("vault.yml").read_bytes())
    result = b2ct("node1", "--static")
    assert result.exit_code == 0, result.output
    assert f"\nignoredisk --only-use={BY_ID}" in result.stdout
    for arguments, expected in (
        (("node1", "node2", "--static"), "node2.ks: disk of node2 is not named by its ID"),
        (("--static", "--whole-site"), "leave out --whole-site"),
        (("--firmware", "UEFI"), "add --static"),
    ):
        refused = b2ct(*arguments, "-o", str(tmp_path / "out"))
        assert (refused.exit_code, expected in refused.stderr) == (2, True), refused.output
    assert not (tmp_path / "out").exists()

"""Static kickstarts: no %pre, only with a consent, and the same installed system."""

from __future__ import annotations

import json

import pytest
import yaml
from click.testing import CliRunner
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.cli import main
from b2ct.errors import ProblemsError
from b2ct.model import Site
from b2ct.render import NoHashes, render_node
from b2ct.render.el.static import render_static
from tests.support.doubles.fake_server import script
from tests.support.installers.fixtures import EXAMPLE
from tests.support.installers.kickstart_text import abbreviate_kickstart
from tests.support.installers.known_servers import set_up_control1
from tests.support.installers.scratch import ScratchRoot, copy_programs
from tests.support.installers.script_lint import extract_scripts, shellcheck

BY_ID = "/dev/disk/by-id/"
CONSENT = {"erase": "anything"}
DISK = {"by_id": "wwn-0x5000c500a1b2c3d4", **CONSENT}
MIRROR = {"raid": 1, "members": [{"by_id": "wwn-1"}, {"by_id": "wwn-2"}], **CONSENT}


def static(raw, name="control1", firmware=None, **settings):
    raw["nodes"][name] |= {"disk": DISK, **settings}
    site = Site.model_validate(raw)
    (made,) = render_static(site, NoHashes(), [site.resolved[name]], firmware)
    return made


def parsed(made):
    handler = makeVersion(made.release.handler)
    KickstartParser(handler).readKickstartFromString(made.text)
    return handler


def test_text(site_data, compare_golden, tmp_path):
    made = static(site_data, "node1")
    compare_golden("kickstart-static/almalinux-9-hypervisor.ks", abbreviate_kickstart(made.text))
    assert len(made.text.splitlines()) < 250
    assert not [line for line in made.text.splitlines() if line.startswith(("%pre", "%include"))]
    assert "@{" not in made.text
    shellcheck(*extract_scripts(made, tmp_path))
    handler = parsed(made)
    assert handler.ignoredisk.onlyuse == handler.clearpart.drives == [BY_ID + DISK["by_id"]]
    assert handler.network.network[1].device == "52:54:00:20:01:11"


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-10"])
def test_other_releases_are_valid(site_data, release):
    assert static(site_data, release=release).release.id == release


@pytest.mark.filterwarnings("ignore:.*biosboot has already been defined")
@pytest.mark.parametrize(("firmware", "boot"), [("bios", "biosboot"), ("uefi", "/boot/efi")])
def test_a_mirror_gets_the_partitions_of_its_firmware(site_data, firmware, boot):
    handler = parsed(static(site_data, firmware=firmware, disk=MIRROR))
    assert handler.clearpart.drives == [f"{BY_ID}wwn-1", f"{BY_ID}wwn-2"]
    assert {part.disk for part in handler.partition.partitions} == set(handler.clearpart.drives)
    mounts = {part.mountpoint for part in (*handler.partition.partitions, *handler.raid.raidList)}
    assert mounts & {"biosboot", "/boot/efi"} == {boot}


def test_the_node_gets_what_the_usual_kickstart_gives_it(site_data, fake_server, tmp_path):
    """So b2ct deploy finds the same files, volumes and tag of the site."""
    made = static(site_data, kernel_arguments="iommu=pt")
    site = Site.model_validate(site_data)
    usual = render_node(site, site.resolved["control1"], NoHashes())
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, by_id=DISK["by_id"])
    fake_server.program("lvm", "")
    target = fake_server.root / "mnt/sysroot"
    (target / "etc").mkdir(parents=True)
    calls = []
    for text in (script(usual, "%pre"), script(usual, "%post"), script(made, "%post")):
        fake_server.start(text)
        assert fake_server.finish() == 0, fake_server.log()
        calls.append(fake_server.calls())
        fake_server.write("calls", "")
    assert calls[2] == calls[1] and "lvcreate" in calls[2]
    storage = fake_server.written("storage.ks").replace("=sda", f"={BY_ID}{DISK['by_id']}")
    assert storage in made.text and fake_server.written("network.ks") in made.text

    new = ScratchRoot(tmp_path / "new")
    new.fill(copy_programs(tmp_path / "programs"))
    leftovers = ("NetworkManager/system-connections/x.nmconnection",
                 "sysconfig/network-scripts/ifcfg-x")  # fmt: skip
    for name in leftovers:
        new.write(f"etc/{name}", "of the installer")
    new.write("tmp/post", script(made, "%post", 1))
    done = new.run("/bin/sh", "/tmp/post")
    assert (done.returncode, done.stderr) == (0, "")
    assert not [name for name in leftovers if new.path(f"etc/{name}").exists()]
    files = [path for path in (target / "etc").rglob("*") if path.is_file()]
    assert len(files) >= 6
    for path in files:
        name = str(path.relative_to(target))
        assert new.mode(name) == path.stat().st_mode & 0o777
        if path.name == "installed.json":
            record = json.loads(new.read(name))
            expected = json.loads(path.read_text())
            assert record.pop("installed_at")[:2] == expected.pop("installed_at")[:2]
            assert record == expected
        else:
            assert new.read(name) == path.read_text()


KEPT = {
    "disks": {"data": {"by_id": "wwn-3", **CONSENT}},
    "volumes": {
        "root": {"size": "20GiB", "mount": "/"},
        "images": {"size": "rest", "mount": "/srv", "disk": "data", "keep": True},
    },
}


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"disk": {"by_id": "wwn-1"}}, "to consent, write erase: anything under disk"),
        ({"disk": {"by_id": "wwn-1", "erase": "b2ct"}}, "has erase: b2ct"),
        ({"disk": {"by_path": "pci-1", **CONSENT}}, "disk of control1 is not named by its ID"),
        ({"disk": {"serial": "S1", **CONSENT}}, "is not named by its ID"),
        ({"disk": MIRROR | {"members": [{"by_id": "a"}, {"serial": "b"}]}}, "not named by its ID"),
        ({"disk": {"by_id": "usb-Stick", **CONSENT}}, "is a USB device"),
        ({"disk": MIRROR}, "add --firmware uefi or --firmware bios"),
        (KEPT, "would erase images of control1 in spite of keep: true"),
        (KEPT | {"disks": {"data": {"serial": "S1"}}}, "disks.data of control1 is not named"),
        ({"release": "debian-13"}, "Debian 13, which has no static kickstart"),
        ({"release": "centos-7"}, "which has no static kickstart"),
    ],
)
def test_refusals(site_data, settings, said):
    with pytest.raises(ProblemsError) as refusal:
        static(site_data, **settings)
    assert any(said in str(problem) for problem in refusal.value.problems)


def test_the_command(site_data, tmp_path):
    def b2ct(*arguments):
        password = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE.with_name("vault-password.example"))}
        return CliRunner().invoke(main, ["kickstart", str(tmp_path), *arguments], env=password)

    site_data["nodes"]["node1"]["disk"] = DISK
    (tmp_path / "site.yml").write_text(yaml.safe_dump(site_data, sort_keys=False))
    (tmp_path / "vault.yml").write_bytes(EXAMPLE.with_name("vault.yml").read_bytes())
    made = b2ct("node1", "--static")
    assert made.exit_code == 0, made.output
    assert f"\nignoredisk --only-use={BY_ID}" in made.stdout
    for arguments, said in (
        (("node1", "node2", "--static"), "node2.ks: disk of node2 is not named by its ID"),
        (("--static", "--whole-site"), "leave out --whole-site"),
        (("--firmware", "UEFI"), "add --static"),
    ):
        refused = b2ct(*arguments, "-o", str(tmp_path / "out"))
        assert (refused.exit_code, said in refused.stderr) == (2, True), refused.output
    assert not (tmp_path / "out").exists()

"""One table drives it all: every release and kind is accepted, exact, valid and clean."""

from __future__ import annotations

import re
import warnings
from pathlib import Path

import pytest
from pykickstart.errors import KickstartParseWarning
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.check.el import el_facts, package_repository
from b2ct.errors import ProblemsError
from b2ct.model import Kind, Site
from b2ct.render import render_all
from b2ct.render.el import problems
from tests.support.doubles.fake_server import script
from tests.support.installers.cases import (
    EL_RELEASES,
    RootAndAdminHashes,
    every_el_release,
    example_site_on,
    rendered_kickstart,
)
from tests.support.installers.kickstart_text import abbreviate_kickstart

pytestmark = pytest.mark.integration

GOLDEN = Path(__file__).parents[2] / "golden/kickstart"
REBUILDS = ("rocky", "centos-stream")
CASES = [(release, kind) for release in every_el_release() for kind in (*Kind, None)]
EACH_MAJOR = [release for release in EL_RELEASES if not release.startswith(REBUILDS)]


def similar(release):
    """The release from which the golden files of this one hold only the differences."""
    if release.startswith(REBUILDS):
        return f"almalinux-{release.rpartition('-')[2]}"
    return "almalinux-9" if release in ("almalinux-8", "almalinux-10") else None


def golden_name(release, kind):
    suffix = "diff" if similar(release) else "ks"
    return f"{release}-{kind.value if kind else 'site'}.{suffix}"


@pytest.mark.parametrize(("release", "kind"), CASES)
def test_text(release, kind, compare_golden):
    """The text is the golden one, and nothing is wrong with it."""
    ks = rendered_kickstart(release, kind)
    assert problems(ks) == ()
    text = abbreviate_kickstart(ks.text)
    assert text.count(".sh]") >= 11, "the constant parts are not in the text as they stand"
    base = (
        abbreviate_kickstart(rendered_kickstart(similar(release), kind).text)
        if similar(release)
        else None
    )
    compare_golden(f"kickstart/{golden_name(release, kind)}", text, base)


def test_no_golden_file_is_left_over():
    assert {path.name for path in GOLDEN.iterdir()} == {golden_name(*case) for case in CASES}


def test_the_whole_site_renders_the_same_in_processes(monkeypatch):
    monkeypatch.setattr("b2ct.render.run._MIN_NODES_PER_PROCESS", 2)
    site = example_site_on("almalinux-9")
    alone, together = (render_all(site, RootAndAdminHashes(), jobs=jobs) for jobs in (1, 2))
    assert together == alone


def test_nothing_differs_from_one_rendering_to_the_next():
    again = rendered_kickstart.__wrapped__("almalinux-9", Kind.CONTROL)
    assert again == rendered_kickstart("almalinux-9", Kind.CONTROL)


MACHINES = {
    Kind.CONTROL: (("eno1", "52:54:00:20:00:11"), ("eno2", "52:54:00:20:00:12")),
    Kind.HYPERVISOR: (("eno1", "52:54:00:20:01:11"), ("ens1f0", "a0::1"), ("ens1f1", "a0::2")),
}


@pytest.mark.parametrize("release", EACH_MAJOR)
@pytest.mark.parametrize("whole_site", [True, False])
def test_what_pre_writes_is_what_was_judged(release, whole_site, fake_server):
    """%pre runs on the machine; pykickstart follows the includes to what it has written."""
    kind = Kind.HYPERVISOR if whole_site else Kind.CONTROL
    ks = rendered_kickstart(release, None if whole_site else kind)
    for card in MACHINES[kind]:
        fake_server.nic(*card)
    fake_server.key()
    fake_server.disk("sda", 447)
    fake_server.disk("nvme0n1", 894)
    fake_server.start(script(ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    text = ks.text.replace("%include /tmp/", f"%include {fake_server.root}/tmp/")
    handler = makeVersion(ks.release.handler)
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        # A bond and a VLAN on it: see parse._is_vlan_of_same_device.
        warnings.filterwarnings("ignore", ".*bond0 has already been", KickstartParseWarning)
        KickstartParser(handler).readKickstartFromString(text)
    disk = "nvme0n1" if whole_site else "sda"
    assert handler.ignoredisk.onlyuse == [disk]
    assert handler.clearpart.drives == [disk]
    assert {volume.vgname for volume in handler.logvol.lvList} == {"b2ct"}
    mounts = {"/", "swap", "/var/lib/one" if whole_site else "/var"}
    assert {volume.mountpoint for volume in handler.logvol.lvList} >= mounts
    assert [network.ip for network in handler.network.network if network.ip]
    assert "qemu-kvm" in handler.packages.packageList or not whole_site
    assert "tcpdump" in handler.packages.packageList


@pytest.mark.parametrize("major", [8, 9])  # EL 10 stops at the repository itself
@pytest.mark.parametrize("kind", Kind)
def test_without_appstream_anaconda_stops_before_it_erases(major, kind):
    """It goes on without a further repository that does not answer, but not without a package."""
    text = rendered_kickstart(f"almalinux-{major}", kind).text
    packages = script(rendered_kickstart(f"almalinux-{major}", kind), "%packages").split()
    assert "--ignoremissing" not in text
    known = set(packages) & set(el_facts("package"))
    assert "AppStream" in {package_repository(name, major) for name in known}


def test_a_nodes_kickstart_begins_with_a_summary_and_has_only_its_own_parts():
    text = rendered_kickstart("almalinux-9", Kind.HYPERVISOR).text
    summary = text.partition("\n\n")[0]
    for fact in ("type nvme, at least 900 GB", "(erase: blank)", "images (/var/lib/one, the rest)",
                 "service: 10.20.0.21/24 on eno1", "bridge br-private"):  # fmt: skip
        assert fact in summary
    assert text.index("'logvol / ") < text.index("# --- Paths, messages")
    for function in ("run_dialog", "choose_network", "profile_files", "select_by_rule"):
        assert function not in text


class TestSays:
    """What the issue promises, said once more in plain words."""

    @pytest.fixture(params=EACH_MAJOR)
    def ks(self, request):
        return rendered_kickstart(request.param, Kind.CONTROL)

    def test_passwords_are_hashes(self, ks):
        assert f'rootpw --iscrypted "$6$saltsalt${"root":x<86}"' in ks.text
        assert f'--iscrypted --password="$6$saltsalt${"ada":x<86}"' in ks.text

    def test_ssh_takes_keys_only(self, ks):
        assert "PasswordAuthentication no" in ks.text
        assert ks.text.count("ssh-ed25519 AAAA") == 1

    def test_selinux_and_firewall(self, ks):
        assert "\nselinux --enforcing\nfirewall --enabled --service=ssh" in ks.text

    def test_repositories_are_verified(self, ks):
        written = re.findall(
            r"write 0644 /etc/yum\.repos\.d/(\S+)\.repo((?: .*\\\n)*.*\n)", ks.text
        )
        ((name, body),) = written
        assert name == "epel"
        assert " gpgcheck=1 repo_gpgcheck=0 sslverify=1" in body
        assert "baseurl=https://" in body and "gpgkey=https://" in body

    def test_time(self, ks):
        assert ks.text.count("ntp1.example.org") == 1 and ks.text.count("ntp2.example.org") == 1

    def test_drbd_volume_has_room_and_no_file_system(self, ks):
        assert "'volgroup b2ct pv.01 --reserved-space=256000'" in ks.text
        assert "database" not in re.findall(r"logvol.*", ks.text)
        assert "'database 102400'" in ks.text

    def test_serial_console(self, ks):
        assert '--append="console=tty0 console=ttyS0,115200n8"' in ks.text

    def test_boot_loader_has_its_password(self, ks):
        given = "--iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'" in ks.text
        assert given == (ks.release.major > 6), "GRUB 1 knows no such hash"


class TestCannotBeWritten:
    """What no kickstart can say is refused, every node in the same run."""

    def refused(self, raw):
        site = Site.model_validate(raw)
        with pytest.raises(ProblemsError) as refusal:
            render_all(site, RootAndAdminHashes())
        return [str(problem) for problem in refusal.value.problems]

    def test_all_nodes_in_one_run(self, site_data):
        site_data["networks"]["service"]["vlan"] = 20
        site_data["install"]["release"] = "centos-6"
        del site_data["nodes"]["control2"]["addresses"]["service"]
        found = self.refused(site_data)
        assert [line.split(":")[0] for line in found] == [
            "control1.ks", "control2.ks", "node1.ks", "node2.ks",
        ]  # fmt: skip
        assert (
            "the installer of EL 6 does not support VLANs, and network service is tagged"
            in found[0]
        )
        assert "control2 has no address on the service network" in found[1]

    def test_two_untagged_networks_on_one_card(self, site_data):
        site_data["nodes"]["node1"]["attach"] = {"private": {"device": "eno1", "tagged": False}}
        (found,) = self.refused(site_data)
        assert "node1: networks service and private are both untagged on eno1" in found

    def test_a_card_twice(self, site_data):
        site_data["nodes"]["node1"]["attach"] = {"service": {"device": "ens1f0"}}
        (found,) = self.refused(site_data)
        assert "node1: ens1f0 would be set up twice" in found

    def test_no_root_volume(self, site_data):
        site_data["hardware"]["hypervisor"]["volumes"]["root"]["mount"] = "/srv"
        found = self.refused(site_data)
        assert "no volume is mounted on /; give one volume `mount: /`" in found[0]

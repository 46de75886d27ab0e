"""Tests of the kickstart for every EL release and node kind: golden text, lint and parsing."""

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
REBUILD_DISTROS = ("rocky", "centos-stream")
CASES = [(release, kind) for release in every_el_release() for kind in (*Kind, None)]
ONE_RELEASE_PER_MAJOR = [
    release for release in EL_RELEASES if not release.startswith(REBUILD_DISTROS)
]


def diff_base_release(release):
    """Return the release that this release's golden files are diffs against, or None."""
    if release.startswith(REBUILD_DISTROS):
        return f"almalinux-{release.rpartition('-')[2]}"
    return "almalinux-9" if release in ("almalinux-8", "almalinux-10") else None


def golden_name(release, kind):
    suffix = "diff" if diff_base_release(release) else "ks"
    return f"{release}-{kind.value if kind else 'site'}.{suffix}"


@pytest.mark.parametrize(("release", "kind"), CASES)
def test_kickstart_matches_golden_file_and_passes_lint(release, kind, compare_golden):
    """The golden text shows each shared script part only as its file name.

    Some releases store only a diff against a base release. ``kind`` None is the kickstart for the
    whole site.
    """
    ks = rendered_kickstart(release, kind)
    assert problems(ks) == ()
    text = abbreviate_kickstart(ks.text)
    assert text.count(".sh]") >= 11, "the constant parts are not in the text as they stand"
    base_text = (
        abbreviate_kickstart(rendered_kickstart(diff_base_release(release), kind).text)
        if diff_base_release(release)
        else None
    )
    compare_golden(f"kickstart/{golden_name(release, kind)}", text, base_text)


def test_every_golden_file_belongs_to_a_case():
    assert {path.name for path in GOLDEN.iterdir()} == {golden_name(*case) for case in CASES}


def test_parallel_rendering_equals_serial_rendering(monkeypatch):
    monkeypatch.setattr("b2ct.render.run._MIN_NODES_PER_PROCESS", 2)
    site = example_site_on("almalinux-9")
    serial, parallel = (render_all(site, RootAndAdminHashes(), jobs=jobs) for jobs in (1, 2))
    assert parallel == serial


def test_rendering_is_deterministic():
    uncached = rendered_kickstart.__wrapped__("almalinux-9", Kind.CONTROL)
    assert uncached == rendered_kickstart("almalinux-9", Kind.CONTROL)


NICS_BY_KIND = {
    Kind.CONTROL: (("eno1", "52:54:00:20:00:11"), ("eno2", "52:54:00:20:00:12")),
    Kind.HYPERVISOR: (("eno1", "52:54:00:20:01:11"), ("ens1f0", "a0::1"), ("ens1f1", "a0::2")),
}


@pytest.mark.parametrize("release", ONE_RELEASE_PER_MAJOR)
@pytest.mark.parametrize("whole_site", [True, False])
def test_includes_written_by_pre_script_parse_with_pykickstart(release, whole_site, fake_server):
    """Run %pre on a fake server, then let pykickstart follow the includes that it wrote.

    With ``whole_site``, the kickstart for all nodes must recognize a hypervisor by its NICs.
    Otherwise it is the kickstart of a control node. The two select different disks.
    """
    kind = Kind.HYPERVISOR if whole_site else Kind.CONTROL
    ks = rendered_kickstart(release, None if whole_site else kind)
    for nic in NICS_BY_KIND[kind]:
        fake_server.nic(*nic)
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


# on EL 10, the unreachable repository itself stops Anaconda
@pytest.mark.parametrize("major", [8, 9])
@pytest.mark.parametrize("kind", Kind)
def test_kickstart_requires_appstream_package_so_anaconda_fails_early(major, kind):
    """Anaconda skips an unreachable extra repository, but stops at a missing package."""
    text = rendered_kickstart(f"almalinux-{major}", kind).text
    packages = script(rendered_kickstart(f"almalinux-{major}", kind), "%packages").split()
    assert "--ignoremissing" not in text
    known_packages = set(packages) & set(el_facts("package"))
    assert "AppStream" in {package_repository(name, major) for name in known_packages}


def test_node_kickstart_starts_with_summary_and_omits_unused_functions():
    """The node's own settings come before the shared shell code, which has no dialog."""
    text = rendered_kickstart("almalinux-9", Kind.HYPERVISOR).text
    summary = text.partition("\n\n")[0]
    for fact in ("type nvme, at least 900 GB", "(erase: blank)", "images (/var/lib/one, the rest)",
                 "service: 10.20.0.21/24 on eno1", "bridge br-private"):  # fmt: skip
        assert fact in summary
    assert text.index("'logvol / ") < text.index("# --- Paths, messages")
    for function in ("run_dialog", "choose_network", "profile_files", "select_by_rule"):
        assert function not in text


class TestKickstartContent:
    """Explicit checks of the key requirements that the golden files also cover."""

    @pytest.fixture(params=ONE_RELEASE_PER_MAJOR)
    def ks(self, request):
        return rendered_kickstart(request.param, Kind.CONTROL)

    def test_passwords_are_hashes(self, ks):
        """The fake hash of an account is its name, padded with x to 86 characters."""
        assert f'rootpw --iscrypted "$6$saltsalt${"root":x<86}"' in ks.text
        assert f'--iscrypted --password="$6$saltsalt${"ada":x<86}"' in ks.text

    def test_ssh_allows_only_key_authentication(self, ks):
        assert "PasswordAuthentication no" in ks.text
        assert ks.text.count("ssh-ed25519 AAAA") == 1

    def test_selinux_is_enforcing_and_firewall_allows_ssh(self, ks):
        assert "\nselinux --enforcing\nfirewall --enabled --service=ssh" in ks.text

    def test_epel_repository_uses_https_and_gpg_check(self, ks):
        repo_files = re.findall(
            r"write 0644 /etc/yum\.repos\.d/(\S+)\.repo((?: .*\\\n)*.*\n)", ks.text
        )
        ((name, body),) = repo_files
        assert name == "epel"
        assert " gpgcheck=1 repo_gpgcheck=0 sslverify=1" in body
        assert "baseurl=https://" in body and "gpgkey=https://" in body

    def test_each_ntp_server_is_listed_once(self, ks):
        assert ks.text.count("ntp1.example.org") == 1 and ks.text.count("ntp2.example.org") == 1

    def test_drbd_volume_gets_reserved_space_but_no_logvol(self, ks):
        """``database`` is a DRBD volume of 102400 MiB, for which Anaconda only leaves space."""
        assert "'volgroup b2ct pv.01 --reserved-space=256000'" in ks.text
        assert "database" not in re.findall(r"logvol.*", ks.text)
        assert "'database 102400'" in ks.text

    def test_kernel_arguments_enable_serial_console(self, ks):
        assert '--append="console=tty0 console=ttyS0,115200n8"' in ks.text

    def test_boot_loader_has_hashed_password_except_on_el6(self, ks):
        has_password = "--iscrypted --password=grub.pbkdf2.sha512.10000.5A17.F00D'" in ks.text
        assert has_password == (ks.release.major > 6), "GRUB 1 knows no such hash"


class TestUnrenderableSite:
    """Sites that no kickstart can express are refused, with all nodes reported in one run."""

    def render_problems(self, raw):
        """Render the site, expect it to be refused, and return the problem messages."""
        site = Site.model_validate(raw)
        with pytest.raises(ProblemsError) as refusal:
            render_all(site, RootAndAdminHashes())
        return [str(problem) for problem in refusal.value.problems]

    def test_problems_of_all_nodes_are_reported_in_one_run(self, site_data):
        """EL 6 cannot install over a VLAN, and control2 also loses its address."""
        site_data["networks"]["service"]["vlan"] = 20
        site_data["install"]["release"] = "centos-6"
        del site_data["nodes"]["control2"]["addresses"]["service"]
        messages = self.render_problems(site_data)
        assert [line.split(":")[0] for line in messages] == [
            "control1.ks", "control2.ks", "node1.ks", "node2.ks",
        ]  # fmt: skip
        assert (
            "the installer of EL 6 does not support VLANs, and network service is tagged"
            in messages[0]
        )
        assert "control2 has no address on the service network" in messages[1]

    def test_two_untagged_networks_on_one_nic_are_refused(self, site_data):
        site_data["nodes"]["node1"]["attach"] = {"private": {"device": "eno1", "tagged": False}}
        (message,) = self.render_problems(site_data)
        assert "node1: networks service and private are both untagged on eno1" in message

    def test_nic_used_alone_and_in_a_bond_is_refused(self, site_data):
        """In the example site, ens1f0 is a member of node1's bond."""
        site_data["nodes"]["node1"]["attach"] = {"service": {"device": "ens1f0"}}
        (message,) = self.render_problems(site_data)
        assert "node1: ens1f0 would be set up twice" in message

    def test_node_without_root_volume_is_refused(self, site_data):
        site_data["hardware"]["hypervisor"]["volumes"]["root"]["mount"] = "/srv"
        messages = self.render_problems(site_data)
        assert "no volume is mounted on /; give one volume `mount: /`" in messages[0]

"""Tests of the kickstart for worker VMs: its text, and its scripts run on a fake VM."""

from __future__ import annotations

import subprocess
import warnings

import pytest
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.image.workers import cvmfs
from b2ct.image.workers.el import WORKER_RELEASES, worker_kickstart
from b2ct.model import RELEASES, ReleaseId
from b2ct.render import Rendered
from b2ct.render.el import text_problems
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.kickstart_text import abbreviate_kickstart
from tests.support.installers.known_servers import assert_script_stops
from tests.support.installers.scratch import ScratchRoot, copy_programs
from tests.support.installers.script_lint import extract_scripts, shellcheck
from tests.support.installers.worker_kickstart import KEY

pytestmark = pytest.mark.integration

ALMA = RELEASES[ReleaseId.ALMALINUX_9]
#: The context variables, as OpenNebula writes them.
CONTEXT = {
    "ETH0_DNS": "10.20.0.2 10.20.0.3",
    "ETH0_GATEWAY": "10.30.0.1",
    "ETH0_IP": "10.30.0.7",
    "ETH0_MAC": "02:00:0a:1e:00:07",
    "ETH0_MASK": "255.255.252.0",
    "ETH0_MTU": "1450",
}


@pytest.fixture
def render_kickstart(example_site, monkeypatch):
    """Provide a function that renders a release's kickstart without downloading keys."""
    monkeypatch.setattr(cvmfs.Client, "get_small_file", lambda *_: KEY)
    monkeypatch.setattr(cvmfs, "extract_key", lambda key, *_, **__: key)
    return lambda release=ALMA: worker_kickstart(example_site, release)


@pytest.mark.parametrize("release", WORKER_RELEASES, ids=lambda release: release.id)
def test_worker_kickstart_matches_golden_file_and_has_valid_scripts(
    render_kickstart, release, compare_golden, tmp_path
):
    rendered = render_kickstart(release)
    if release is ALMA:
        compare_golden(
            "kickstart-worker/almalinux-9-worker.ks", abbreviate_kickstart(rendered.text)
        )
        shellcheck(*extract_scripts(rendered, tmp_path))
        for path in extract_scripts(rendered, tmp_path):
            for shell in (["bash"], ["dash"], ["busybox", "sh"]):
                subprocess.run([*shell, "-n", path], check=True)
    assert f"/EL/{release.major}/x86_64" in rendered.text


def test_linter_reports_worker_kickstart_without_empty_disk_check(render_kickstart):
    text = render_kickstart().text
    assert "    find_empty_disk\n" in text
    (problem,) = text_problems("w.ks", text.replace("    find_empty_disk\n", ""), 9)
    assert "%pre writes clearpart without asking" in problem.message


def contextualize(vm, **context):
    """Make the fake server an OpenNebula VM with this context, and return its console."""
    vm.cmdline("inst.stage2=hd:LABEL=AlmaLinux-9-6-x86_64-dvd console=ttyS0")
    lines = [f"{name}='{value}'\n" for name, value in (CONTEXT | context).items() if value]
    vm.write("volumes/CONTEXT/context.sh", "# Context variables\n" + "".join(lines))
    return vm.console("ttyS0")


class TestPreScript:
    """The %pre script, on an OpenNebula VM and on a physical server."""

    @pytest.mark.parametrize("shell", SHELLS)
    @pytest.mark.parametrize("mtu", ["1450", ""])
    def test_pre_configures_nic_from_context_and_uses_the_only_disk(
        self, fake_server, render_kickstart, shell, mtu
    ):
        rendered = render_kickstart()
        contextualize(fake_server, ETH0_MTU=mtu)
        fake_server.disk("vda", 8)
        fake_server.start(script(rendered, "%pre"), shell)
        assert fake_server.finish() == 0, fake_server.log()
        handler = makeVersion(rendered.release.handler)
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            text = rendered.text.replace("%include /tmp/", f"%include {fake_server.root}/tmp/")
            KickstartParser(handler).readKickstartFromString(text)
        (nic,) = handler.network.network
        assert (nic.device, nic.ip, nic.netmask) == (
            CONTEXT["ETH0_MAC"],
            CONTEXT["ETH0_IP"],
            CONTEXT["ETH0_MASK"],
        )
        assert (nic.gateway, nic.nameserver) == ("10.30.0.1", "10.20.0.2,10.20.0.3")
        assert nic.mtu == (mtu or "1500")
        assert handler.ignoredisk.onlyuse == handler.clearpart.drives == ["vda"]
        (root,) = handler.partition.partitions
        assert (root.mountpoint, root.disk, root.grow) == ("/", "vda", True)

    def test_pre_stops_on_server_without_opennebula_context(self, fake_server, render_kickstart):
        fake_server.disk("sda", 447)
        fake_server.cmdline("console=ttyS0")
        console = fake_server.console("ttyS0")
        fake_server.start(script(render_kickstart(), "%pre"))
        assert_script_stops(fake_server, console, "This is not an OpenNebula")

    def test_pre_stops_when_context_has_no_name_servers(self, fake_server, render_kickstart):
        console = contextualize(fake_server, ETH0_DNS="")
        fake_server.disk("vda", 8)
        fake_server.start(script(render_kickstart(), "%pre"))
        assert_script_stops(fake_server, console, "gives this VM no ETH0_DNS", 'NETWORK = "YES"')

    @pytest.mark.parametrize(
        ("disks", "expected"),
        [
            ({}, "It has: none"),
            ({"vda": b"", "vdb": b""}, "vdb: ssd, MODEL X"),
            ({"vda": b"\xeb\x63\x90 a boot loader"}, "Disk vda is not blank"),
        ],
    )
    def test_pre_stops_unless_vm_has_exactly_one_blank_disk(
        self, fake_server, render_kickstart, disks, expected
    ):
        console = contextualize(fake_server)
        for name, content in disks.items():
            fake_server.disk(name, 8, content=content)
        fake_server.start(script(render_kickstart(), "%pre"))
        assert_script_stops(fake_server, console, expected)


class TestPostScript:
    """The %post script in the installed system, with fake dnf and systemctl."""

    @pytest.fixture
    def new_system(self, tmp_path):
        system = ScratchRoot(tmp_path / "new")
        system.fill(copy_programs(tmp_path / "programs"))
        for name in ("dnf", "systemctl"):
            system.write(f"usr/bin/{name}", f'#!/bin/sh\necho "{name} $*" >>/calls\n', 0o755)
        (system.root / "usr/local/bin").mkdir(parents=True)
        return system

    def run(self, system: ScratchRoot, rendered: Rendered) -> subprocess.CompletedProcess[str]:
        system.write("tmp/ks-script", script(rendered, "%post"), 0o700)
        return system.run("/bin/sh", "/tmp/ks-script")

    def test_post_removes_vm_identity_and_configures_cvmfs(self, new_system, render_kickstart):
        """The installed disk becomes the image of many workers, so it must keep no identity."""
        identity_files = ("etc/ssh/ssh_host_rsa_key", "etc/hostname", "var/lib/systemd/random-seed",
                          "etc/NetworkManager/system-connections/ens3.nmconnection")  # fmt: skip
        for name in identity_files:
            new_system.write(name, "of this machine\n")
        new_system.write("etc/machine-id", "0123456789abcdef\n")
        result = self.run(new_system, render_kickstart())
        assert (result.returncode, result.stderr) == (0, "")
        assert not any(new_system.path(name).exists() for name in identity_files)
        assert new_system.read("etc/machine-id") == ""
        assert new_system.read("etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM") == KEY.decode()
        repository = new_system.read("etc/yum.repos.d/cernvm.repo")
        key = "file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM"
        assert f"gpgcheck=1\ngpgkey={key} {key}-1024\n" in repository
        assert "CVMFS_HTTP_PROXY='http://10.20.0.31:3128;DIRECT'\n" in new_system.read(
            "etc/cvmfs/default.local"
        )
        assert new_system.read("etc/cloud/cloud.cfg.d/90_b2ct.cfg").startswith(
            "datasource_list: [OpenN"
        )
        link = new_system.path("usr/local/bin/apptainer").readlink()
        assert str(link).startswith("/cvmfs/oasis.opensciencegrid.org/")
        calls = new_system.read("calls").splitlines()
        assert calls[0].endswith(" install cvmfs cvmfs-config-default autofs")
        assert "systemctl enable autofs.service" in calls

    def test_post_fails_when_cvmfs_client_cannot_be_installed(self, new_system, render_kickstart):
        new_system.write("usr/bin/dnf", "#!/bin/sh\nexit 1\n", 0o755)
        result = self.run(new_system, render_kickstart())
        assert result.returncode == 1
        assert result.stderr == "b2ct: the CVMFS client could not be installed\n"

"""The kickstart of virtual workers: its text, and its scripts on a made-up virtual machine."""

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
#: As OpenNebula writes it.
CONTEXT = {
    "ETH0_DNS": "10.20.0.2 10.20.0.3",
    "ETH0_GATEWAY": "10.30.0.1",
    "ETH0_IP": "10.30.0.7",
    "ETH0_MAC": "02:00:0a:1e:00:07",
    "ETH0_MASK": "255.255.252.0",
    "ETH0_MTU": "1450",
}


@pytest.fixture
def kickstart(example_site, monkeypatch):
    """Return the kickstart of a release, without a download."""
    monkeypatch.setattr(cvmfs.Client, "get_small_file", lambda *_: KEY)
    monkeypatch.setattr(cvmfs, "extract_key", lambda key, *_, **__: key)
    return lambda release=ALMA: worker_kickstart(example_site, release)


@pytest.mark.parametrize("release", WORKER_RELEASES, ids=lambda release: release.id)
def test_text(kickstart, release, compare_golden, tmp_path):
    made = kickstart(release)
    if release is ALMA:
        compare_golden("kickstart-worker/almalinux-9-worker.ks", abbreviate_kickstart(made.text))
        shellcheck(*extract_scripts(made, tmp_path))
        for path in extract_scripts(made, tmp_path):
            for shell in (["bash"], ["dash"], ["busybox", "sh"]):
                subprocess.run([*shell, "-n", path], check=True)
    assert f"/EL/{release.major}/x86_64" in made.text


def test_the_linter_wants_an_empty_disk(kickstart):
    text = kickstart().text
    assert "    find_empty_disk\n" in text
    (found,) = text_problems("w.ks", text.replace("    find_empty_disk\n", ""), 9)
    assert "%pre writes clearpart without asking" in found.message


def virtual(machine, **context):
    """Make the machine one of OpenNebula with this context."""
    machine.cmdline("inst.stage2=hd:LABEL=AlmaLinux-9-6-x86_64-dvd console=ttyS0")
    lines = [f"{name}='{value}'\n" for name, value in (CONTEXT | context).items() if value]
    machine.write("volumes/CONTEXT/context.sh", "# Context variables\n" + "".join(lines))
    return machine.console("ttyS0")


class TestPre:
    """%pre, on a virtual machine and elsewhere."""

    @pytest.mark.parametrize("shell", SHELLS)
    @pytest.mark.parametrize("mtu", ["1450", ""])
    def test_address_and_disk(self, fake_server, kickstart, shell, mtu):
        made = kickstart()
        virtual(fake_server, ETH0_MTU=mtu)
        fake_server.disk("vda", 8)
        fake_server.start(script(made, "%pre"), shell)
        assert fake_server.finish() == 0, fake_server.log()
        handler = makeVersion(made.release.handler)
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            text = made.text.replace("%include /tmp/", f"%include {fake_server.root}/tmp/")
            KickstartParser(handler).readKickstartFromString(text)
        (card,) = handler.network.network
        assert (card.device, card.ip, card.netmask) == (
            CONTEXT["ETH0_MAC"],
            CONTEXT["ETH0_IP"],
            CONTEXT["ETH0_MASK"],
        )
        assert (card.gateway, card.nameserver) == ("10.30.0.1", "10.20.0.2,10.20.0.3")
        assert card.mtu == (mtu or "1500")
        assert handler.ignoredisk.onlyuse == handler.clearpart.drives == ["vda"]
        (root,) = handler.partition.partitions
        assert (root.mountpoint, root.disk, root.grow) == ("/", "vda", True)

    def test_a_server_is_left_alone(self, fake_server, kickstart):
        fake_server.disk("sda", 447)
        fake_server.cmdline("console=ttyS0")
        console = fake_server.console("ttyS0")
        fake_server.start(script(kickstart(), "%pre"))
        assert_script_stops(fake_server, console, "This is not an OpenNebula")

    def test_a_network_without_name_servers(self, fake_server, kickstart):
        console = virtual(fake_server, ETH0_DNS="")
        fake_server.disk("vda", 8)
        fake_server.start(script(kickstart(), "%pre"))
        assert_script_stops(fake_server, console, "gives this VM no ETH0_DNS", 'NETWORK = "YES"')

    @pytest.mark.parametrize(
        ("disks", "said"),
        [
            ({}, "It has: none"),
            ({"vda": b"", "vdb": b""}, "vdb: ssd, MODEL X"),
            ({"vda": b"\xeb\x63\x90 a boot loader"}, "Disk vda is not blank"),
        ],
    )
    def test_only_one_empty_disk_will_do(self, fake_server, kickstart, disks, said):
        console = virtual(fake_server)
        for name, content in disks.items():
            fake_server.disk(name, 8, content=content)
        fake_server.start(script(kickstart(), "%pre"))
        assert_script_stops(fake_server, console, said)


class TestPost:
    """%post in the new system, with made-up dnf and systemctl."""

    @pytest.fixture
    def new(self, tmp_path):
        made = ScratchRoot(tmp_path / "new")
        made.fill(copy_programs(tmp_path / "programs"))
        for name in ("dnf", "systemctl"):
            made.write(f"usr/bin/{name}", f'#!/bin/sh\necho "{name} $*" >>/calls\n', 0o755)
        (made.root / "usr/local/bin").mkdir(parents=True)
        return made

    def run(self, new: ScratchRoot, made: Rendered) -> subprocess.CompletedProcess[str]:
        new.write("tmp/ks-script", script(made, "%post"), 0o700)
        return new.run("/bin/sh", "/tmp/ks-script")

    def test_the_image(self, new, kickstart):
        own = ("etc/ssh/ssh_host_rsa_key", "etc/hostname", "var/lib/systemd/random-seed",
               "etc/NetworkManager/system-connections/ens3.nmconnection")  # fmt: skip
        for name in own:
            new.write(name, "of this machine\n")
        new.write("etc/machine-id", "0123456789abcdef\n")
        done = self.run(new, kickstart())
        assert (done.returncode, done.stderr) == (0, "")
        assert not any(new.path(name).exists() for name in own)
        assert new.read("etc/machine-id") == ""
        assert new.read("etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM") == KEY.decode()
        repository = new.read("etc/yum.repos.d/cernvm.repo")
        key = "file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM"
        assert f"gpgcheck=1\ngpgkey={key} {key}-1024\n" in repository
        assert "CVMFS_HTTP_PROXY='http://10.20.0.31:3128;DIRECT'\n" in new.read(
            "etc/cvmfs/default.local"
        )
        assert new.read("etc/cloud/cloud.cfg.d/90_b2ct.cfg").startswith("datasource_list: [OpenN")
        link = new.path("usr/local/bin/apptainer").readlink()
        assert str(link).startswith("/cvmfs/oasis.opensciencegrid.org/")
        calls = new.read("calls").splitlines()
        assert calls[0].endswith(" install cvmfs cvmfs-config-default autofs")
        assert "systemctl enable autofs.service" in calls

    def test_no_image_without_the_client(self, new, kickstart):
        new.write("usr/bin/dnf", "#!/bin/sh\nexit 1\n", 0o755)
        done = self.run(new, kickstart())
        assert done.returncode == 1
        assert done.stderr == "b2ct: the CVMFS client could not be installed\n"

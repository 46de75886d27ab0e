"""Run the real %post scripts: node files, volumes, system settings and the kickstart scrub.

%pre runs first on a fake server, so that %post gets the real output of %pre.
"""

from __future__ import annotations

import configparser
import json
import shutil
import subprocess
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Kind, Site
from b2ct.render import Rendered, render_node
from b2ct.render.el.facts import FACTS, NetworkFiles
from tests.support.doubles.fake_server import FakeServer, script
from tests.support.installers.cases import (
    NODES,
    RootAndAdminHashes,
    kickstart_with_image,
    rendered_kickstart,
)
from tests.support.installers.scratch import ADA_UID, ScratchRoot, copy_programs

pytestmark = pytest.mark.integration

RELEASES = ("centos-6", "centos-7", "almalinux-8", "almalinux-9", "almalinux-10")
EVERY_RELEASE = pytest.mark.parametrize("release", RELEASES)
CASES = [*((release, Kind.CONTROL) for release in RELEASES),
         ("centos-6", Kind.HYPERVISOR), ("almalinux-9", Kind.HYPERVISOR),
         ("centos-7", None), ("almalinux-10", None)]  # fmt: skip
HASHES = RootAndAdminHashes()
SSHD_CONFIG = "Port 22\nPasswordAuthentication yes\nPermitRootLogin yes\n"
#: The installer's own network configuration, which %post must remove.
INSTALLER_NETWORK_FILES = (
    "etc/NetworkManager/system-connections/ens9.nmconnection",
    "etc/sysconfig/network-scripts/ifcfg-ens9",
)
NQN = "nqn.2014-08.org.nvmexpress:uuid:6a6c1d2e-0000-4000-8000-000000000001"
SCRUB = "/usr/libexec/b2ct/scrub"
CHECK_SCRUB = "/usr/libexec/b2ct/check-scrub"


@pytest.fixture(scope="session")
def chroot_programs(tmp_path_factory):
    return copy_programs(tmp_path_factory.mktemp("programs"))


@dataclass
class Installation:
    """A fake server during its installation; ``new`` is the system that is being installed."""

    server: FakeServer
    new: ScratchRoot
    kickstart: Rendered

    @property
    def facts(self):
        """The features of this EL release's installer and system, such as systemd."""
        return FACTS[self.kickstart.release.major]

    def run_post_nochroot(self, index: int) -> int:
        """Run the first (0) or last (2) ``%post --nochroot``, and return its exit status."""
        is_el7_or_later = self.kickstart.release.major >= 7
        environment = {"ANA_INSTALL_PATH": str(self.new.root)} if is_el7_or_later else {}
        self.server.start(script(self.kickstart, "%post", index), **environment)
        return self.server.finish()

    def inside(self) -> subprocess.CompletedProcess[str]:
        """Run the chrooted %post as Anaconda does, from a script in the new system's /tmp."""
        self.new.write("tmp/ks-script-inside", script(self.kickstart, "%post", 1), 0o700)
        try:
            return self.new.run("/bin/sh", "/tmp/ks-script-inside")
        finally:
            self.new.path("tmp/ks-script-inside").unlink()

    def install_record(self) -> dict:
        return json.loads(self.new.read("etc/b2ct/installed.json"))


@pytest.fixture
def start_install(fake_server, chroot_programs):
    """Return a function that starts to install a kickstart on a matching fake server.

    The function runs %pre, unless a test that does not need its output passes ``pre=False``.
    """

    def start(
        kickstart: Rendered, kind: Kind | None = Kind.CONTROL, *, pre: bool = True
    ) -> Installation:
        """Set up the hardware for a node of this kind, and a minimal new system on it."""
        if kind is Kind.HYPERVISOR:
            for name, mac in (("eno1", "52:54:00:20:01:11"), ("ens1f0", "aa:00:00:00:00:01"),
                              ("ens1f1", "aa:00:00:00:00:02")):  # fmt: skip
                fake_server.nic(name, mac)
            fake_server.disk("nvme0n1", 894)
        else:
            fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
            fake_server.nic("eno1", "52:54:00:20:00:11")
            fake_server.nic("eno2", "52:54:00:20:00:12")
            fake_server.disk("sda", 447)
        fake_server.key()
        fake_server.installer = f"el{kickstart.release.major}"
        is_el7_or_later = kickstart.release.major >= 7
        fake_server.write("run/install/ks.cfg" if is_el7_or_later else "tmp/ks.cfg", kickstart.text)
        if pre:
            fake_server.start(script(kickstart, "%pre"))
            assert fake_server.finish() == 0, fake_server.log()
            # Otherwise a failure report would wait for Enter; test_outcome.py covers that report.
            fake_server.write("tmp/b2ct/script", "")
        fake_server.program("lvm", "exit 0")
        new_system = ScratchRoot(
            fake_server.root / ("mnt/sysroot" if is_el7_or_later else "mnt/sysimage")
        )
        new_system.fill(chroot_programs)
        new_system.write("etc/ssh/sshd_config", SSHD_CONFIG, 0o600)
        for name in INSTALLER_NETWORK_FILES:
            new_system.write(name, "of the installer\n", 0o600)
        new_system.write("etc/sysconfig/network-scripts/ifcfg-lo", "DEVICE=lo\n")
        shadow = "".join(
            f"{user}:{HASHES.hashed(user)}:19000:0:99999:7:::\n" for user in ("root", "ada")
        )
        new_system.write("etc/shadow", shadow + "bin:*:19000::::::\n", 0o600)
        return Installation(fake_server, new_system, kickstart)

    return start


class TestPostNochroot:
    """The first %post, which runs outside the chroot, copies files and creates volumes."""

    @pytest.mark.parametrize(("release", "kind"), CASES)
    def test_copies_files_creates_volumes_and_tags_volume_group(self, start_install, release, kind):
        """%post puts what %pre has prepared into the new system, with the listed modes.

        ``files`` is %pre's list of modes and paths. /etc/b2ct/volumes lists the DRBD volumes of a
        control node, and is removed once they exist. ``kind=None`` is the whole-site kickstart,
        which runs on control1.
        """
        kickstart = rendered_kickstart(release, kind)
        install = start_install(kickstart, kind)
        started_at = datetime.now(UTC).replace(microsecond=0)
        assert install.run_post_nochroot(0) == 0, install.server.log()
        modes_and_paths = [
            line.split(" ", 1) for line in install.server.written("files").splitlines()
        ]
        has_drbd = kind is not Kind.HYPERVISOR
        assert ("/etc/b2ct/volumes" in {path for _, path in modes_and_paths}) == has_drbd
        for mode, path in modes_and_paths:
            if path == "/etc/b2ct/volumes":
                assert not install.new.path(path).exists()
                continue
            assert install.new.mode(path) == int(mode, 8), path
            if path != "/etc/b2ct/installed.json":
                assert install.new.read(path) == install.server.written(f"root{path}")
        for name in INSTALLER_NETWORK_FILES:
            assert not install.new.path(name).exists()
        assert install.new.read("etc/sysconfig/network-scripts/ifcfg-lo") == "DEVICE=lo\n"
        if install.facts.network_files is NetworkFiles.KEYFILE:
            folder = "etc/NetworkManager/system-connections"
            expected_mode = 0o600
        else:
            folder = "etc/sysconfig/network-scripts"
            expected_mode = 0o644
        network_files = [path for _, path in modes_and_paths if path.startswith(f"/{folder}/")]
        assert len(network_files) >= 3
        assert {install.new.mode(path) for path in network_files} == {expected_mode}
        assert install.new.mode("var/log/b2ct") == 0o700
        assert install.new.mode("var/log/b2ct/install.log") & 0o077 == 0

        record = install.install_record()
        assert started_at <= datetime.fromisoformat(record.pop("installed_at")) <= datetime.now(UTC)
        role = Kind.HYPERVISOR if kind is Kind.HYPERVISOR else Kind.CONTROL
        assert record.pop("b2ct_version")
        assert record == {
            "site": "example",
            "node": NODES[role],
            "kind": role.value,
            "roles": [role.value],
            "release": release,
            "kickstart_sha256": kickstart.sha256,
            "scrubbed": False,
        }
        lvm_calls = [
            line for line in install.server.calls().splitlines() if line.startswith("lvm ")
        ]
        lvcreate_calls = [
            "lvm lvcreate --yes --wipesignatures y --size 102400m --name database b2ct",
            "lvm lvcreate --yes --wipesignatures y --size 153600m --name images b2ct",
        ]
        assert lvm_calls == [
            *(lvcreate_calls if has_drbd else []),
            "lvm vgchange --addtag b2ct-site-example b2ct",
            f"lvm vgchange --addtag b2ct-kickstart-{kickstart.sha256[:16]} b2ct",
        ]

    def test_volume_of_size_rest_is_created_last(self, start_install, site_data):
        volumes = site_data["hardware"]["control"]["volumes"]
        del volumes["images"]
        volumes["database"]["size"] = "rest"
        volumes["meta"] = {"purpose": "drbd", "size": "1GiB"}
        site = Site.model_validate(site_data)
        install = start_install(render_node(site, site.resolved["control1"], Secrets("site")))
        assert install.run_post_nochroot(0) == 0, install.server.log()
        lvcreate_args = [
            line.split("signatures y ")[1]
            for line in install.server.calls().splitlines()
            if "lvcreate" in line
        ]
        assert lvcreate_args == [
            "--size 1024m --name meta b2ct",
            "--extents 100%FREE --name database b2ct",
        ]

    @pytest.mark.parametrize(
        ("failing_command", "message"),
        [
            ("lvcreate", "b2ct: volume database could not be created"),
            ("vgchange", "b2ct: the volume group could not be tagged"),
        ],
    )
    def test_failed_lvm_command_aborts_with_message(self, start_install, failing_command, message):
        install = start_install(rendered_kickstart("almalinux-9", Kind.CONTROL))
        install.server.program("lvm", f'[ "$1" != {failing_command} ]')
        assert install.run_post_nochroot(0) == 1
        assert install.server.log().splitlines()[-1] == message

    def test_unmounted_new_system_aborts_before_lvm_runs(self, start_install):
        install = start_install(rendered_kickstart("almalinux-9", Kind.CONTROL))
        shutil.rmtree(install.new.root / "etc")
        assert install.run_post_nochroot(0) == 1
        assert "b2ct: the new system is mounted neither" in install.server.log()
        assert "lvm " not in install.server.calls()

    def test_unwritable_file_aborts_before_lvm_runs(self, start_install):
        install = start_install(rendered_kickstart("almalinux-9", Kind.CONTROL))
        install.new.write("etc/b2ct", "a file where a folder should be")
        assert install.run_post_nochroot(0) == 1
        assert "b2ct: /etc/b2ct/installed.json could not be written" in install.server.log()
        assert "lvm " not in install.server.calls()


def parse_ini(text: str) -> configparser.ConfigParser:
    parser = configparser.ConfigParser(interpolation=None)
    parser.optionxform = str  # type: ignore[assignment,method-assign]
    parser.read_string(text)
    return parser


def parse_sshd_config(text: str) -> dict[str, str]:
    """Return the effective sshd settings: the first value of each lower-cased keyword."""
    values: dict[str, str] = {}
    for line in text.splitlines():
        if line and not line.startswith("#"):
            keyword, value = line.split(None, 1)
            values.setdefault(keyword.lower(), value)
    return values


class TestPostInChroot:
    """The second %post, which runs in the chroot, configures the new system."""

    @pytest.fixture
    def finished_install(self, start_install, release):
        """Return a control node's installation after the first two %post scripts succeeded."""
        install = start_install(rendered_kickstart(release, Kind.CONTROL))
        assert install.run_post_nochroot(0) == 0, install.server.log()
        result = install.inside()
        assert result.returncode == 0, result.stderr
        assert result.stdout == "b2ct: the system is set up\n" and result.stderr == ""
        return install

    @EVERY_RELEASE
    def test_configures_repositories_sudo_ssh_and_scrub_service(self, finished_install, release):
        """``facts`` describes the release; the scrub service deletes kickstart copies.

        Where kickstarts have no ``sshkey`` command, %post must write the admin's authorized_keys
        itself.
        """
        new_system = finished_install.new
        facts = finished_install.facts
        self.assert_repositories(new_system, facts)
        self.assert_sudoers(new_system)
        self.assert_sshd_config(new_system, facts)
        authorized_keys = "home/ada/.ssh/authorized_keys"
        assert new_system.path(authorized_keys).exists() != facts.sshkey
        if not facts.sshkey:
            assert (
                new_system.read(authorized_keys).startswith("ssh-ed25519 AAAA")
                and new_system.read(authorized_keys).count("\n") == 1
            )
            assert (new_system.mode("home/ada/.ssh"), new_system.mode(authorized_keys)) == (
                0o700,
                0o600,
            )
            keys_stat = new_system.path(authorized_keys).stat()
            expected_uid = ADA_UID or new_system.root.stat().st_uid
            assert (
                keys_stat.st_uid == new_system.path("home/ada/.ssh").stat().st_uid == expected_uid
            )
        for program in (SCRUB, CHECK_SCRUB):
            assert new_system.mode(program) == 0o755
        if facts.systemd:
            self.assert_systemd_setup(new_system)
        else:
            self.assert_upstart_setup(new_system)
        assert "restorecon -R /usr/libexec/b2ct" in new_system.read("calls")

    def assert_repositories(self, new_system, facts):
        """Assert that EPEL is the only added repository, with HTTPS and signature checks."""
        names = {path.name for path in new_system.path("etc/yum.repos.d").iterdir()}
        assert names == {"epel.repo"}
        for name in names:
            parsed = parse_ini(new_system.read(f"etc/yum.repos.d/{name}"))
            (section,) = parsed.sections()
            assert f"{section}.repo" == name and new_system.mode(f"etc/yum.repos.d/{name}") == 0o644
            values = dict(parsed[section])
            assert values["gpgcheck"] == values["sslverify"] == values["enabled"] == "1"
            for key in ("baseurl", "gpgkey"):
                assert values[key].startswith("https://") and "{" not in values[key]
            if name == "epel.repo":
                assert values["baseurl"] == f"https://epel.example.org/{facts.major}/x86_64"

    def assert_sudoers(self, new_system):
        path = new_system.path("etc/sudoers.d/b2ct-ada")
        visudo = shutil.which("visudo", path="/usr/sbin:/usr/bin:/sbin")
        assert visudo is not None, "the Debian package sudo is missing"
        checked = subprocess.run(
            [visudo, "-cf", str(path)], capture_output=True, text=True, check=False
        )
        assert checked.returncode == 0, checked.stderr
        assert new_system.mode("etc/sudoers.d/b2ct-ada") == 0o440
        assert path.read_text() == "ada ALL=(ALL) NOPASSWD: ALL\n"

    def assert_sshd_config(self, new_system, facts):
        """Assert that sshd accepts no passwords.

        The settings are a drop-in file if the release's sshd reads those. Otherwise they precede
        the original content of sshd_config, because the first value wins.
        """
        if facts.sshd_include:
            config_path = "etc/ssh/sshd_config.d/01-b2ct.conf"
            assert new_system.read("etc/ssh/sshd_config") == SSHD_CONFIG
        else:
            config_path = "etc/ssh/sshd_config"
            assert new_system.read(config_path).endswith("\n" + SSHD_CONFIG)
        values = parse_sshd_config(new_system.read(config_path))
        assert new_system.mode(config_path) == 0o600
        assert values["passwordauthentication"] == "no"
        assert values["permitrootlogin"] in {"prohibit-password", "without-password"}
        # OpenSSH 8.7 (EL 9) has the new keyword; older versions refuse to start with it.
        keyword = "kbdinteractive" if facts.major >= 9 else "challengeresponse"
        assert values[f"{keyword}authentication"] == "no"
        assert {path.name for path in new_system.path("etc/ssh").iterdir()} <= {
            "sshd_config",
            "sshd_config.d",
        }

    def assert_systemd_setup(self, new_system):
        """Assert that the scrub unit is enabled and NetworkManager adds no default profiles."""
        unit_path = "etc/systemd/system/b2ct-scrub.service"
        unit = parse_ini(new_system.read(unit_path))
        assert unit["Service"]["ExecStart"] == SCRUB and unit["Service"]["Type"] == "oneshot"
        target = unit["Install"]["WantedBy"]
        link = new_system.path(f"etc/systemd/system/{target}.wants/b2ct-scrub.service")
        assert str(link.readlink()) == f"/{unit_path}"
        assert parse_ini(new_system.read("etc/NetworkManager/conf.d/10-b2ct.conf"))["main"][
            "no-auto-default"
        ]
        assert not new_system.path("etc/init").exists() and "chkconfig" not in new_system.read(
            "calls"
        )

    def assert_upstart_setup(self, new_system):
        """Assert EL 6's set-up: an Upstart job for the scrub, ntpd and the network service."""
        job = new_system.read("etc/init/b2ct-scrub.conf").splitlines()
        assert "start on runlevel [2345]" in job and f"exec {SCRUB}" in job
        assert not new_system.path("etc/systemd").exists()
        servers = [
            line for line in new_system.read("etc/ntp.conf").splitlines() if "server" in line
        ]
        assert servers == ["server ntp1.example.org iburst", "server ntp2.example.org iburst"]
        assert {"chkconfig ntpd on", "chkconfig network on"} < set(
            new_system.read("calls").splitlines()
        )

    @pytest.mark.parametrize(
        ("release", "path", "message"),
        [
            ("centos-7", "home", "/home/ada/.ssh/authorized_keys could not be written"),
            ("almalinux-8", "etc/ssh", "sshd is not installed"),
            ("almalinux-9", "etc/sudoers.d", "/etc/sudoers.d/b2ct-ada could not be written"),
            ("almalinux-10", "usr/libexec", "/usr/libexec/b2ct could not be created"),
        ],
    )
    def test_unwritable_path_aborts_with_message(self, start_install, release, path, message):
        install = start_install(rendered_kickstart(release, Kind.CONTROL), pre=False)
        shutil.rmtree(install.new.path(path), ignore_errors=True)
        install.new.write(path, "a file where a folder should be")
        result = install.inside()
        assert result.returncode == 1
        assert result.stderr.splitlines()[-1] == f"b2ct: {message}"

    @pytest.mark.parametrize(
        ("release", "message"),
        [("centos-6", "services could not be enabled"), ("centos-7", "account ada is missing")],
    )
    def test_failing_chkconfig_or_missing_account_is_reported(
        self, start_install, release, message
    ):
        install = start_install(rendered_kickstart(release, Kind.CONTROL), pre=False)
        if release == "centos-6":
            install.new.write("usr/bin/chkconfig", "#!/bin/sh\nexit 1\n", 0o755)
        else:
            install.new.write("etc/passwd", "root:x:0:0:root:/root:/bin/bash\n")
        result = install.inside()
        assert result.returncode == 1
        assert result.stderr.splitlines()[-1] == f"b2ct: {message}"


class TestSystemImage:
    """The second %post, when a system image was unpacked instead of packages installed."""

    @pytest.fixture
    def image_install(self, start_install):
        """Return an installation whose system image has been unpacked completely."""
        install = start_install(kickstart_with_image("almalinux-9", Kind.CONTROL), pre=False)
        install.new.write(".b2ct-image", "complete\n")
        install.new.write(
            "usr/bin/iscsi-iname", "#!/bin/sh\necho iqn.1994-05.com.redhat:1f2e\n", 0o755
        )
        install.new.write("usr/bin/nvme", f"#!/bin/sh\necho {NQN}\n", 0o755)
        return install

    def test_server_gets_new_iscsi_and_nvme_ids_and_is_relabelled(self, image_install):
        """Servers installed from one image must not share IDs; SELinux labels are restored."""
        result = image_install.inside()
        assert result.returncode == 0, result.stderr
        initiator = "InitiatorName=iqn.1994-05.com.redhat:1f2e\n"
        assert image_install.new.read("etc/iscsi/initiatorname.iscsi") == initiator
        assert image_install.new.mode("etc/iscsi/initiatorname.iscsi") == 0o600
        assert image_install.new.read("etc/nvme/hostnqn") == f"{NQN}\n"
        assert image_install.new.read("etc/nvme/hostid") == f"{NQN.rpartition(':')[2]}\n"
        assert not image_install.new.path(".b2ct-image").exists()
        assert "restorecon -R -F /\n" in image_install.new.read("calls")
        assert not image_install.new.path(".autorelabel").exists()

    def test_failed_restorecon_schedules_relabel_at_boot(self, image_install):
        image_install.new.write("usr/bin/restorecon", "#!/bin/sh\nexit 1\n", 0o755)
        assert image_install.inside().returncode == 0
        assert image_install.new.path(".autorelabel").exists()

    def test_partly_unpacked_image_aborts_installation(self, image_install):
        """Anaconda ignores tar errors, and a full disk can leave the last file (a marker) empty."""
        image_install.new.write(".b2ct-image", "")
        for _ in ("empty", "missing"):
            result = image_install.inside()
            assert result.returncode == 1
            assert "the system image was not unpacked completely" in result.stderr
            image_install.new.path(".b2ct-image").unlink(missing_ok=True)

    def test_missing_nvme_command_aborts_installation(self, image_install):
        image_install.new.path("usr/bin/nvme").unlink()
        result = image_install.inside()
        assert result.returncode == 1
        assert "identifiers for iSCSI and NVMe could not be created" in result.stderr


class TestScrub:
    """The first-boot scrub removes all kickstart copies and records this in installed.json."""

    def install_with_copies(self, begin, release: str) -> tuple[Installation, list[str]]:
        """Install a system, and plant every kickstart or hash copy an installer may leave.

        ``begin`` is the ``start_install`` fixture. Return the installation and the sorted paths of
        the copies.
        """
        install = begin(rendered_kickstart(release, Kind.CONTROL))
        assert install.run_post_nochroot(0) == 0, install.server.log()
        result = install.inside()
        assert result.returncode == 0, result.stderr
        text = install.kickstart.text
        copies = {
            "/root/anaconda-ks.cfg": text,
            "/root/original-ks.cfg": text,
            "/tmp/ks-script-x": script(install.kickstart, "%post", 1),
            "/var/log/anaconda/ks-script-0abc.log": "b2ct: the system is set up\n",
            "/var/log/anaconda/program log": f"INFO: usermod -p {HASHES.hashed('ada')} ada\n",
            "/var/log/anaconda.log": f"INFO: rootpw --iscrypted {HASHES.hashed('root')}\n",
            "/var/log/anaconda/journal.log": f"anaconda: {text}",
        }
        for name, content in copies.items():
            install.new.write(name, content, 0o600)
        install.new.write("root/notes", "of the admin\n")
        install.new.write("var/log/messages", "of the system\n")
        return install, sorted(copies)

    def reported_copies(self, new_system: ScratchRoot) -> list[str]:
        """Run check-scrub, expect it to fail, and return the files that it reports."""
        checked = new_system.run(CHECK_SCRUB)
        assert (checked.returncode, checked.stderr) == (1, "")
        title, *files = checked.stdout.splitlines()
        assert title == "A copy of the kickstart or of a password hash is left in:"
        return sorted(files)

    @EVERY_RELEASE
    def test_scrub_removes_every_copy_left_by_installer(self, start_install, release):
        install, copies = self.install_with_copies(start_install, release)
        assert self.reported_copies(install.new) == copies
        before = install.install_record()
        result = install.new.run(SCRUB)
        assert (result.returncode, result.stderr) == (0, "")
        for name in copies:
            assert not install.new.path(name).exists(), name
        assert install.install_record() == {**before, "scrubbed": True}
        assert install.new.mode("etc/b2ct/installed.json") == 0o644
        assert not list(install.new.path("etc").rglob("b2ct-scrub*"))
        assert install.new.read("root/notes") and install.new.read("var/log/messages")
        assert install.new.path("var/log/b2ct/install.log").exists()
        checked = install.new.run(CHECK_SCRUB)
        assert (checked.returncode, checked.stdout) == (0, "No copy of the kickstart is left.\n")

    @pytest.mark.parametrize("release", ["centos-6", "almalinux-9"])
    def test_copies_made_by_admin_are_reported_but_kept(self, start_install, release):
        """The scrub fails until the admin has deleted the last copy of a kickstart or hash."""
        install, _ = self.install_with_copies(start_install, release)
        hash_copies = ["/root/backup/shadow", "/root/install.log", "/tmp/shadow", "/var/log/mine"]
        for path in hash_copies:
            install.new.write(path, f"ada:{HASHES.hashed('ada')}:19000:0:99999:7:::\n")
        paths = ["/boot/ks.cfg", "/home/ada/ks.cfg", "/root/my.ks", "/var/lib/a/ks.cfg",
                 "/var/tmp/copy.ks"]  # fmt: skip
        for path in paths:
            install.new.write(path, install.kickstart.text)
        paths = sorted([*paths, *hash_copies])
        while paths:
            result = install.new.run(SCRUB)
            assert result.returncode == 1 and result.stdout.splitlines()[1:] == paths
            assert self.reported_copies(install.new) == paths
            assert install.install_record()["scrubbed"] is False
            # The scrub unit stays installed, so the next boot tries again.
            assert list(install.new.path("etc").rglob("b2ct-scrub*"))
            install.new.path(paths.pop()).unlink()
        assert install.new.run(SCRUB).returncode == 0
        assert install.install_record()["scrubbed"] is True

    def test_check_finds_password_hash_of_locked_account(self, start_install):
        install, _ = self.install_with_copies(start_install, "almalinux-9")
        assert install.new.run(SCRUB).returncode == 0
        install.new.write("etc/shadow", f"root:!!{HASHES.hashed('root')}:19000::::::\n", 0o600)
        install.new.write("home/ada/note", f"was {HASHES.hashed('root')}\n")
        assert self.reported_copies(install.new) == ["/home/ada/note"]

    def test_check_reports_only_kickstarts_if_shadow_has_no_hashes(self, start_install):
        """check-scrub takes the hashes that it searches for from /etc/shadow."""
        install, copies = self.install_with_copies(start_install, "almalinux-9")
        install.new.write("etc/shadow", "root:!!:19000::::::\nada:*:19000::::::\n", 0o600)
        logs_with_hash_only = {"/var/log/anaconda/program log", "/var/log/anaconda.log"}
        assert self.reported_copies(install.new) == sorted(set(copies) - logs_with_hash_only)

    def test_check_skips_large_files_such_as_vm_images(self, start_install):
        install, _ = self.install_with_copies(start_install, "almalinux-9")
        assert install.new.run(SCRUB).returncode == 0
        install.new.write("var/lib/one/image", install.kickstart.text)
        assert self.reported_copies(install.new) == ["/var/lib/one/image"]
        with install.new.path("var/lib/one/image").open("r+") as image:
            image.truncate(1 << 30)
        assert install.new.run(CHECK_SCRUB).returncode == 0

    @EVERY_RELEASE
    def test_last_post_removes_installers_own_kickstart(self, start_install, release):
        """The empty file NOSAVE_INPUT_KS tells Anaconda not to save another copy afterwards."""
        install = start_install(rendered_kickstart(release, Kind.CONTROL), pre=False)
        for name in ("run/install/ks.cfg", "tmp/ks.cfg"):
            install.server.write(name, install.kickstart.text)
        for name in ("root/anaconda-ks.cfg", "root/original-ks.cfg"):
            install.new.write(name, install.kickstart.text)
        assert install.run_post_nochroot(2) == 0, install.server.log()
        for name in ("run/install/ks.cfg", "tmp/ks.cfg"):
            assert not (install.server.root / name).exists()
        assert not list(install.new.path("root").iterdir())
        assert (install.server.root / "tmp/NOSAVE_INPUT_KS").read_bytes() == b""

    def test_last_post_fails_if_kickstart_cannot_be_removed(self, start_install):
        install = start_install(rendered_kickstart("almalinux-9", Kind.CONTROL), pre=False)
        install.server.write("tmp/ks.cfg/inside", "a folder that rm -f leaves")
        assert install.run_post_nochroot(2) == 1
        assert "b2ct: the kickstart could not be removed" in install.server.log()

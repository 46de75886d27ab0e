"""After %pre: a failure is shown and recorded, and an interrupted installation can be repeated."""

from __future__ import annotations

import json
import shutil
import subprocess
from datetime import datetime

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.render.environment import raw
from iso_builder.oemdrv import build_oemdrv
from tests.support.doubles.fake_server import script
from tests.support.doubles.web_server import serve
from tests.support.installers.arrays import physical_volume
from tests.support.installers.cases import RootAndAdminHashes
from tests.support.installers.known_servers import assert_script_stops
from tests.support.installers.outcome import (
    ANACONDA_EXCEPTION_LOG,
    KICKSTART,
    MIRROR,
    NO_SOURCE_LOG,
    assert_failure_shown,
    consoles,
)
from tests.support.installers.scratch import ScratchRoot, copy_programs

__all__ = ["consoles"]  # for pytest

pytestmark = pytest.mark.integration

STORAGE_TASK_LOG = "10:00:01,000 INF installation: Task started: Create storage layout (2/39)\n"
DOWNLOAD_FAILURE_LOG = STORAGE_TASK_LOG + ANACONDA_EXCEPTION_LOG.format(
    "NonInteractiveError: Failed to download kernel.rpm"
)


@pytest.fixture
def mirror():
    """Yield a local web server with the BaseOS and AppStream repositories."""
    with serve() as server:
        for name in ("BaseOS", "AppStream"):
            server.put(f"/{name}/x86_64/os/repodata/repomd.xml", b"<repomd/>")
        yield server


@pytest.fixture
def server_after_pre(fake_server, consoles, mirror):
    """Return a fake server on which %pre has run, with a package mirror on loopback."""
    pre = script(KICKSTART, "%pre")
    assert f"REPOSITORIES='{MIRROR}/" in pre
    fake_server.start(pre.replace(MIRROR, mirror.url))
    assert fake_server.finish() == 0, fake_server.log()
    fake_server.program("lvm", "")
    # lorax's runtime-install.tmpl has curl for EL 8, 9 and 10.
    (fake_server.root / "bin/curl").symlink_to(shutil.which("curl"))
    return fake_server


def run_section(fake_server, section, index=0):
    """Run a script section of the kickstart on the fake server, and assert success."""
    fake_server.start(script(KICKSTART, section, index))
    assert fake_server.finish() == 0, fake_server.log()


def usb_key_files(fake_server):
    """Return the contents of the files on the fake server's USB key, by path."""
    usb_key = fake_server.root / "volumes/sdz1"
    files = (path for path in usb_key.rglob("*") if path.is_file())
    return {f"/{path.relative_to(usb_key)}": path.read_bytes() for path in files}


def usb_inspect_output(tmp_path, files, *options):
    """Return what `b2ct usb inspect` prints for a USB key with these files."""
    build_oemdrv(tmp_path / "key.img", {"/ks.cfg": b"#", **files}, kind="stick")
    result = CliRunner().invoke(main, ["usb", "inspect", str(tmp_path / "key.img"), *options])
    assert result.exit_code == 0, result.output
    return result.stdout


def test_onerror_names_the_unreachable_repository(server_after_pre, consoles, mirror):
    """The report omits the repository that works (BaseOS) and Anaconda's traceback."""
    del mirror.files["/AppStream/x86_64/os/repodata/repomd.xml"]
    server_after_pre.write("tmp/anaconda.log", NO_SOURCE_LOG)
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(server_after_pre, consoles,
                         f"{mirror.url}/AppStream/x86_64/os/ does not answer", "404",
                         "CmdlineError: The following mandatory spokes", "Installation source",
                         "No disk has been changed.")  # fmt: skip
    assert "BaseOS" not in server_after_pre.log()
    assert "threading" not in server_after_pre.log()


def test_an_exception_that_several_threads_log_is_shown_once(server_after_pre, consoles):
    """The file ``cause`` holds the errors that are shown, followed by a line of advice."""
    chained = ANACONDA_EXCEPTION_LOG.format(
        "DBusError: no mpathconf\n\n"
        "During handling of the above exception, another exception occurred:\n\n"
        "pyanaconda.errors.NonInteractiveError: the installation failed"
    )
    server_after_pre.write("tmp/anaconda.log", chained * 3)
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(server_after_pre, consoles)
    assert server_after_pre.written("cause").splitlines()[:-1] == [
        "DBusError: no mpathconf",
        "NonInteractiveError: the installation failed",
    ]


def test_logs_of_failed_download_are_saved_on_usb_key_without_secrets(
    server_after_pre, consoles, tmp_path
):
    """Long logs keep only their end, and ``b2ct usb inspect`` reports the failure.

    "saltsalt" and "F00D" are parts of the root and boot loader password hashes.
    """
    run_section(server_after_pre, "%pre-install")
    secrets = (
        RootAndAdminHashes().hashed("root"),
        RootAndAdminHashes().bootloader_hash(),
        "hunter2",
    )
    server_after_pre.write("tmp/anaconda.log", DOWNLOAD_FAILURE_LOG)
    server_after_pre.write("tmp/anaconda-tb-x1", KICKSTART.text)
    server_after_pre.write(
        "tmp/program.log",
        "old\n" * 100_000
        + "{} {}\nhttps://ada:{s}@host/\nproxy_password = {s}\nlast\n".format(
            *secrets[:2], s=secrets[2]
        ),
    )
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(server_after_pre, consoles, "Failed to download kernel.rpm",
                         "needs no new consent",
                         "The logs are on the USB key, in b2ct/logs/control1")  # fmt: skip
    files = usb_key_files(server_after_pre)
    assert files["/b2ct/logs/control1/anaconda.log"] == DOWNLOAD_FAILURE_LOG.encode()
    assert files["/b2ct/logs/control1/program.log"].endswith(b"\nlast\n")
    everything = b"".join(files.values()).decode()
    assert len(everything) < 200_000
    assert not [secret for secret in (*secrets, "saltsalt", "F00D") if secret in everything]
    output = usb_inspect_output(tmp_path, files)
    assert "control1: the installation failed at 20" in output
    assert "    NonInteractiveError: Failed to download kernel.rpm\n" in output
    assert "logs on the USB key: /b2ct/logs/control1\n" in output


def test_partitioning_error_is_shown_even_if_logs_cannot_be_saved(server_after_pre, consoles):
    """``mount`` fails, so the logs cannot be written to the USB key."""
    server_after_pre.program("mount", "exit 32")
    server_after_pre.write(
        "tmp/anaconda.log", f"{STORAGE_TASK_LOG}10:00:03,000 ERR storage: no room\n"
    )
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(server_after_pre, consoles, "storage: no room",
                         "The disk may be partitioned already",
                         "could not be saved")  # fmt: skip


def test_failed_post_script_is_shown_and_recorded_on_usb_key(server_after_pre, consoles):
    """Anaconda does not run %onerror when %post fails."""
    run_section(server_after_pre, "%pre-install")
    server_after_pre.program("lvm", '[ "$1" != lvcreate ] || { echo no free space >&2; exit 5; }')
    server_after_pre.start(script(KICKSTART, "%post"))
    assert_failure_shown(
        server_after_pre, consoles, "%post: volume database could not be created", "no new consent"
    )
    assert usb_key_files(server_after_pre)["/b2ct/results/control1.txt"].startswith(b"failed\n")
    assert b"\nno free space\n" in usb_key_files(server_after_pre)["/b2ct/results/control1.txt"]


def test_output_of_site_script_is_shown_but_not_saved(server_after_pre, consoles):
    """The output of ``install.script`` may contain secrets, so the USB key must not get it."""
    server_after_pre.write("tmp/b2ct/script-errors", "TOKEN=hunter2 was refused\n")
    server_after_pre.write("tmp/anaconda.log", STORAGE_TASK_LOG)
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(
        server_after_pre, consoles, "TOKEN=hunter2 was refused", "The logs are on the USB key"
    )
    assert b"hunter2" not in b"".join(usb_key_files(server_after_pre).values())


def test_the_reason_of_an_incomplete_spoke_is_shown(server_after_pre, consoles):
    """A spoke is a section of Anaconda's settings. Later empty reports must not hide its error."""
    report = "10:00:01,000 DBG storage: ValidationReport(error_messages={}, warning_messages=[])\n"
    reports = report.format(["Unable to allocate"]) + report.format([]) * 2
    server_after_pre.write("tmp/anaconda.log", reports + NO_SOURCE_LOG)
    server_after_pre.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(server_after_pre, consoles, "Unable to allocate")


def test_first_boot_unit_removes_unfinished_tag_from_new_volume_groups(server_after_pre):
    """b2ct_kept is left out: a group with a kept volume never gets the unfinished tag.

    Each line of ``created`` is a new volume group, followed by its ``keep: true`` volumes.
    """
    server_after_pre.write("tmp/b2ct/created", "b2ct\nb2ct_data\nb2ct_kept images\n")
    run_section(server_after_pre, "%pre-install")
    unit = server_after_pre.root / "mnt/sysimage/etc/systemd/system/b2ct-finish.service"
    assert "=/usr/sbin/lvm vgchange --deltag b2ct-unfinished b2ct b2ct_data\n" in unit.read_text()


def test_chrooted_post_script_reports_failure_through_installer(tmp_path):
    """On failure, the script chroots back into the installer (/proc/1/root) to show the error."""
    target_root = ScratchRoot(tmp_path / "new")
    target_root.fill(copy_programs(tmp_path / "programs"))
    target_root.write("proc/1/root/tmp/b2ct/script", "")
    target_root.write("usr/bin/chroot", '#!/bin/sh\necho "$*" >/reported\n', 0o755)
    target_root.write("tmp/post", script(KICKSTART, "%post", 1))
    assert target_root.run("/bin/sh", "/tmp/post").returncode == 0
    assert not target_root.path("reported").exists()
    shutil.rmtree(target_root.path("etc/sudoers.d"))
    target_root.write("etc/sudoers.d", "a file where a folder should be")
    assert target_root.run("/bin/sh", "/tmp/post").returncode == 1
    assert target_root.read("reported") == (
        "/proc/1/root sh /tmp/b2ct/script fail"
        " %post: /etc/sudoers.d/b2ct-ada could not be written\n"
    )


def test_unfinished_tag_lasts_from_pre_install_to_last_post_script(server_after_pre, tmp_path):
    """The LVM tag b2ct-unfinished lets the next attempt erase an interrupted installation.

    The last %post removes both the tag and the unit that would otherwise remove it at first boot.
    The record on the USB key then changes to ``installed``.
    """
    units = server_after_pre.root / "mnt/sysimage/etc/systemd/system"
    run_section(server_after_pre, "%pre-install")
    assert (
        "vgchange --addtag b2ct-site-example --addtag b2ct-unfinished b2ct\n"
        in server_after_pre.calls()
    )
    unit = units / "b2ct-finish.service"
    assert "\nExecStart=/usr/sbin/lvm vgchange --deltag b2ct-unfinished b2ct\n" in unit.read_text()
    assert (unit.stat().st_mode & 0o777, units.stat().st_mode & 0o777) == (0o644, 0o755)
    assert "and did not end; boot this USB key again" in usb_inspect_output(
        tmp_path, usb_key_files(server_after_pre)
    )
    run_section(server_after_pre, "%post", -1)
    assert "lvm vgchange --deltag b2ct-unfinished b2ct\n" in server_after_pre.calls()
    assert not list(units.rglob("b2ct-*"))
    (result,) = json.loads(usb_inspect_output(tmp_path, usb_key_files(server_after_pre), "--json"))[
        "results"
    ]
    assert (result["node"], result["state"]) == ("control1", "installed")
    assert datetime.fromisoformat(result["time"]).tzinfo


def test_first_boot_unit_survives_systemd_presets(server_after_pre):
    """The systemd package applies the presets after %pre-install has run."""
    target_root = server_after_pre.root / "mnt/sysimage"
    run_section(server_after_pre, "%pre-install")
    written = sorted(target_root.rglob("b2ct-*"))
    server_after_pre.write(
        "mnt/sysimage/usr/lib/systemd/system-preset/99-default.preset", "disable *\n"
    )
    subprocess.run(["systemctl", f"--root={target_root}", "preset-all"], check=True)
    assert sorted(target_root.rglob("b2ct-*")) == written
    drop_in = "etc/systemd/system/sysinit.target.d/b2ct-finish.conf"
    assert (target_root / drop_in).read_text() == "[Unit]\nWants=b2ct-finish.service\n"
    unit = (target_root / "etc/systemd/system/b2ct-finish.service").read_text()
    assert unit.endswith(f"\nExecStartPost=/usr/bin/rm /{drop_in}\n")


def test_usb_inspect_flags_damaged_results_and_masks_escape_codes(tmp_path):
    output = usb_inspect_output(
        tmp_path,
        {
            "/b2ct/results/a.txt": b"\0\xff",
            "/b2ct/results/b.new": b"fail",
            "/b2ct/results/c.txt": b"failed\ntoday\n\x1b[2Jcause\n",
        },
    )
    assert output.endswith(
        "  a: the record of its installation is damaged\n"
        "  c: the installation failed at today\n    ?[2Jcause\n"
    )


class TestRetry:
    """Boot the same USB key after an interrupted installation; site.yml has ``erase: blank``."""

    def run_pre(self, fake_server, content):
        """Partition the disk, with ``content`` in its LVM partition, and start %pre."""
        fake_server.partition("sda", 1, 1024)
        fake_server.partition("sda", 2, 400000, content=content)
        fake_server.write("run/install/ks.cfg", KICKSTART.text)
        fake_server.start(script(KICKSTART, "%pre"))

    def test_interrupted_installation_restarts_without_asking(self, fake_server, consoles):
        """This holds even if the first %post has already tagged the disk with this kickstart."""
        kickstart_tag = f"b2ct-kickstart-{KICKSTART.sha256[:16]}"
        self.run_pre(fake_server, physical_volume("b2ct", "b2ct-unfinished", kickstart_tag))
        assert fake_server.finish() == 0, fake_server.log()
        assert "was interrupted, and begins again" in fake_server.log()
        assert "--drives=sda" in fake_server.written("storage.ks")

    def test_unfinished_disk_of_other_site_is_refused(self, fake_server, consoles):
        self.run_pre(fake_server, physical_volume("b2ct", "b2ct-unfinished", site="another"))
        assert_script_stops(fake_server, consoles[0], "is not blank")

    def test_unfinished_disk_with_kept_volumes_is_refused(self, fake_server, consoles):
        self.run_pre(fake_server, physical_volume("b2ct", "b2ct-unfinished", "b2ct-keep-images"))
        assert_script_stops(fake_server, consoles[0], "has data to keep on: images")

    def test_unfinished_disk_with_other_volume_group_is_refused(self, fake_server, consoles):
        fake_server.partition("sda", 3, 4000, content=physical_volume("thesis"))
        self.run_pre(fake_server, physical_volume("b2ct", "b2ct-unfinished"))
        assert_script_stops(fake_server, consoles[0], "is not blank")

    def test_unfinished_volume_group_with_missing_disk_is_refused(self, fake_server, consoles):
        """The LVM metadata is edited to list a second physical volume, which no disk has."""
        head, member, tail = physical_volume("b2ct", "b2ct-unfinished").rpartition(b"pv0 {")
        self.run_pre(fake_server, head + b'pv1 {\nid = "x"\n}\n' + member + tail)
        assert_script_stops(fake_server, consoles[0], "lies on 2 disks")

    @pytest.mark.parametrize(("partition_number", "mib"), [(3, 40000), (3, 500), (10, 1)])
    def test_unfinished_disk_with_added_partition_is_refused(
        self, fake_server, consoles, partition_number, mib
    ):
        """A partition that was added after the interruption counts as data, however small."""
        fake_server.partition("sda", partition_number, mib, content=b"added later")
        self.run_pre(fake_server, physical_volume("b2ct", "b2ct-unfinished"))
        assert consoles[0].expect.expect_exact(["is not blank", "installing on"]) == 0


def test_wait_on_error_script_reports_failure_and_keeps_waiting(tmp_path):
    """Workers and static kickstarts use this script, because they have no %pre.

    The fake ``sleep`` prints its argument, which must be more than a year.
    """
    (tmp_path / "dev").mkdir()
    (tmp_path / "sleep").write_text('#!/bin/sh\necho "$1"\n')
    (tmp_path / "sleep").chmod(0o755)
    seconds = subprocess.check_output(
        ["/bin/sh", "-c", raw("partials/post/wait-on-error.sh")],
        env={"PATH": str(tmp_path), "B2CT_ROOT": str(tmp_path)},
    )
    assert int(seconds) > 365 * 86400
    assert "the installation has failed" in (tmp_path / "dev/console").read_text()

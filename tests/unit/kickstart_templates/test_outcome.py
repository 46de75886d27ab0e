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

TASK = "10:00:01,000 INF installation: Task started: Create storage layout (2/39)\n"
NO_DOWNLOAD = TASK + ANACONDA_EXCEPTION_LOG.format(
    "NonInteractiveError: Failed to download kernel.rpm"
)


@pytest.fixture
def mirror():
    with serve() as server:
        for name in ("BaseOS", "AppStream"):
            server.put(f"/{name}/x86_64/os/repodata/repomd.xml", b"<repomd/>")
        yield server


@pytest.fixture
def prepared(fake_server, consoles, mirror):
    """A server on which %pre has run, with a mirror on the loopback."""
    pre = script(KICKSTART, "%pre")
    assert f"REPOSITORIES='{MIRROR}/" in pre
    fake_server.start(pre.replace(MIRROR, mirror.url))
    assert fake_server.finish() == 0, fake_server.log()
    fake_server.program("lvm", "")
    # lorax's runtime-install.tmpl has curl for EL 8, 9 and 10.
    (fake_server.root / "bin/curl").symlink_to(shutil.which("curl"))
    return fake_server


def run(machine, section, index=0):
    machine.start(script(KICKSTART, section, index))
    assert machine.finish() == 0, machine.log()


def on_key(machine):
    key = machine.root / "volumes/sdz1"
    files = (path for path in key.rglob("*") if path.is_file())
    return {f"/{path.relative_to(key)}": path.read_bytes() for path in files}


def inspected(tmp_path, files, *options):
    """Return what `b2ct usb inspect` prints for a USB key with these files."""
    build_oemdrv(tmp_path / "key.img", {"/ks.cfg": b"#", **files}, kind="stick")
    result = CliRunner().invoke(main, ["usb", "inspect", str(tmp_path / "key.img"), *options])
    assert result.exit_code == 0, result.output
    return result.stdout


def test_a_repository_that_does_not_answer_is_named(prepared, consoles, mirror):
    del mirror.files["/AppStream/x86_64/os/repodata/repomd.xml"]
    prepared.write("tmp/anaconda.log", NO_SOURCE_LOG)
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(prepared, consoles, (
f"{mirror.url}/AppStream/x86_64/os/ does not answer"
), "404",
           "CmdlineError: The following mandatory spokes", "Installation source",
           "No disk has been changed.")  # fmt: skip
    assert "BaseOS" not in prepared.log()
    assert "threading" not in prepared.log()


def test_an_exception_that_several_threads_log_is_shown_once(prepared, consoles):
    chained = ANACONDA_EXCEPTION_LOG.format(
        "DBusError: no mpathconf\n\n"
        "During handling of the above exception, another exception occurred:\n\n"
        "pyanaconda.errors.NonInteractiveError: the installation failed"
    )
    prepared.write("tmp/anaconda.log", chained * 3)
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(prepared, consoles)
    assert prepared.written("cause").splitlines()[:-1] == [
        "DBusError: no mpathconf",
        "NonInteractiveError: the installation failed",
    ]


def test_a_broken_download_is_saved_without_secrets(prepared, consoles, tmp_path):
    run(prepared, "%pre-install")
    secrets = (
        RootAndAdminHashes().hashed("root"),
        RootAndAdminHashes().bootloader_hash(),
        "hunter2",
    )
    prepared.write("tmp/anaconda.log", NO_DOWNLOAD)
    prepared.write("tmp/anaconda-tb-x1", KICKSTART.text)
    prepared.write(
        "tmp/program.log",
        "old\n" * 100_000
        + "{} {}\nhttps://ada:{s}@host/\nproxy_password = {s}\nlast\n".format(
            *secrets[:2], s=secrets[2]
        ),
    )
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(prepared, consoles, (
"Failed to download kernel.rpm"
), "needs no new consent",
           "The logs are on the USB key, in b2ct/logs/control1")  # fmt: skip
    files = on_key(prepared)
    assert files["/b2ct/logs/control1/anaconda.log"] == NO_DOWNLOAD.encode()
    assert files["/b2ct/logs/control1/program.log"].endswith(b"\nlast\n")
    everything = b"".join(files.values()).decode()
    assert len(everything) < 200_000
    assert not [secret for secret in (*secrets, "saltsalt", "F00D") if secret in everything]
    shown = inspected(tmp_path, files)
    assert "control1: the installation failed at 20" in shown
    assert "    NonInteractiveError: Failed to download kernel.rpm\n" in shown
    assert "logs on the USB key: /b2ct/logs/control1\n" in shown


def test_an_error_while_partitioning_on_a_read_only_medium(prepared, consoles):
    prepared.program("mount", "exit 32")
    prepared.write("tmp/anaconda.log", f"{TASK}10:00:03,000 ERR storage: no room\n")
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(prepared, consoles, "storage: no room", (
"The disk may be partitioned already"
),
           "could not be saved")  # fmt: skip


def test_a_failed_post_is_reported_too(prepared, consoles):
    """Anaconda runs no %onerror for it."""
    run(prepared, "%pre-install")
    prepared.program("lvm", '[ "$1" != lvcreate ] || { echo no free space >&2; exit 5; }')
    prepared.start(script(KICKSTART, "%post"))
    assert_failure_shown(
        prepared, consoles, "%post: volume database could not be created", "no new consent"
    )
    assert on_key(prepared)["/b2ct/results/control1.txt"].startswith(b"failed\n")
    assert b"\nno free space\n" in on_key(prepared)["/b2ct/results/control1.txt"]


def test_the_output_of_the_sites_script_is_shown_but_not_saved(prepared, consoles):
    prepared.write("tmp/b2ct/script-errors", "TOKEN=hunter2 was refused\n")
    prepared.write("tmp/anaconda.log", TASK)
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(
        prepared, consoles, "TOKEN=hunter2 was refused", "The logs are on the USB key"
    )
    assert b"hunter2" not in b"".join(on_key(prepared).values())


def test_the_reason_of_an_incomplete_spoke_is_shown(prepared, consoles):
    report = "10:00:01,000 DBG storage: ValidationReport(error_messages={}, warning_messages=[])\n"
    reports = report.format(["Unable to allocate"]) + report.format([]) * 2
    prepared.write("tmp/anaconda.log", reports + NO_SOURCE_LOG)
    prepared.start(script(KICKSTART, "%onerror"))
    assert_failure_shown(prepared, consoles, "Unable to allocate")


def test_the_first_start_must_unmark_every_group(prepared):
    prepared.write("tmp/b2ct/created", "b2ct\nb2ct_data\nb2ct_kept images\n")
    run(prepared, "%pre-install")
    unit = prepared.root / "mnt/sysimage/etc/systemd/system/b2ct-finish.service"
    assert "=/usr/sbin/lvm vgchange --deltag b2ct-unfinished b2ct b2ct_data\n" in unit.read_text()


def test_a_post_in_the_new_system_reports_through_the_installer(tmp_path):
    new = ScratchRoot(tmp_path / "new")
    new.fill(copy_programs(tmp_path / "programs"))
    new.write("proc/1/root/tmp/b2ct/script", "")
    new.write("usr/bin/chroot", '#!/bin/sh\necho "$*" >/reported\n', 0o755)
    new.write("tmp/post", script(KICKSTART, "%post", 1))
    assert new.run("/bin/sh", "/tmp/post").returncode == 0
    assert not new.path("reported").exists()
    shutil.rmtree(new.path("etc/sudoers.d"))
    new.write("etc/sudoers.d", "a file where a folder should be")
    assert new.run("/bin/sh", "/tmp/post").returncode == 1
    assert new.read("reported") == (
        "/proc/1/root sh /tmp/b2ct/script fail"
        " %post: /etc/sudoers.d/b2ct-ada could not be written\n"
    )


def test_the_mark_lasts_from_the_partitioning_to_the_last_step(prepared, tmp_path):
    units = prepared.root / "mnt/sysimage/etc/systemd/system"
    run(prepared, "%pre-install")
    assert "vgchange --addtag b2ct-site-example --addtag b2ct-unfinished b2ct\n" in prepared.calls()
    unit = units / "b2ct-finish.service"
    assert "\nExecStart=/usr/sbin/lvm vgchange --deltag b2ct-unfinished b2ct\n" in unit.read_text()
    assert (unit.stat().st_mode & 0o777, units.stat().st_mode & 0o777) == (0o644, 0o755)
    assert "and did not end; boot this USB key again" in inspected(tmp_path, on_key(prepared))
    run(prepared, "%post", -1)
    assert "lvm vgchange --deltag b2ct-unfinished b2ct\n" in prepared.calls()
    assert not list(units.rglob("b2ct-*"))
    (result,) = json.loads(inspected(tmp_path, on_key(prepared), "--json"))["results"]
    assert (result["node"], result["state"]) == ("control1", "installed")
    assert datetime.fromisoformat(result["time"]).tzinfo


def test_the_first_start_is_prepared_whatever_the_presets_say(prepared):
    """systemd's package applies them, after %pre-install."""
    new = prepared.root / "mnt/sysimage"
    run(prepared, "%pre-install")
    written = sorted(new.rglob("b2ct-*"))
    prepared.write("mnt/sysimage/usr/lib/systemd/system-preset/99-default.preset", "disable *\n")
    subprocess.run(["systemctl", f"--root={new}", "preset-all"], check=True)
    assert sorted(new.rglob("b2ct-*")) == written
    drop_in = "etc/systemd/system/sysinit.target.d/b2ct-finish.conf"
    assert (new / drop_in).read_text() == "[Unit]\nWants=b2ct-finish.service\n"
    unit = (new / "etc/systemd/system/b2ct-finish.service").read_text()
    assert unit.endswith(f"\nExecStartPost=/usr/bin/rm /{drop_in}\n")


def test_damaged_results_are_shown_as_such(tmp_path):
    shown = inspected(
        tmp_path,
        {
            "/b2ct/results/a.txt": b"\0\xff",
            "/b2ct/results/b.new": b"fail",
            "/b2ct/results/c.txt": b"failed\ntoday\n\x1b[2Jcause\n",
        },
    )
    assert shown.endswith(
        "  a: the record of its installation is damaged\n"
        "  c: the installation failed at today\n    ?[2Jcause\n"
    )


class TestRetry:
    """The same USB key on the disk of an interrupted installation; site.yml has erase: blank."""

    def start(self, machine, content):
        machine.partition("sda", 1, 1024)
        machine.partition("sda", 2, 400000, content=content)
        machine.write("run/install/ks.cfg", KICKSTART.text)
        machine.start(script(KICKSTART, "%pre"))

    def test_it_installs_without_a_question(self, fake_server, consoles):
        """Even if the first %post has noted this kickstart on the disk."""
        same = f"b2ct-kickstart-{KICKSTART.sha256[:16]}"
        self.start(fake_server, physical_volume("b2ct", "b2ct-unfinished", same))
        assert fake_server.finish() == 0, fake_server.log()
        assert "was interrupted, and begins again" in fake_server.log()
        assert "--drives=sda" in fake_server.written("storage.ks")

    def test_not_that_of_another_site(self, fake_server, consoles):
        self.start(fake_server, physical_volume("b2ct", "b2ct-unfinished", site="another"))
        assert_script_stops(fake_server, consoles[0], "is not blank")

    def test_not_with_kept_volumes(self, fake_server, consoles):
        self.start(fake_server, physical_volume("b2ct", "b2ct-unfinished", "b2ct-keep-images"))
        assert_script_stops(fake_server, consoles[0], "has data to keep on: images")

    def test_not_beside_a_small_volume_group(self, fake_server, consoles):
        fake_server.partition("sda", 3, 4000, content=physical_volume("thesis"))
        self.start(fake_server, physical_volume("b2ct", "b2ct-unfinished"))
        assert_script_stops(fake_server, consoles[0], "is not blank")

    def test_not_with_a_disk_that_the_installer_cannot_see(self, fake_server, consoles):
        head, member, tail = physical_volume("b2ct", "b2ct-unfinished").rpartition(b"pv0 {")
        self.start(fake_server, head + b'pv1 {\nid = "x"\n}\n' + member + tail)
        assert_script_stops(fake_server, consoles[0], "lies on 2 disks")

    @pytest.mark.parametrize(("number", "mib"), [(3, 40000), (3, 500), (10, 1)])
    def test_not_beside_other_data(self, fake_server, consoles, number, mib):
        fake_server.partition("sda", number, mib, content=b"added later")
        self.start(fake_server, physical_volume("b2ct", "b2ct-unfinished"))
        assert consoles[0].expect.expect_exact(["is not blank", "installing on"]) == 0


def test_without_pre_the_installer_waits_after_an_error(tmp_path):
    """The script of workers and of static kickstarts."""
    (tmp_path / "dev").mkdir()
    (tmp_path / "sleep").write_text('#!/bin/sh\necho "$1"\n')
    (tmp_path / "sleep").chmod(0o755)
    seconds = subprocess.check_output(
        ["/bin/sh", "-c", raw("partials/post/wait-on-error.sh")],
        env={"PATH": str(tmp_path), "B2CT_ROOT": str(tmp_path)},
    )
    assert int(seconds) > 365 * 86400
    assert "the installation has failed" in (tmp_path / "dev/console").read_text()

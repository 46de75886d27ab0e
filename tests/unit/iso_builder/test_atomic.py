"""Where outputs go: files are replaced as a whole, everything else keeps its place."""

from __future__ import annotations

import errno
import os
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from iso_builder.atomic import atomic_output
from iso_builder.errors import MediaError
from iso_builder.oemdrv import build_oemdrv

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
#: Numbers of a driver that is not there (see Documentation/admin-guide/devices.txt, "local use").
DISK = os.makedev(240, 7)
NULL = os.makedev(1, 3)


def write(target: Path, text: str = "new") -> None:
    with atomic_output(target) as part:
        part.write_text(text)


def refused(target: Path, work: Callable[[Path], object] = write) -> MediaError:
    """Assert that ``work`` refuses the target, which stays as it is."""
    before = target.lstat()
    with pytest.raises(MediaError) as caught:
        work(target)
    assert (target.lstat().st_ino, target.lstat().st_mode) == (before.st_ino, before.st_mode)
    assert caught.value.hint
    return caught.value


def device(path: Path, kind: int, number: int) -> Path:
    """Make a device file of the test's own."""
    try:
        os.mknod(path, 0o666 | kind, number)
    except OSError as error:
        if error.errno != errno.EPERM:
            raise
        pytest.skip("only root makes device files; the tests with pipes show the same")
    return path


def reading(pipe: Path) -> tuple[threading.Thread, list[str]]:
    """Read a pipe to its end, beside the test."""
    found: list[str] = []
    thread = threading.Thread(target=lambda: found.append(pipe.read_text()), daemon=True)
    thread.start()
    return thread, found


def test_a_file_is_replaced_and_keeps_its_old_content_until_then(tmp_path: Path) -> None:
    target = tmp_path / "out"
    target.write_text("old")
    with atomic_output(target) as part:
        part.write_text("new")
        assert target.read_text() == "old"
    assert target.read_text() == "new"
    assert list(tmp_path.iterdir()) == [target]


def test_a_pipe_is_written_to(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    thread, found = reading(pipe)
    result = CliRunner().invoke(main, ["schema", "-o", str(pipe)])
    assert result.exit_code == 0, result.output
    assert stat.S_ISFIFO(pipe.stat().st_mode)
    thread.join()
    assert found[0].startswith("{")
    assert list(tmp_path.iterdir()) == [pipe]


def test_a_device_that_swallows_everything_stays(tmp_path: Path) -> None:
    null = device(tmp_path / "null", stat.S_IFCHR, NULL)
    result = CliRunner().invoke(main, ["show", str(EXAMPLE), "-o", str(null)])
    assert result.exit_code == 0, result.output
    assert stat.S_ISCHR(null.stat().st_mode)
    assert null.stat().st_rdev == NULL
    assert list(tmp_path.iterdir()) == [null]


def test_a_disk_is_refused_with_the_command_that_writes_to_sticks(tmp_path: Path) -> None:
    disk = device(tmp_path / "sdb", stat.S_IFBLK, DISK)
    for work in (write, lambda out: build_oemdrv(out, {"/ks.cfg": b"#"}, kind="stick")):
        error = refused(disk, work)
        assert "it is a disk, not a file" in error.message
        assert "b2ct usb write" in error.hint


def test_a_folder_and_a_socket_are_refused(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    assert "it is a folder" in refused(tmp_path / "folder").message
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "socket"))
        assert "it is a socket" in refused(tmp_path / "socket").message


def test_a_medium_goes_to_a_file_only(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    error = refused(pipe, lambda out: build_oemdrv(out, {"/ks.cfg": b"#"}, kind="stick"))
    assert "an image is written to a file" in error.message


@pytest.mark.parametrize("exists", [True, False])
def test_links_stay_and_lead_to_the_new_content(tmp_path: Path, exists: bool) -> None:
    (tmp_path / "folder").mkdir()
    real = tmp_path / "folder/real"
    if exists:
        real.write_text("old")
    (tmp_path / "second").symlink_to("folder/real")
    (tmp_path / "first").symlink_to(tmp_path / "second")
    write(tmp_path / "first")
    assert (tmp_path / "first").is_symlink()
    assert (tmp_path / "second").is_symlink()
    assert real.read_text() == "new"
    assert list(real.parent.iterdir()) == [real]


def test_a_loop_of_links_is_refused(tmp_path: Path) -> None:
    (tmp_path / "loop").symlink_to("loop")
    assert "loop of symbolic links" in refused(tmp_path / "loop").hint


@pytest.mark.parametrize("name", ["stdout", "/dev/fd/1"])
def test_standard_output_goes_on_where_it_is(tmp_path: Path, name: str) -> None:
    """Also where it is a file: what the shell has written there before stays.

    The link is the test's own: a fault would replace that of the whole machine.
    """
    (tmp_path / "stdout").symlink_to("/proc/self/fd/1")
    program = "from b2ct.cli import main; main()"
    script = f'echo before; "{sys.executable}" -c "{program}" schema -o {name}; echo after'
    with (tmp_path / "log").open("w") as log:
        subprocess.run(
            ["sh", "-c", script], cwd=tmp_path, stdout=log, stderr=subprocess.PIPE, check=True
        )
    lines = (tmp_path / "log").read_text().splitlines()
    assert (lines[0], lines[1], lines[-1]) == ("before", "{", "after")
    assert (tmp_path / "stdout").is_symlink()


def test_a_reader_that_has_gone_is_told() -> None:
    read, pipe = os.pipe()
    os.close(read)
    try:
        with pytest.raises(MediaError, match="Broken pipe") as caught:
            write(Path(f"/dev/fd/{pipe}"))
    finally:
        os.close(pipe)
    assert "reads the pipe" in caught.value.hint

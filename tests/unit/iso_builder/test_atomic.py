"""Test output targets: files are replaced atomically; pipes, devices and links are kept."""

from __future__ import annotations

import errno
import os
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from iso_builder.atomic import ChangedError, atomic_output, write_if_unchanged
from iso_builder.errors import MediaError
from iso_builder.oemdrv import build_oemdrv

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
#: Device numbers that no driver uses (see Documentation/admin-guide/devices.txt, "local use").
UNUSED_BLOCK_DEVICE = os.makedev(240, 7)
NULL_DEVICE = os.makedev(1, 3)


def write_atomically(target: Path, text: str = "new") -> None:
    with atomic_output(target) as part:
        part.write_text(text)


def expect_refusal(target: Path, writer: Callable[[Path], object] = write_atomically) -> MediaError:
    """Assert that ``writer`` refuses the target and leaves it unchanged; return the error."""
    before = target.lstat()
    with pytest.raises(MediaError) as caught:
        writer(target)
    assert (target.lstat().st_ino, target.lstat().st_mode) == (before.st_ino, before.st_mode)
    assert caught.value.hint
    return caught.value


def make_device_file(path: Path, file_type: int, device_number: int) -> Path:
    """Create a private device file; skip the test if that needs root."""
    try:
        os.mknod(path, 0o666 | file_type, device_number)
    except OSError as error:
        if error.errno != errno.EPERM:
            raise
        pytest.skip("only root makes device files; the tests with pipes show the same")
    return path


def read_in_background(pipe: Path) -> tuple[threading.Thread, list[str]]:
    """Read the pipe in a thread; return the thread and the list that will receive the text."""
    received: list[str] = []
    thread = threading.Thread(target=lambda: received.append(pipe.read_text()), daemon=True)
    thread.start()
    return thread, received


def test_a_file_is_replaced_and_keeps_its_old_content_until_then(tmp_path: Path) -> None:
    target = tmp_path / "out"
    target.write_text("old")
    with atomic_output(target) as part:
        part.write_text("new")
        assert target.read_text() == "old"
    assert target.read_text() == "new"
    assert list(tmp_path.iterdir()) == [target]


def test_named_pipe_is_written_to_and_not_replaced(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    thread, received = read_in_background(pipe)
    result = CliRunner().invoke(main, ["schema", "-o", str(pipe)])
    assert result.exit_code == 0, result.output
    assert stat.S_ISFIFO(pipe.stat().st_mode)
    thread.join()
    assert received[0].startswith("{")
    assert list(tmp_path.iterdir()) == [pipe]


def test_null_device_is_written_to_and_not_replaced(tmp_path: Path) -> None:
    null = make_device_file(tmp_path / "null", stat.S_IFCHR, NULL_DEVICE)
    result = CliRunner().invoke(main, ["show", str(EXAMPLE), "-o", str(null)])
    assert result.exit_code == 0, result.output
    assert stat.S_ISCHR(null.stat().st_mode)
    assert null.stat().st_rdev == NULL_DEVICE
    assert list(tmp_path.iterdir()) == [null]


def test_block_device_is_refused_with_hint_to_usb_write(tmp_path: Path) -> None:
    disk = make_device_file(tmp_path / "sdb", stat.S_IFBLK, UNUSED_BLOCK_DEVICE)
    for writer in (
        write_atomically,
        lambda out: build_oemdrv(out, {"/ks.cfg": b"#"}, kind="stick"),
    ):
        error = expect_refusal(disk, writer)
        assert "it is a disk, not a file" in error.message
        assert "b2ct usb write" in error.hint


def test_a_folder_and_a_socket_are_refused(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    assert "it is a folder" in expect_refusal(tmp_path / "folder").message
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "socket"))
        assert "it is a socket" in expect_refusal(tmp_path / "socket").message


def test_writing_disk_image_to_pipe_is_refused(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    error = expect_refusal(pipe, lambda out: build_oemdrv(out, {"/ks.cfg": b"#"}, kind="stick"))
    assert "an image is written to a file" in error.message


@pytest.mark.parametrize("exists", [True, False])
def test_symlinks_are_kept_and_their_target_is_replaced(tmp_path: Path, exists: bool) -> None:
    (tmp_path / "folder").mkdir()
    real = tmp_path / "folder/real"
    if exists:
        real.write_text("old")
    (tmp_path / "second").symlink_to("folder/real")
    (tmp_path / "first").symlink_to(tmp_path / "second")
    write_atomically(tmp_path / "first")
    assert (tmp_path / "first").is_symlink()
    assert (tmp_path / "second").is_symlink()
    assert real.read_text() == "new"
    assert list(real.parent.iterdir()) == [real]


def test_a_loop_of_links_is_refused(tmp_path: Path) -> None:
    (tmp_path / "loop").symlink_to("loop")
    assert "loop of symbolic links" in expect_refusal(tmp_path / "loop").hint


@pytest.mark.parametrize("name", ["stdout", "/dev/fd/1"])
def test_output_to_stdout_continues_at_current_position(tmp_path: Path, name: str) -> None:
    """If stdout is a file, the text that the shell wrote there earlier must survive.

    The test uses its own symlink, because a bug could replace the system's /dev/stdout.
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


def test_broken_pipe_is_reported_with_hint() -> None:
    read_end, write_end = os.pipe()
    os.close(read_end)
    try:
        with pytest.raises(MediaError, match="Broken pipe") as caught:
            write_atomically(Path(f"/dev/fd/{write_end}"))
    finally:
        os.close(write_end)
    assert "reads the pipe" in caught.value.hint


def test_only_one_of_several_writers_replaces_the_same_content(tmp_path: Path) -> None:
    target = tmp_path / "site.yml"

    def write(before: bytes | None, after: bytes) -> bytes | None:
        try:
            write_if_unchanged(target, before, after)
        except ChangedError:
            return None
        return after

    before = None
    with ThreadPoolExecutor(8) as pool:
        for round_number in range(10):
            contents = [f"{round_number} {writer}".encode() for writer in range(8)]
            (before,) = filter(None, pool.map(write, [before] * 8, contents))
            assert target.read_bytes() == before
    assert list(tmp_path.iterdir()) == [target]

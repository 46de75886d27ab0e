"""Byte ranges are copied exactly at any offset, with reflinks where they are supported."""

from __future__ import annotations

import os
import random
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iso_builder import copying

CONTENT = random.Random(5).randbytes(1 << 20)


def copy_and_verify(folder, source_at, target_at, size):
    """Copy a range between two files; assert that it, and nothing else, was written."""
    (folder / "source").write_bytes(CONTENT)
    (folder / "target").write_bytes(b"\xaa" * (3 << 20))
    progress = []
    with (folder / "source").open("rb") as source, (folder / "target").open("r+b") as target:
        count = copying.copy_range(
            source.fileno(), source_at, target.fileno(), target_at, size, moved=progress.append
        )
    assert sum(progress) == count == max(0, min(size, len(CONTENT) - source_at))
    result = (folder / "target").read_bytes()
    assert result[target_at : target_at + count] == CONTENT[source_at : source_at + count]
    untouched = result[:target_at] + result[target_at + count :]
    assert untouched == b"\xaa" * len(untouched)


OFFSETS = st.one_of(st.integers(0, 1 << 20), st.integers(0, 256).map(lambda blocks: blocks * 4096))
SIZES = st.one_of(st.integers(0, 2 << 20), st.sampled_from([0, 1, 4095, 4096, 256 << 10]))


@settings(max_examples=25)
@given(source_at=OFFSETS, target_at=OFFSETS, size=SIZES)
def test_any_range_is_copied_and_nothing_else_is_touched(
    tmp_path_factory, source_at, target_at, size
):
    copy_and_verify(tmp_path_factory.mktemp("copy"), source_at, target_at, size)


@pytest.fixture
def btrfs(tmp_path):
    """Yield the mount point of a new, small btrfs file system."""
    image = tmp_path / "btrfs.img"
    folder = tmp_path / "btrfs"
    folder.mkdir()
    with image.open("wb") as handle:
        handle.truncate(128 << 20)
    subprocess.run(["mkfs.btrfs", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    yield folder
    subprocess.run(["umount", folder], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
def test_aligned_blocks_are_reflinked_on_btrfs(btrfs, monkeypatch):
    """The first range starts and ends inside blocks, so only its 127 whole blocks are cloned.

    ``clone_calls`` records the success and the size of each reflink.
    """
    real_clone = copying._reflink
    clone_calls = []

    def recording_clone(*arguments):
        succeeded = real_clone(*arguments)
        clone_calls.append((succeeded, arguments[-1]))
        return succeeded

    monkeypatch.setattr(copying, "_reflink", recording_clone)
    copy_and_verify(btrfs, 4096 + 2048, 8192 + 2048, (1 << 19) + 77)
    assert clone_calls == [(True, 127 * 4096)]
    copy_and_verify(btrfs, 2048, 4096, 1 << 19)  # different offsets within their blocks
    assert len(clone_calls) == 1
    copy_and_verify(btrfs, 0, 0, 4 << 20)  # to the end of the source
    assert clone_calls[1] == (True, 1 << 20)

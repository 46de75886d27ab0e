"""A damaged base ISO gives either a valid USB key, or an error and no leftover files."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iso_builder.errors import MediaError
from iso_builder.usb import build_usb_image
from tests.support.media import fattools
from tests.support.media.bases import cached_base
from tests.support.media.places import scratch
from tests.support.media.usb_plan import PLAN

#: In the test ISOs, this many bytes hold the descriptors, path tables, folders, El Torito and GPT.
_METADATA_BYTES = 64 * 2048

_DAMAGE = st.one_of(
    st.tuples(
        st.just("bytes"),
        st.lists(
            st.tuples(st.integers(0, _METADATA_BYTES - 1), st.integers(0, 255)),
            min_size=1,
            max_size=12,
        ),
    ),
    st.tuples(st.just("block"), st.tuples(st.integers(0, 63), st.sampled_from([0, 0x20, 0xFF]))),
    st.tuples(st.just("end"), st.integers(0, 6 << 20)),
)


def damaged_copy(base: Path, target: Path, damage) -> Path:
    """Copy the ISO to ``target``, then truncate it, fill one block or change single bytes."""
    shutil.copyfile(base, target)
    kind, details = damage
    if kind == "end":
        os.truncate(target, min(details, target.stat().st_size))
        return target
    with target.open("r+b") as handle:
        if kind == "block":
            handle.seek(details[0] * 2048)
            handle.write(bytes([details[1]]) * 2048)
        else:
            for offset, value in details:
                handle.seek(offset)
                handle.write(bytes([value]))
    return target


def assert_valid_or_refused(style, damage):
    """Build from a damaged ISO; assert a valid FAT volume, or an error and no output."""
    with scratch() as folder:
        base = damaged_copy(cached_base(style), folder / "base.iso", damage)
        out = folder / "out"
        out.mkdir()
        try:
            build_usb_image(base, out / "key.img", PLAN)
        except MediaError as error:
            assert error.message
            assert list(out.iterdir()) == []
        else:
            assert [path.name for path in out.iterdir()] == ["key.img"]
            fattools.fsck(fattools.cut_partition(out / "key.img", folder / "volume"))


@settings(max_examples=25)
@given(style=st.sampled_from(["el6", "el9", "el10"]), damage=_DAMAGE)
def test_damaged_iso_gives_valid_usb_key_or_error(style, damage):
    assert_valid_or_refused(style, damage)


@pytest.mark.fuzz
@settings(max_examples=80)
@given(style=st.sampled_from(["el6", "el7", "el8", "el9", "el10"]), damage=_DAMAGE)
def test_long_fuzzing_of_damaged_isos_gives_valid_usb_key_or_error(style, damage):
    assert_valid_or_refused(style, damage)

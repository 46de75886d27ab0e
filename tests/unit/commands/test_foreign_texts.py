"""Texts of devices and of other people's files reach the terminal without control characters."""

from __future__ import annotations

import pytest

from b2ct.cli import exit_with_error
from b2ct.clusters.fencing import DeviceStatus
from b2ct.discover.cells import clean_cell
from b2ct.errors import B2ctError

TEXT = "a\x1b[2J\x9bb"


def test_in_any_error(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        exit_with_error(B2ctError(f"{TEXT}\n\tnext", TEXT))
    assert capsys.readouterr().err == "error: a?[2J?b\n\tnext\n  hint: a?[2J?b\n"


def test_in_the_answer_of_a_fence_device() -> None:
    assert DeviceStatus("a", "node1", "fence_ipmilan", 1, "node2", TEXT).error == "a?[2J?b"


def test_in_a_cell_of_a_list() -> None:
    assert clean_cell(TEXT) == "a?[2J?b"

"""Text from devices and other people's files reaches the terminal without control characters."""

from __future__ import annotations

import pytest

from b2ct.cli import exit_with_error
from b2ct.clusters.fencing import DeviceStatus
from b2ct.discover.cells import clean_cell
from b2ct.errors import B2ctError

TEXT_WITH_ESCAPES = "a\x1b[2J\x9bb"


def test_control_characters_are_replaced_in_error_and_hint(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Terminal escape characters become ``?``, but newlines and tabs stay."""
    with pytest.raises(SystemExit):
        exit_with_error(B2ctError(f"{TEXT_WITH_ESCAPES}\n\tnext", TEXT_WITH_ESCAPES))
    assert capsys.readouterr().err == "error: a?[2J?b\n\tnext\n  hint: a?[2J?b\n"


def test_control_characters_are_replaced_in_fence_device_error() -> None:
    assert (
        DeviceStatus("a", "node1", "fence_ipmilan", 1, "node2", TEXT_WITH_ESCAPES).error
        == "a?[2J?b"
    )


def test_control_characters_are_replaced_in_server_list_cell() -> None:
    assert clean_cell(TEXT_WITH_ESCAPES) == "a?[2J?b"

"""Test how the lab's SAN tests detect the loss of an acknowledged record."""

from pathlib import Path
from unittest.mock import Mock

from tests.lab.sans import Writer, lost_records


def test_a_torn_record_is_lost_but_does_not_hide_the_next(tmp_path: Path) -> None:
    """Both nodes have acknowledged writing records 7 and 8 to a shared file.

    A record that was cut short lacks its newline, so the next one follows on the same line. node2's
    record 8 is such a record, and counts as lost.
    """
    acknowledged = tmp_path / "acknowledged"
    acknowledged.write_text("7\n8\n")
    writers = {name: Writer(name, Mock(), acknowledged) for name in ("node1", "node2")}
    assert lost_records(["node2 7", "nodenode1 7", "node2 8node1 8"], writers) == [("node2", 8)]

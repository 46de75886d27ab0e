"""Size limits for an imported list of servers (a table or workbook)."""

from __future__ import annotations

from typing import Final

from b2ct.errors import B2ctError

SAVE_ONLY_LIST_HINT: Final = "save only the list of servers"
MAX_WORKBOOK_BYTES: Final = 16 << 20
_MAX_ROWS: Final = 100_000
_MAX_COLUMNS: Final = 700
_MAX_CELLS: Final = 2_000_000


def too_large_error(file: str, excess: str) -> B2ctError:
    """Return the error for an oversized file; ``excess`` is e.g. "more than 9 rows"."""
    return B2ctError(f"{file} has {excess}", SAVE_ONLY_LIST_HINT)


def require_at_most(file: str, count: int, limit: int, unit: str) -> None:
    """Raise :class:`B2ctError` if a file's ``count`` of ``unit`` (e.g. rows) exceeds a limit."""
    if count > limit:
        raise too_large_error(file, f"more than {limit:,} {unit}")


def require_small_table(file: str, rows: int, columns: int, earlier_cells: int = 0) -> None:
    """Raise :class:`B2ctError` if a table has too many rows, columns or cells.

    The cell limit also counts ``earlier_cells``, those of the file's previous tables.
    """
    require_at_most(file, rows, _MAX_ROWS, "rows")
    require_at_most(file, columns, _MAX_COLUMNS, "columns")
    cells = earlier_cells + rows * columns
    require_at_most(file, cells, _MAX_CELLS, "cells, with the empty ones between the others")

"""The start-up code that all entry points of node programs share."""

import io
import sys
from collections.abc import Callable


def start(main: "Callable[[], int | None]") -> None:
    """Switch stdout and stderr to UTF-8, run ``main``, and exit with its code."""
    # Without a locale, as under systemd, Python 3.6 would fail to print non-ASCII names.
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is not None:
            wrapped = io.TextIOWrapper(
                stream.detach(), "utf-8", "backslashreplace", line_buffering=True
            )
            setattr(sys, name, wrapped)
            setattr(sys, f"__{name}__", wrapped)
    sys.exit(main())

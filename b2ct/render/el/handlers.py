"""Cache pykickstart's handlers: each is created once per process, and reset before each use.

Creating a handler takes most of the time of parsing a kickstart: it has some 70 commands, each with
an argument parser. Parsing changes attributes of the commands and of the handler, but not the
argument parsers (``op``). ``tests/unit/render/test_handlers.py`` compares the results of a reused
handler with those of a new one.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from pykickstart.parser import Packages
from pykickstart.version import makeVersion


class _ReusableHandler:
    """A pykickstart handler, with a snapshot of its initial attributes for resetting it."""

    def __init__(self, name: str) -> None:
        self._handler: Any = makeVersion(name)
        commands = {id(command): command for command in self._handler.commands.values()}
        self._command_snapshots = [
            (command, _copy_attributes(command.__dict__)) for command in commands.values()
        ]
        self._handler_snapshot = {
            key: value
            for key, value in self._handler.__dict__.items()
            if isinstance(value, str | int | None)
        }

    def reset(self) -> Any:  # noqa: ANN401 - pykickstart has no types
        """Reset the handler to its initial attributes, and return it."""
        handler = self._handler
        for command, attributes in self._command_snapshots:
            command.__dict__.clear()
            command.__dict__.update(_copy_attributes(attributes))
        handler.__dict__.update(self._handler_snapshot)
        handler.certificates = []
        handler.scripts = []
        handler.packages = Packages()
        handler._null_section_strings = []
        return handler


def _copy_attributes(attributes: dict[str, Any]) -> dict[str, Any]:
    """Return a copy of an attribute dictionary; lists, dicts and sets in it are copied too."""
    return {
        key: value.copy() if isinstance(value, list | dict | set) else value
        for key, value in attributes.items()
    }


_cached_handler = cache(_ReusableHandler)


def handler(version: str) -> Any:  # noqa: ANN401 - pykickstart has no types
    """Return pykickstart's handler for a version such as ``RHEL9``, in its initial state.

    Creating a handler is slow, so each call resets and returns the same object. Use only one at a
    time in a process.
    """
    return _cached_handler(version).reset()

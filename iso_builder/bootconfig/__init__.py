"""Read and edit the text of boot menus: their entries and the volume label.

Three dialects cover the netinstall media of Enterprise Linux: isolinux.cfg (BIOS, EL 6 to
9), grub.cfg (UEFI since EL 7, BIOS since EL 10) and grub legacy's BOOTX64.conf (UEFI of
EL 6). No function here reads or writes a file.
"""

from __future__ import annotations

import re
from typing import Protocol

from iso_builder.bootconfig import grub2, grublegacy, isolinux
from iso_builder.bootconfig.model import BootChange, Dialect, LabelReference, MenuEntry

__all__ = [
    "BootChange",
    "Dialect",
    "LabelReference",
    "MenuEntry",
    "dialect_of",
    "edit",
    "label_references",
    "read_entries",
    "relabel",
]


class _DialectModule(Protocol):
    """The interface of each dialect's module."""

    SIGNATURE: re.Pattern[str]

    def read_entries(self, text: str) -> tuple[MenuEntry, ...]: ...
    def label_references(self, text: str) -> tuple[LabelReference, ...]: ...
    def relabel(self, text: str, old: str, new: str) -> str: ...
    def edit(self, text: str, change: BootChange) -> str: ...


_DIALECTS: dict[Dialect, _DialectModule] = {
    Dialect.ISOLINUX: isolinux,
    Dialect.GRUB2: grub2,
    Dialect.GRUB_LEGACY: grublegacy,
}


def dialect_of(text: str) -> Dialect | None:
    """Detect a menu's dialect from its text; return None if it is unknown.

    The file name does not help: ``BOOT.conf`` is grub legacy on EL 6 and grub 2 on EL 7.
    """
    for dialect, module in _DIALECTS.items():
        if module.SIGNATURE.search(text):
            return dialect
    return None


def read_entries(text: str, dialect: Dialect) -> tuple[MenuEntry, ...]:
    """Return every entry of the menu and its submenus, in the order of the file."""
    return _DIALECTS[dialect].read_entries(text)


def label_references(text: str, dialect: Dialect) -> tuple[LabelReference, ...]:
    """Return every reference to a volume label in the menu, ignoring comments."""
    return _DIALECTS[dialect].label_references(text)


def relabel(text: str, dialect: Dialect, old: str, new: str) -> str:
    """Replace the volume label ``old`` by ``new``; change nothing else."""
    return _DIALECTS[dialect].relabel(text, old, new)


def edit(text: str, dialect: Dialect, change: BootChange) -> str:
    """Add the plan's entries at the top of the menu, with the first one as default.

    The original entries, including the rescue entry, stay below them and get the new volume label.
    Raises :class:`~iso_builder.errors.MediaError` when the menu has no entry that starts an
    installer, or when a kernel command line would be too long.
    """
    return _DIALECTS[dialect].edit(text, change)

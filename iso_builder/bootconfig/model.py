"""Types and functions for all three dialects of boot menus."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from iso_builder.bootconfig import commandline
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.plan import BootEntry, MediaPlan

#: The IDs of b2ct's own entries start with this prefix, so that a second edit replaces them.
OWN = "b2ct-"

LOCAL_TITLE = "Boot from the local disk"

#: COMMAND_LINE_SIZE of the x86 kernels and the limit of isolinux are 2048 with the final NUL.
_LONGEST_COMMAND_LINE = 2047


class Dialect(StrEnum):
    """The syntax of a boot menu."""

    ISOLINUX = "isolinux"
    GRUB2 = "grub2"
    GRUB_LEGACY = "grub-legacy"


@dataclass(frozen=True)
class MenuEntry:
    """One entry of a menu.

    ``command_line`` is the kernel command line as written in the file (isolinux: the ``append``
    text, with its ``initrd=``). ``line`` is its 1-based line number, or the title's for entries
    that start no kernel. ``first`` and ``last`` are the 0-based lines of the whole entry.
    """

    ident: str
    title: str
    kernel: str
    command_line: str
    initrds: tuple[str, ...]
    line: int
    first: int
    last: int
    is_default: bool = False

    @property
    def is_own(self) -> bool:
        """Whether an earlier edit by this library added the entry."""
        return self.ident.startswith(OWN)

    @property
    def checks_medium(self) -> bool:
        """Whether the entry makes the installer verify the ISO's embedded MD5 first."""
        return commandline.has_argument(self.command_line, *commandline.MEDIA_CHECK)

    @property
    def is_rescue(self) -> bool:
        """Whether the entry starts the distribution's rescue system."""
        return commandline.has_argument(self.command_line, "rescue", "inst.rescue")

    @property
    def is_installer(self) -> bool:
        """Whether the entry starts an installer: a kernel with an initrd, not for rescue."""
        has_initrd = bool(self.initrds) or commandline.has_argument(self.command_line, "initrd")
        return bool(self.kernel) and has_initrd and not self.is_rescue


@dataclass(frozen=True)
class LabelReference:
    """A place that names a volume by its label. ``label`` is decoded (``\\x20`` is a space)."""

    line: int  #: 1-based
    where: str  #: the kernel argument, or ``search``
    label: str


@dataclass(frozen=True)
class BootChange:
    """The parameters of a menu edit. ``old_label`` is the base ISO's volume label.

    ``kickstart_argument`` is ``inst.ks``, or ``ks`` for EL 6. Without ``media_check``, no entry
    verifies the ISO's embedded MD5 any more.
    """

    plan: MediaPlan
    old_label: str
    kickstart_argument: str = "inst.ks"
    media_check: bool = True

    def _with_console(self, text: str) -> str:
        """Return a kernel command line with the plan's serial console, if it has one."""
        if not self.plan.serial:
            return text
        # The installer shows its own dialog on the last console.
        text = commandline.remove_arguments(text, "console")
        return commandline.append(text, f"console=tty0 console={self.plan.serial}")

    def vendor_line(self, line: str) -> str:
        """Return the kernel line of one of the distribution's own entries, adapted to this edit.

        It gets the plan's serial console, and loses its media check if that is turned off.
        """
        if not self.media_check:
            line = commandline.remove_arguments(line, *commandline.MEDIA_CHECK)
        return self._with_console(line)

    def command_line(self, vendor: str, entry: BootEntry) -> str:
        """Return the kernel command line for a b2ct entry, built from the distribution's.

        ``vendor`` is the distribution's command line. It gets the entry's kickstart and arguments,
        and the plan's serial console unless the entry names a console itself. A result that is too
        long raises MediaError.
        """
        text = commandline.remove_arguments(vendor, "ks", "inst.ks")
        if not self.media_check:
            text = commandline.remove_arguments(text, *commandline.MEDIA_CHECK)
        if entry.kickstart:
            source = f"hd:LABEL={self.plan.label}:{entry.kickstart}"
            text = commandline.append(text, f"{self.kickstart_argument}={source}")
        if commandline.has_argument(entry.arguments, "console"):
            # The kernel uses only the first serial console that it is given.
            text = commandline.remove_arguments(text, "console")
        else:
            text = self._with_console(text)
        text = commandline.append(text, entry.arguments.strip())
        if len(text) > _LONGEST_COMMAND_LINE:
            raise MediaError(
                f"the kernel command line of the entry {entry.title!r} has {len(text)} "
                f"characters; the boot loaders pass {_LONGEST_COMMAND_LINE}",
                "shorten the additional arguments",
            )
        return text


def printable_title(title: str) -> str:
    """Return a title in printable ASCII, which every boot menu can show."""
    folded = unicodedata.normalize("NFKD", title)
    characters = []
    for character in folded:
        if " " <= character <= "~":
            characters.append(character)
        elif not unicodedata.combining(character):  # accents are dropped
            characters.append("?")
    return " ".join("".join(characters).split())


def serial_port(console: str) -> tuple[int, int] | None:
    """Return unit and baud rate of a console such as ``ttyS1,115200n8``; None for other devices."""
    match = re.fullmatch(r"ttyS([0-9]+)(?:,([0-9]+)[noe]?[5-8]?r?)?", console)
    if not match:
        return None
    return int(match[1]), int(match[2] or 9600)


def syslinux_timeout(plan: MediaPlan) -> str:
    """Return the ``timeout`` line of syslinux: it counts tenths of seconds, and 0 means never."""
    tenths = 0 if plan.timeout_s is None else max(plan.timeout_s * 10, 1)
    return f"timeout {tenths}"


def template(entries: Iterable[MenuEntry]) -> MenuEntry:
    """Return the original installer entry that b2ct copies: the default, else the first."""
    candidates = [entry for entry in entries if entry.is_installer and not entry.is_own]
    if not candidates:
        raise MediaError(
            "the boot menu has no entry that starts an installer (kernel and initrd)",
            UNKNOWN_LAYOUT_HINT,
        )
    return next((entry for entry in candidates if entry.is_default), candidates[0])


def duplicate_checks(entries: Sequence[MenuEntry]) -> list[MenuEntry]:
    """Return the "test this media" entries that equal another entry but for that check.

    They become duplicates when an edit turns the media check off.
    """

    def without_media_check(entry: MenuEntry) -> tuple[str, str, tuple[str, ...]]:
        text = commandline.remove_arguments(entry.command_line, *commandline.MEDIA_CHECK)
        return entry.kernel, " ".join(text.split()), entry.initrds

    unchecked = {without_media_check(entry) for entry in entries if not entry.checks_medium}
    return [
        entry
        for entry in entries
        if entry.checks_medium and without_media_check(entry) in unchecked
    ]


def dropped_lines(entries: Sequence[MenuEntry], change: BootChange) -> set[int]:
    """Return the 0-based lines of the entries that an edit removes.

    Those are the entries of an earlier b2ct edit and, if the media check is turned off, the entries
    that differ from another one only by that check.
    """
    duplicates = [] if change.media_check else duplicate_checks(entries)
    line_indexes: set[int] = set()
    for entry in entries:
        if entry.is_own or entry in duplicates:
            line_indexes.update(range(entry.first, entry.last + 1))
    return line_indexes


def kernel_lines(entries: Iterable[MenuEntry]) -> set[int]:
    """Return the 0-based numbers of the kernel lines of installer and rescue entries."""
    return {entry.line - 1 for entry in entries if entry.is_installer or entry.is_rescue}


def grub_entry(
    lines: list[str], span: range, patterns: Sequence[re.Pattern[str]], ident: str, title: str
) -> MenuEntry:
    """Parse an entry of either GRUB. ``patterns`` match its kernel line and its initrd line."""
    kernel_pattern, initrd_pattern = patterns
    kernel = command_line = ""
    initrds: tuple[str, ...] = ()
    kernel_line = span[0]
    for line_index in span:
        if match := kernel_pattern.match(lines[line_index]):
            kernel = match["kernel"]
            command_line = match["args"].strip()
            kernel_line = line_index
        elif match := initrd_pattern.match(lines[line_index]):
            initrds = tuple(match["files"].split())
    return MenuEntry(
        ident=ident,
        title=title,
        kernel=kernel,
        command_line=command_line,
        initrds=initrds,
        line=kernel_line + 1,
        first=span[0],
        last=span[-1],
    )

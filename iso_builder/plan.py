"""The plan of a boot medium: its files and boot entries. Every builder takes it as input."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class BootEntry:
    """One line of the boot menu that starts the installer.

    ``kickstart`` is the absolute path of a kickstart on the medium; the builder writes it
    as the layout needs it (``inst.ks=hd:LABEL=…`` or ``ks=hd:LABEL=…``). ``arguments`` is appended
    to the kernel command line unchanged. ``initrds`` are paths on the medium that are
    loaded after the installer's own initrd (for Debian's preseed).
    """

    ident: str  #: [a-z0-9-]+, unique in the plan
    title: str
    kickstart: str | None = None
    arguments: str = ""
    initrds: tuple[str, ...] = ()


@dataclass(frozen=True)
class MediaPlan:
    """The description of a boot medium: volume label, boot menu and added files.

    The first entry is the default one, started after ``timeout_s`` seconds; with None, the
    menu waits for a choice. The builder adds a rescue entry (where the installer has one) and
    "boot from the local disk".
    ``files`` maps absolute POSIX paths on the medium to their content. ``serial`` is a
    kernel console such as ``ttyS0,115200n8``; None leaves the first console alone.
    """

    label: str
    title: str
    entries: tuple[BootEntry, ...]
    files: Mapping[str, bytes] = field(default_factory=dict)
    timeout_s: int | None = 10
    serial: str | None = None

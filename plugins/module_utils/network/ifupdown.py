"""Removes devices from Debian's /etc/network/interfaces."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

COMMENT_PREFIX = "# b2ct sets this up: "
_STANZA_KEYWORDS = frozenset(
    {"iface", "mapping", "auto", "source", "source-directory", "rename", "template"}
)
#: Stanza options that name the devices below a bond, bridge or VLAN.
_LOWER_DEVICE_OPTIONS = frozenset(
    {
        "bond-slaves",
        "bond_slaves",
        "bridge-ports",
        "bridge_ports",
        "slaves",
        "vlan-raw-device",
        "vlan_raw_device",
    }
)


@dataclass(frozen=True)
class EditedInterfaces:
    """An interfaces file with some devices commented out, and the names of those devices."""

    text: str
    devices: tuple[str, ...]


def comment_out_devices(text: str, devices: Collection[str]) -> EditedInterfaces:
    """Comment out ``devices``, and devices on top of them. The loopback device is kept.

    A backslash at the end of a line continues it, as in interfaces(5).
    """
    stanzas = _split_stanzas(text)
    disabled = {
        name
        for stanza in stanzas
        if (name := _stanza_device(stanza)) and _depends_on(stanza, name, devices)
    }
    lines: list[str] = []
    for stanza in stanzas:
        if _stanza_device(stanza) in disabled:
            lines += [f"{COMMENT_PREFIX}{line}" if line.strip() else line for line in stanza]
        else:
            lines += _without_auto(stanza, disabled)
    return EditedInterfaces(
        "".join(f"{line}\n" for line in lines) if disabled else text, tuple(sorted(disabled))
    )


def _split_stanzas(text: str) -> list[list[str]]:
    """Split a text into stanzas; comments and blank lines belong to what precedes them."""
    stanzas: list[list[str]] = [[]]
    is_continuation = False
    for line in text.splitlines():
        tokens = line.split()
        keyword = tokens[0] if tokens else ""
        if not is_continuation and (
            keyword in _STANZA_KEYWORDS or keyword.startswith(("allow-", "no-"))
        ):
            stanzas.append([])
        stanzas[-1].append(line)
        is_continuation = line.endswith("\\")
    return [stanza for stanza in stanzas if stanza]


def _stanza_device(stanza: list[str]) -> str:
    """Return the device of an ``iface`` stanza; an empty string for other stanzas."""
    tokens = stanza[0].split()
    return tokens[1].partition(":")[0] if tokens[:1] == ["iface"] and len(tokens) > 1 else ""


def _depends_on(stanza: list[str], name: str, devices: Collection[str]) -> bool:
    """Return whether a stanza configures one of ``devices``, or a device on top of them."""
    if name == "lo":
        return False
    if name in devices or name.rpartition(".")[0] in devices:
        return True
    options = (line.split() for line in stanza[1:])
    return any(
        tokens[0] in _LOWER_DEVICE_OPTIONS and set(tokens[1:]) & set(devices)
        for tokens in options
        if tokens
    )


def _without_auto(stanza: list[str], disabled: Collection[str]) -> list[str]:
    """Remove the disabled devices from an ``auto`` or ``allow-*`` stanza.

    The original line is kept as a comment.
    """
    tokens = stanza[0].split()
    if not tokens or not (tokens[0] == "auto" or tokens[0].startswith(("allow-", "no-auto-down"))):
        return stanza
    kept = [token for token in tokens[1:] if token not in disabled]
    if len(kept) == len(tokens) - 1:
        return stanza
    commented = [f"{COMMENT_PREFIX}{stanza[0]}"]
    return [*commented, *([" ".join([tokens[0], *kept])] if kept else []), *stanza[1:]]

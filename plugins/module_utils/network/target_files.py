"""Files for an installed system, and the placeholders for its NICs in them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from .devices import Interface


@dataclass(frozen=True)
class TargetFile:
    """A file for the installed system: its absolute ``path``, octal ``mode``, and lines.

    The installer's script fills in any :func:`nic_placeholder` and :func:`mac_placeholder`.
    """

    path: str
    mode: str
    lines: tuple[str, ...]

    def text(self, macs: Mapping[str, str]) -> str:
        """Return the file's content with the NIC placeholders filled in, for a running node.

        ``macs`` maps the node's NIC names to their MAC addresses. The placeholder of an empty one
        stays, for the module ``network_stage``, which looks it up on the node.
        """
        text = "".join(f"{line}\n" for line in self.lines)
        for name, mac in macs.items():
            text = text.replace(nic_placeholder(name), name)
            if mac:
                text = text.replace(mac_placeholder(name), mac)
        return text


def infiniband_files(interfaces: Iterable[Interface]) -> tuple[TargetFile, ...]:
    """Return the file that loads ib_ipoib, which does not autoload, if InfiniBand is used."""
    modules_file = TargetFile("/etc/modules-load.d/b2ct-infiniband.conf", "0644", ("ib_ipoib",))
    return (modules_file,) if any(interface.infiniband for interface in interfaces) else ()


def nic_placeholder(name: str) -> str:
    """Return the placeholder that the installer script replaces with a NIC's kernel name."""
    return f"@{{nic:{name}}}"


def mac_placeholder(name: str) -> str:
    """Return the placeholder that the installer script replaces with a NIC's MAC address."""
    return f"@{{mac:{name}}}"

"""Rules about names and about how a machine is recognised."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.groups import OPTIONAL_GROUPS, is_group

#: Placeholders that vendors leave in the DMI serial number; many machines have the same.
_FILLERS: Final = frozenset(
    {
        "0",
        "00000000",
        "0123456789",
        "1234567890",
        "123456789",
        "default",
        "empty",
        "invalid",
        "n/a",
        "na",
        "none",
        "notspecified",
        "null",
        "oem",
        "serial",
        "systemserialnumber",
        "unknown",
        "xxxxxxxxxx",
    }
)


def names(report: Report) -> None:
    """A node's name is neither a group of the inventory nor localhost."""
    for name in report.site.nodes:
        if is_group(name, report.site):
            report.problem(
                ("nodes", name),
                f"{name!r} is a group of the inventory too",
                "choose another name, such as " + repr(f"{name}1"),
            )
        elif name in OPTIONAL_GROUPS:
            report.note(
                ("nodes", name),
                f"{name!r} is also the group of a service that this site does not have",
                "Ansible warns about that; rename the node before you add the service",
            )
        elif name in ("localhost", "localhost4", "localhost6"):
            report.problem(
                ("nodes", name),
                f"{name!r} always means the local host",
                "choose another name",
            )


def macs(report: Report) -> None:
    """A MAC address belongs to one card of one node."""
    seen: dict[str, YamlPath] = {}
    for name, node in report.site.nodes.items():
        for card, mac in node.macs.items():
            path: YamlPath = ("nodes", name, "macs", card)
            if mac == "00:00:00:00:00:00":
                report.problem(
                    path, f"{mac} is not the MAC address of a NIC", "read it with: ip link"
                )
            elif mac in seen:
                _, other, _, other_card = seen[mac]
                report.problem(
                    path,
                    f"{mac} is already the address of {other}'s NIC {other_card},"
                    f" on line {report.line(seen[mac])}",
                    "read each NIC's MAC address with: ip link",
                )
            seen.setdefault(mac, path)


def serials(report: Report) -> None:
    """A serial number belongs to one machine, and names one."""
    seen: dict[str, str] = {}
    for name, node in report.site.nodes.items():
        if node.serial is None:
            continue
        path: YamlPath = ("nodes", name, "serial")
        plain = node.serial.lower()
        if plain.strip("._-") in _FILLERS or len(set(plain)) == 1:
            report.problem(
                path,
                f"{node.serial!r} is a placeholder that many servers have",
                "remove it, and write the MAC addresses under macs:",
            )
        elif plain in seen:
            line = report.line(("nodes", seen[plain], "serial"))
            report.problem(
                path,
                f"{node.serial!r} is already the serial number of {seen[plain]}, on line {line}",
                "read each server's serial number with: dmidecode -s system-serial-number",
            )
        seen.setdefault(plain, name)


def recognition(report: Report) -> None:
    """The installer can recognise each machine, or is allowed to ask."""
    for name, node in report.site.nodes.items():
        if node.serial is not None or node.macs:
            continue
        path: YamlPath = ("nodes", name)
        depends: list[YamlPath] = [(*path, "serial"), (*path, "macs"), ("install", "ask")]
        message = "the installer cannot recognise it without a MAC address or serial number"
        if report.site.install.ask:
            report.note(
                path,
                message,
                "add macs: or serial:, or answer the installer's questions",
                depends_on=depends,
            )
        else:
            report.problem(
                path, message, "add macs: or serial:, or let install.ask ask", depends_on=depends
            )

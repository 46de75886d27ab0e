"""Rules about node names, and about how the installer recognises a server."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.groups import OPTIONAL_GROUPS, is_group

#: Placeholders that manufacturers leave in the DMI serial number; many servers share them.
_PLACEHOLDER_SERIALS: Final = frozenset(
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


def check_node_names(report: Report) -> None:
    """Check that no node has the name of an inventory group, or of localhost."""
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


def check_macs(report: Report) -> None:
    """Check that each MAC address is real, and belongs to only one NIC of one node."""
    path_by_mac: dict[str, YamlPath] = {}
    for name, node in report.site.nodes.items():
        for nic, mac in node.macs.items():
            path: YamlPath = ("nodes", name, "macs", nic)
            if mac == "00:00:00:00:00:00":
                report.problem(
                    path, f"{mac} is not the MAC address of a NIC", "read it with: ip link"
                )
            elif mac in path_by_mac:
                _, other_node, _, other_nic = path_by_mac[mac]
                report.problem(
                    path,
                    f"{mac} is already the address of {other_node}'s NIC {other_nic},"
                    f" on line {report.line(path_by_mac[mac])}",
                    "read each NIC's MAC address with: ip link",
                )
            path_by_mac.setdefault(mac, path)


def check_serials(report: Report) -> None:
    """Check that each serial number is no placeholder, and belongs to only one node."""
    node_by_serial: dict[str, str] = {}
    for name, node in report.site.nodes.items():
        if node.serial is None:
            continue
        path: YamlPath = ("nodes", name, "serial")
        serial = node.serial.lower()
        if serial.strip("._-") in _PLACEHOLDER_SERIALS or len(set(serial)) == 1:
            report.problem(
                path,
                f"{node.serial!r} is a placeholder that many servers have",
                "remove it, and write the MAC addresses under macs:",
            )
        elif serial in node_by_serial:
            line = report.line(("nodes", node_by_serial[serial], "serial"))
            report.problem(
                path,
                f"{node.serial!r} is already the serial number of {node_by_serial[serial]}, on"
                f" line {line}",
                "read each server's serial number with: dmidecode -s system-serial-number",
            )
        node_by_serial.setdefault(serial, name)


def check_recognisable(report: Report) -> None:
    """Check that the installer can recognise each server, or is allowed to ask."""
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

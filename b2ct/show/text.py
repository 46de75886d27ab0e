"""Show a site as text: facts, nodes, a picture of the networks, disks, HA, SAN and fencing."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from enum import IntEnum

from b2ct.show.picture import NetworkBus, NodeRow, Picture
from b2ct.text.console import GAP, table, text_width


class _Detail(IntEnum):
    """How much is shown for each connection of a node to a network."""

    FIRST_ADDRESS = 0
    ADDRESSES = 1
    ALL = 2


def text(picture: Picture, width: int = 100) -> str:
    """Return the site as text. Prose is wrapped at ``width``; tables are not."""
    parts = [
        f"Site {picture.title}",
        _format_facts(picture, width),
        "Nodes",
        table(_NODE_COLUMNS, [_node_cells(row) for row in picture.rows]),
        "Networks",
        _network_diagram(picture, width),
        "Disks",
        _format_disk_layouts(picture),
    ]
    for cluster_table in picture.tables:
        parts += [cluster_table.heading, table(cluster_table.head, cluster_table.rows)]
    return "\n\n".join(parts) + "\n"


def _format_facts(picture: Picture, width: int) -> str:
    """Return the site's general settings as aligned, wrapped lines of label and value."""
    label_width = max(len(label) for label, _ in picture.facts)
    lines = []
    for label, value in picture.facts:
        indent = " " * (label_width + GAP + 2)
        lines += textwrap.wrap(
            f"  {label:<{label_width + GAP}}{value}", width, subsequent_indent=indent
        ) or [f"  {label}"]
    return "\n".join(lines)


_NODE_COLUMNS = ("name", "roles", "release", "hardware", "recognised by")


def _node_cells(row: NodeRow) -> tuple[str, ...]:
    return (row.name, ", ".join(row.roles), row.release, row.hardware or "-", row.known_by)


def _network_diagram(picture: Picture, width: int) -> str:
    """Return a diagram with each network as a vertical line, and each node as a horizontal one.

    If it would be wider than ``width``, it first omits the interfaces, then all addresses but the
    first.
    """
    for detail in reversed(_Detail):
        diagram = _draw_networks(picture, detail)
        if max(text_width(line) for line in diagram.splitlines()) <= width:
            break
    return diagram


def _draw_networks(picture: Picture, detail: _Detail) -> str:
    """Draw the network diagram with box-drawing characters, at one level of detail."""
    headers = [_header_lines(bus) for bus in picture.buses]
    name_width = max([len(row.name) for row in picture.rows] + [len("gateway")]) + 2
    widths = []
    for bus, header in zip(picture.buses, headers, strict=True):
        cells = [_attachment_label(row, bus, detail) for row in picture.rows]
        widest = max(
            [text_width(cell) + 2 for cell in cells] + [text_width(line) for line in header]
        )
        widths.append(widest + 3)
    lines = []
    for line_index in range(max(len(header) for header in headers)):
        padded = [
            (header[line_index] if line_index < len(header) else "").ljust(column_width)
            for header, column_width in zip(headers, widths, strict=True)
        ]
        lines.append("  " + " " * name_width + "".join(padded))
    spacer_line = (
        "  " + " " * name_width + "".join("│".ljust(column_width) for column_width in widths)
    )
    lines.append(spacer_line)
    for section in picture.sections:
        for row in section.rows:
            labels = [_attachment_label(row, bus, detail) for bus in picture.buses]
            lines.append(_node_line(row, picture.buses, labels, widths, name_width))
        lines.append(spacer_line)
    return "\n".join(line.rstrip() for line in lines)


def _header_lines(bus: NetworkBus) -> list[str]:
    """Return the lines above a network's column: name, VLAN, subnets, gateways and VM ranges."""
    lines = [bus.name.upper(), f"{bus.tag}, MTU {bus.mtu}", *bus.subnets]
    lines += [f"gateway {gateway}" for gateway in bus.gateways]
    lines += [f"{vip} at {address}" for vip, address in bus.service_addresses]
    for vm_range in bus.vm_ranges:
        first, _, last = vm_range.partition(" – ")
        lines += [f"VMs from {first}", f"      to {last}"]
    return lines


def _attachment_label(row: NodeRow, bus: NetworkBus, detail: _Detail) -> str:
    """Return the label where a node's line meets a network, or "" if it is not attached.

    Below the detail ``ALL``, only addresses are shown. Without an address, the label is the
    interface, cut to the bridge's name if it is "BRIDGE on DEVICE".
    """
    attachment = row.stop(bus.name)
    if attachment is None:
        return ""
    if detail is _Detail.ALL:
        return " ".join((*attachment.addresses, f"[{attachment.interface}]"))
    addresses = (
        attachment.addresses[:1] if detail is _Detail.FIRST_ADDRESS else attachment.addresses
    )
    return " ".join(addresses) or attachment.interface.partition(" on ")[0]


def _node_line(
    row: NodeRow,
    buses: Sequence[NetworkBus],
    labels: Sequence[str],
    widths: Sequence[int],
    name_width: int,
) -> str:
    """Draw a node's horizontal line, with a dot and a label at each network that it is on.

    The line crosses the other networks' vertical lines, and ends at its last network.
    """
    attached_columns = [
        column for column, bus in enumerate(buses) if row.stop(bus.name) is not None
    ]
    last_column = attached_columns[-1] if attached_columns else -1
    line = f"  {row.name} ".ljust(name_width + 2, "─" if attached_columns else " ")
    for column, (bus, column_width) in enumerate(zip(buses, widths, strict=True)):
        if row.stop(bus.name) is not None:
            cell = f"● {labels[column]} "
        else:
            cell = "┼" if column < last_column else "│"
        fill = "─" if column < last_column else " "
        line += cell + fill * (column_width - text_width(cell))
    return line


def _format_disk_layouts(picture: Picture) -> str:
    """Return a text block for each distinct disk layout: its nodes, disks and volumes."""
    nodes_by_layout: dict[tuple[object, ...], list[str]] = {}
    for row in picture.rows:
        nodes_by_layout.setdefault(row.layouts, []).append(row.name)
    blocks = []
    for names in nodes_by_layout.values():
        row = next(row for row in picture.rows if row.name == names[0])
        lines = textwrap.wrap(", ".join(names), 96, initial_indent="  ", subsequent_indent="  ")
        for disk, slices in row.layouts:
            lines.append(f"    {disk}")
            name_width = max(len(disk_slice.name) for disk_slice in slices)
            size_width = max(len(disk_slice.text) for disk_slice in slices)
            for disk_slice in slices:
                purpose = (
                    "" if disk_slice.purpose in (disk_slice.name, "system") else disk_slice.purpose
                )
                line = (
                    f"      {disk_slice.name:<{name_width}}  {disk_slice.text:>{size_width}} "
                    f" {disk_slice.mount:<20} {purpose}"
                )
                lines.append(line.rstrip())
        blocks.append("\n".join(lines))
    return "\n\n".join(blocks)

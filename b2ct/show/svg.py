"""Draw the networks of a site as a self-contained SVG picture.

Networks are vertical lines and nodes are rows; a dot connects them. Colours follow the reader's
light or dark setting; programs without support for media queries show the light ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from typing import Final

from b2ct.show.picture import NetworkAttachment, NetworkBus, NodeRow, Picture, RoleSection

_MARGIN: Final = 28
_MIN_BOX_WIDTH: Final = 200
_ROW_HEIGHT: Final = 52
_HEADING_HEIGHT: Final = 38
_LINE_HEIGHT: Final = 17
#: Estimated width of a letter in px, rounded up: 12 px monospace, and 14 px bold for names.
_MONO_CHAR_WIDTH: Final = 7.3
_BOLD_CHAR_WIDTH: Final = 8.6

_DOT_LEGEND: Final = (
    ("f-service", "has an address"),
    ("open", "no address: a bridge for virtual machines"),
)

_STYLE: Final = """
text { font-family: system-ui, "DejaVu Sans", sans-serif; font-size: 12px; fill: #1e293b; }
.mono { font-family: ui-monospace, "DejaVu Sans Mono", monospace; }
.title { font-size: 24px; font-weight: 700; }
.name { font-size: 14px; font-weight: 700; }
.muted { fill: #64748b; }
.heading { font-size: 13px; font-weight: 700; letter-spacing: .04em; fill: #64748b; }
.ground { fill: #ffffff; }
.card { fill: #f8fafc; stroke: #cbd5e1; }
.wire { stroke: #cbd5e1; stroke-width: 2; fill: none; }
.bus { stroke-width: 4; stroke-linecap: round; }
.halo { stroke: #ffffff; stroke-width: 10; }
.service { stroke: #2563eb; } .f-service { fill: #2563eb; }
.private { stroke: #7c3aed; } .f-private { fill: #7c3aed; }
.public { stroke: #d9480f; } .f-public { fill: #d9480f; }
.h-service { fill: #eff6ff; stroke: #bfdbfe; } .h-private { fill: #f5f3ff; stroke: #ddd6fe; }
.h-public { fill: #fff4ed; stroke: #fed7aa; }
.dot { stroke-width: 3; } .open { fill: #ffffff; }
.r-control { fill: #0d9488; } .r-hypervisor { fill: #475569; } .r-cache { fill: #ca8a04; }
@media (prefers-color-scheme: dark) {
  text { fill: #e2e8f0; } .muted, .heading { fill: #94a3b8; }
  .ground { fill: #0f172a; } .card { fill: #1e293b; stroke: #334155; }
  .wire { stroke: #475569; } .halo { stroke: #0f172a; } .open { fill: #0f172a; }
  .service { stroke: #60a5fa; } .f-service { fill: #60a5fa; }
  .private { stroke: #a78bfa; } .f-private { fill: #a78bfa; }
  .public { stroke: #fb923c; } .f-public { fill: #fb923c; }
  .h-service { fill: #172554; stroke: #1e40af; } .h-private { fill: #2e1065; stroke: #5b21b6; }
  .h-public { fill: #431407; stroke: #9a3412; } .r-hypervisor { fill: #94a3b8; }
}
"""


def svg(picture: Picture, *, titled: bool = True) -> str:
    """Return the SVG markup; use ``titled=False`` inside a page that has its own title."""
    return _Drawing(picture, titled=titled).render()


class _Drawing:
    """Lays out the network picture, and collects its SVG elements."""

    def __init__(self, picture: Picture, *, titled: bool) -> None:
        """Compute the layout in px: a column for each network, to the right of the nodes' boxes."""
        self.picture = picture
        self.titled = titled
        self.headers = [_header_lines(bus) for bus in picture.buses]
        self.widths = [
            _column_width(bus, header, picture.rows)
            for bus, header in zip(picture.buses, self.headers, strict=True)
        ]
        self.box_width = max(
            _MIN_BOX_WIDTH, *(len(row.name) * _BOLD_CHAR_WIDTH + 32 for row in picture.rows)
        )
        self.column_x = [
            _MARGIN + self.box_width + 36 + sum(self.widths[:column])
            for column in range(len(self.widths))
        ]
        diagram_width = self.box_width + 36 + sum(self.widths)
        self.width = int(_MARGIN * 2 + max(diagram_width, _legend_width(picture)))
        self.top = _MARGIN + (62 if titled else 0)
        self.header_height = 34 + _LINE_HEIGHT * max(len(header) for header in self.headers)
        self.rows_top = self.top + self.header_height + 12
        self.elements: list[str] = []

    def render(self) -> str:
        """Draw all elements from back to front, and return the complete SVG document."""
        positions = self._row_positions()
        bottom = positions[-1][0] + _ROW_HEIGHT / 2 + 14
        height = int(bottom + 56)
        if self.titled:
            self._draw_title()
        for column, bus in enumerate(self.picture.buses):
            self._draw_network_header(column, bus)
        for y, _, row in positions:
            self._draw_wire(row, y)
        for column, bus in enumerate(self.picture.buses):
            x = self.column_x[column] + 16
            bus_top = self.top + self.header_height
            self.elements.append(_svg_line(x, bus_top, x, bottom, "halo"))
            self.elements.append(_svg_line(x, bus_top, x, bottom, f"bus {bus.purpose.value}"))
        for y, section, row in positions:
            if row is section.rows[0]:
                self._draw_section_heading(section, y - 36)
            self._draw_node_box(section, row, y)
            for column, bus in enumerate(self.picture.buses):
                attachment = row.stop(bus.name)
                if attachment is not None:
                    self._draw_attachment(column, bus, attachment, y)
        self._draw_legend(bottom + 34)
        size = f'width="{self.width}" height="{height}" viewBox="0 0 {self.width} {height}"'
        label = escape(f"Network picture of the site {self.picture.title}", quote=True)
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img" aria-label="{label}">\n'
            f"<style>{_STYLE}</style>\n"
            f'<rect class="ground" width="{self.width}" height="{height}"/>\n'
            + "\n".join(self.elements)
            + "\n</svg>\n"
        )

    def _row_positions(self) -> list[tuple[float, RoleSection, NodeRow]]:
        """Return each row's vertical centre, with its section and the row itself."""
        y: float = self.rows_top
        positions = []
        for section in self.picture.sections:
            y += _HEADING_HEIGHT
            for row in section.rows:
                # Addresses are stacked above the wire, so each extra address needs more height.
                y += 14 * max(
                    max((len(attachment.addresses) for attachment in row.stops), default=0) - 1, 0
                )
                positions.append((y + _ROW_HEIGHT / 2, section, row))
                y += _ROW_HEIGHT
        return positions

    def _draw_text(self, x: float, y: float, label: str, css_class: str = "") -> None:
        class_attribute = f' class="{css_class}"' if css_class else ""
        self.elements.append(f'<text x="{x:g}" y="{y:g}"{class_attribute}>{escape(label)}</text>')

    def _draw_title(self) -> None:
        self._draw_text(_MARGIN, _MARGIN + 20, self.picture.title, "title")
        node_count = len(self.picture.rows)
        facts = dict(self.picture.facts)
        subtitle_parts = [
            self.picture.domain,
            f"{node_count} node{'' if node_count == 1 else 's'}",
            facts["Release"],
            f"OpenNebula {facts['OpenNebula']}",
        ]
        self._draw_text(_MARGIN, _MARGIN + 42, " · ".join(subtitle_parts), "muted")

    def _draw_network_header(self, column: int, bus: NetworkBus) -> None:
        """Draw the box above a network's line, with its name, subnets and gateways."""
        x = self.column_x[column]
        y = self.top
        purpose = bus.purpose.value
        self.elements.append(
            f'<rect class="h-{purpose}" x="{x:g}" y="{y:g}" rx="8"'
            f' width="{self.widths[column] - 16:g}" height="{self.header_height:g}"/>'
        )
        self._draw_text(x + 12, y + 22, bus.name, f"name f-{purpose}")
        for line_index, (label, css_class) in enumerate(self.headers[column]):
            self._draw_text(x + 12, y + 22 + _LINE_HEIGHT * (line_index + 1), label, css_class)

    def _draw_section_heading(self, section: RoleSection, y: float) -> None:
        self._draw_text(_MARGIN, y, f"{section.heading} ({len(section.rows)})", "heading")

    def _draw_wire(self, row: NodeRow, y: float) -> None:
        """Draw the horizontal line from a node's box to the last network that it is on."""
        attached_columns = [
            column
            for column, bus in enumerate(self.picture.buses)
            if row.stop(bus.name) is not None
        ]
        if attached_columns:
            end_x = self.column_x[attached_columns[-1]] + 16
            self.elements.append(_svg_line(_MARGIN + self.box_width, y, end_x, y, "wire"))

    def _draw_node_box(self, section: RoleSection, row: NodeRow, y: float) -> None:
        """Draw a node's box, with its name, release and additional roles."""
        top = y - 23
        height = 46
        self.elements.append(
            f'<rect class="card" x="{_MARGIN}" y="{top:g}" rx="6" width="{self.box_width:g}"'
            f' height="{height}"/><rect class="r-{section.role.value}" x="{_MARGIN}" y="{top:g}"'
            f' rx="3" width="6" height="{height}"/>'
        )
        self._draw_text(_MARGIN + 16, y - 4, row.name, "name")
        other_roles = [role for role in row.roles if role != section.role.value]
        details = [row.release, *([f"+ {', '.join(other_roles)}"] if other_roles else [])]
        self._draw_text(_MARGIN + 16, y + 14, " · ".join(details), "muted")

    def _draw_attachment(
        self, column: int, bus: NetworkBus, attachment: NetworkAttachment, y: float
    ) -> None:
        """Draw the dot where a node joins a network, with its addresses and its interface."""
        x = self.column_x[column] + 16
        purpose = bus.purpose.value
        fill = f"f-{purpose}" if attachment.addresses else "open"
        self.elements.append(f'<circle class="dot {purpose} {fill}" cx="{x:g}" cy="{y:g}" r="6"/>')
        for level, address in enumerate(reversed(attachment.addresses)):
            self._draw_text(x + 14, y - 7 - 14 * level, address, "mono")
        self._draw_text(x + 14, y + 16, attachment.interface, "mono muted")

    def _draw_legend(self, y: float) -> None:
        """Draw the legend in one row: the colour of each network purpose, then the two dots."""
        x: float = _MARGIN
        for purpose in dict.fromkeys(bus.purpose.value for bus in self.picture.buses):
            self.elements.append(_svg_line(x, y - 4, x + 22, y - 4, f"bus {purpose}"))
            self._draw_text(x + 30, y, f"{purpose} network", "muted")
            x += 48 + 7 * len(f"{purpose} network")
        for fill, label in (
            ("f-service", "has an address"),
            ("open", "no address: a bridge for virtual machines"),
        ):
            self.elements.append(
                f'<circle class="dot service {fill}" cx="{x + 6:g}" cy="{y - 4:g}" r="5"/>'
            )
            self._draw_text(x + 18, y, label, "muted")
            x += 40 + 7 * len(label)


def _header_lines(bus: NetworkBus) -> list[tuple[str, str]]:
    """Return the lines of a network's header box, each as (text, CSS class)."""
    lines = [(f"{bus.tag} · MTU {bus.mtu}", "muted")]
    lines += [(subnet, "mono") for subnet in bus.subnets]
    lines += [(f"gateway {gateway}", "mono muted") for gateway in bus.gateways]
    lines += [(f"{address} {vip}", "mono") for vip, address in bus.service_addresses]
    for vm_range in bus.vm_ranges:
        first, _, last = vm_range.partition(" – ")
        lines += [
            (f"VMs from {first}", "mono muted"),
            ("\N{NO-BREAK SPACE}" * 6 + f"to {last}", "mono muted"),
        ]
    return lines


def _column_width(
    bus: NetworkBus, header: Sequence[tuple[str, str]], rows: Sequence[NodeRow]
) -> float:
    """Return the width, in px, that a network's column needs for its header and its labels."""
    widest_px = max(len(label) for label, _ in header) * _MONO_CHAR_WIDTH + 24
    for row in rows:
        attachment = row.stop(bus.name)
        if attachment is not None:
            longest_label = max(len(text) for text in (attachment.interface, *attachment.addresses))
            widest_px = max(widest_px, longest_label * _MONO_CHAR_WIDTH + 36)
    return max(widest_px, len(bus.name) * _BOLD_CHAR_WIDTH + 24, 150) + 24


def _legend_width(picture: Picture) -> float:
    """Return the estimated width of the legend, in px."""
    purposes = {f"{bus.purpose.value} network" for bus in picture.buses}
    return sum(48 + 7 * len(label) for label in purposes) + sum(
        40 + 7 * len(label) for _, label in _DOT_LEGEND
    )


def _svg_line(x1: float, y1: float, x2: float, y2: float, css_class: str) -> str:
    return f'<line class="{css_class}" x1="{x1:g}" y1="{y1:g}" x2="{x2:g}" y2="{y2:g}"/>'

"""Show a site as an HTML page with the networks, nodes, disks, HA, SAN and fencing."""

from __future__ import annotations

from dataclasses import dataclass
from importlib import resources

import jinja2

from b2ct.show.picture import DiskSlice, NodeRow, Picture
from b2ct.show.svg import svg


@dataclass(frozen=True)
class DiskLayout:
    """A disk layout, with the nodes that have it."""

    names: tuple[str, ...]
    disk: str
    slices: tuple[DiskSlice, ...]

    @property
    def to_scale(self) -> bool:
        """Whether every size is known, so that a bar can be drawn."""
        return all(part.size for part in self.slices)

    @property
    def total(self) -> int:
        """The total size, in bytes, of the slices whose size is known."""
        return sum(part.size for part in self.slices)


def page_template(package: str) -> jinja2.Template:
    """Return the page.html.j2 of a package; it escapes all values."""
    return jinja2.Environment(
        autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True
    ).from_string(resources.files(package).joinpath("page.html.j2").read_text("utf-8"))


def html(picture: Picture) -> str:
    """Return a site's HTML page, which is self-contained and loads no external resources."""
    return page_template("b2ct.show").render(
        picture=picture, drawing=svg(picture, titled=False), layouts=_distinct_layouts(picture.rows)
    )


def _distinct_layouts(rows: tuple[NodeRow, ...]) -> list[DiskLayout]:
    """Return each distinct disk layout, with the names of the nodes that have it."""
    nodes_by_layout: dict[tuple[str, tuple[DiskSlice, ...]], list[str]] = {}
    for row in rows:
        for layout in row.layouts:
            nodes_by_layout.setdefault(layout, []).append(row.name)
    return [
        DiskLayout(tuple(names), disk, slices) for (disk, slices), names in nodes_by_layout.items()
    ]

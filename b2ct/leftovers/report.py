"""Leftovers as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

from b2ct.leftovers.model import Leftover, Unknown


def line(leftover: Leftover) -> str:
    """Return a leftover in one line."""
    tags = "  [access]" * leftover.access + "  [data]" * leftover.data
    detail = f"  {leftover.detail}" if leftover.detail else ""
    blocked = f"; it stays: {leftover.blocked}" if leftover.blocked else ""
    return f"{leftover.ident}{tags}{detail}{blocked}"


def text(leftovers: Iterable[Leftover], unknown: Iterable[Unknown], *, advice: bool = True) -> str:
    """Return a line for each leftover and for each node that did not tell; else nothing."""
    found = list(leftovers)
    lines = ["No longer in site.yml:", *(f"  {line(one)}" for one in found)] if found else []
    if advice and any(one.access for one in found):
        lines.append("b2ct deploy withdraws what is marked [access].")
    if advice and any(not one.access and not one.blocked for one in found):
        lines.append("b2ct prune removes leftovers.")
    lines += [f"Not searched for leftovers: {one.node}: {one.reason}" for one in unknown]
    return "".join(f"{one}\n" for one in lines)


def row(leftover: Leftover) -> dict[str, Any]:
    """Return a leftover for JSON."""
    return {"id": leftover.ident, **asdict(leftover)}


def as_json(leftovers: Iterable[Leftover], unknown: Iterable[Unknown]) -> dict[str, Any]:
    """Return the keys that every command adds to its JSON."""
    return {
        "leftovers": [row(one) for one in leftovers],
        "leftovers_unknown": [asdict(one) for one in unknown],
    }

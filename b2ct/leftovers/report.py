"""Leftovers as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

from b2ct.leftovers.model import Leftover, Unknown


def format_leftover(leftover: Leftover) -> str:
    """Return a one-line description of a leftover, something that site.yml no longer lists.

    ``[access]`` means that it still lets somebody in, and ``[data]`` that removing it destroys
    data.
    """
    tags = "  [access]" * leftover.access + "  [data]" * leftover.data
    detail = f"  {leftover.detail}" if leftover.detail else ""
    blocked = f"; it stays: {leftover.blocked}" if leftover.blocked else ""
    return f"{leftover.ident}{tags}{detail}{blocked}"


def format_report(
    leftovers: Iterable[Leftover], failures: Iterable[Unknown], *, advice: bool = True
) -> str:
    """Return a line for each leftover and for each node that could not be searched.

    With neither, return "". ``advice`` adds which commands deal with the leftovers.
    """
    listed = list(leftovers)
    lines = ["No longer in site.yml:"] if listed else []
    lines += [f"  {format_leftover(leftover)}" for leftover in listed]
    if advice and any(leftover.access for leftover in listed):
        lines.append("b2ct deploy withdraws what is marked [access].")
    if advice and any(not leftover.access and not leftover.blocked for leftover in listed):
        lines.append("b2ct prune removes leftovers.")
    lines += [
        f"Not searched for leftovers: {failure.node}: {failure.reason}" for failure in failures
    ]
    return "".join(f"{line}\n" for line in lines)


def leftover_json(leftover: Leftover) -> dict[str, Any]:
    """Return a leftover as a JSON object, with its ``id``."""
    return {"id": leftover.ident, **asdict(leftover)}


def as_json(leftovers: Iterable[Leftover], failures: Iterable[Unknown]) -> dict[str, Any]:
    """Return the keys about leftovers that every command adds to its JSON output."""
    return {
        "leftovers": [leftover_json(leftover) for leftover in leftovers],
        "leftovers_unknown": [asdict(failure) for failure in failures],
    }

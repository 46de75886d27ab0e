"""Reads the lists and templates in oned's XML."""

from __future__ import annotations

from typing import Any
from xml.etree.ElementTree import Element

from ..node.user_text import numbers_in


def ids_of(element: Element, path: str) -> list[int]:
    """Return the IDs of a list such as ``CLUSTERS/ID``."""
    return [
        object_id for child in element.findall(path) for object_id in numbers_in(child.text or "")
    ]


def attributes_of(element: Element | None) -> dict[str, Any]:
    """Return a ``<TEMPLATE>`` as a mapping: texts, mappings of texts, and lists of either."""
    attributes: dict[str, Any] = {}
    for child in () if element is None else element:
        value: Any = {inner.tag: inner.text or "" for inner in child} if len(child) else child.text
        value = "" if value is None else value
        if child.tag not in attributes:
            attributes[child.tag] = value
        elif isinstance(attributes[child.tag], list):
            attributes[child.tag].append(value)
        else:
            attributes[child.tag] = [attributes[child.tag], value]
    return attributes

"""The quota limits of a user or a group, as oned stores them."""

from __future__ import annotations

import math
import struct
from collections.abc import Mapping
from typing import Any
from xml.etree.ElementTree import Element

from ..node.client import OneError
from .template import compose
from .xml import attributes_of

_SPECIAL_VALUES = {"default": "-1", "unlimited": "-2"}
SPECIAL_NAMES = {value: keyword for keyword, value in _SPECIAL_VALUES.items()}
UNKNOWN_METRIC_HINT = (
    "oned keeps only its own metrics and those of QUOTA_VM_ATTRIBUTE in oned.conf; correct the name"
)
#: A pseudo-section for the ``VM`` entries that have ``CLUSTER_IDS``, which exist since OpenNebula
#: 7.
CLUSTER = "CLUSTER"
#: option -> (section of a quota template, kind of the limited object)
SECTIONS = {
    "vm": ("VM", None),
    "clusters": (CLUSTER, "cluster"),
    "datastores": ("DATASTORE", "datastore"),
    "networks": ("NETWORK", "network"),
    "images": ("IMAGE", "image"),
}


def unset_value(owner_kind: str, section: str) -> str:
    """Return the value that oned shows for a quota limit that nobody has set.

    That is -1 ("use the default") for a ``user`` or ``group``. It is -2 ("unlimited") for the
    ``default`` quota itself, and for per-cluster limits.
    """
    return _SPECIAL_VALUES[
        "unlimited" if owner_kind == "default" or section == CLUSTER else "default"
    ]


def current_limits(element: Element, section: str) -> dict[str, dict[str, str]]:
    """Return the limits in a quota section by object ID; the ID is "" in the VM section.

    Clusters that share their limits have a comma-separated list of IDs as their key.
    """
    limits = {}
    tag = "VM" if section == CLUSTER else section
    for quota in element.findall(f"{tag}_QUOTA/{tag}"):
        values = attributes_of(quota)
        object_id = values.pop("ID", "")
        clusters = values.pop("CLUSTER_IDS", "")
        if bool(clusters) == (section == CLUSTER):
            without_usage = {
                metric: value for metric, value in values.items() if not metric.endswith("_USED")
            }
            limits[clusters if tag == "VM" else object_id] = without_usage
    return limits


def quota_template(section: str, object_id: str, limits: Mapping[str, str]) -> str:
    """Return the template that sets a quota entry. oned resets each metric that it omits."""
    if section == CLUSTER:
        return compose({"VM": {**limits, "CLUSTER_IDS": object_id}})
    return compose({section: {**({"ID": object_id} if object_id else {}), **limits}})


def parse_limit(value: Any, option_name: str) -> str:  # noqa: ANN401 - YAML data
    """Convert a number, ``unlimited`` or ``default`` to oned's text, or raise OneError."""
    text = str(value).strip().lower()
    if text in _SPECIAL_VALUES:
        return _SPECIAL_VALUES[text]
    try:
        number = float(text)
    except ValueError:
        number = -1.0
    if not 0 <= number < math.inf or isinstance(value, bool):
        raise OneError(
            f"{option_name} {value!r} is not a valid limit", "write a number, unlimited or default"
        )
    return str(int(number)) if number == int(number) else text


def limits_equal(first: str, second: str) -> bool:
    """Return whether two limits are the same to oned."""
    try:
        return _round_like_oned(first) == _round_like_oned(second)
    except (ValueError, OverflowError):
        return first == second


def _round_like_oned(number: str) -> str:
    """Round as oned does: to a 32-bit float, which has seven digits, then to two decimals."""
    return f"{struct.unpack('f', struct.pack('f', float(number)))[0]:.2f}"

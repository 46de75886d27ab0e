"""The limits of a user or a group, as oned stores them."""

from __future__ import annotations

import math
import struct
from collections.abc import Mapping
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.template import compose
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import attributes_of

_WORDS = {"default": "-1", "unlimited": "-2"}
NAMES = {value: word for word, value in _WORDS.items()}
#: Stands for the entries of the section VM that have ``CLUSTER_IDS``; OpenNebula 7 has them.
CLUSTER = "CLUSTER"
#: option -> (section of a quota template, kind of the limited object)
SECTIONS = {
    "vm": ("VM", None),
    "clusters": (CLUSTER, "cluster"),
    "datastores": ("DATASTORE", "datastore"),
    "networks": ("NETWORK", "network"),
    "images": ("IMAGE", "image"),
}


def unset(whose: str, word: str) -> str:
    """Return the value of a limit that nobody has set, for a ``user``, ``group`` or ``default``."""
    return _WORDS["unlimited" if whose == "default" or word == CLUSTER else "default"]


def present(element: Element, word: str) -> dict[str, dict[str, str]]:
    """Return the present limits by object ID, which is empty for all virtual machines.

    Clusters that share their limits have their IDs with commas between them.
    """
    limits = {}
    section = "VM" if word == CLUSTER else word
    for part in element.findall(f"{section}_QUOTA/{section}"):
        values = attributes_of(part)
        ident = values.pop("ID", "")
        clusters = values.pop("CLUSTER_IDS", "")
        if bool(clusters) == (word == CLUSTER):
            kept = {k: v for k, v in values.items() if not k.endswith("_USED")}
            limits[clusters if section == "VM" else ident] = kept
    return limits


def entry(word: str, ident: str, limits: Mapping[str, str]) -> str:
    """Return the text that sets one entry. oned resets each metric that it does not contain."""
    if word == CLUSTER:
        return compose({"VM": {**limits, "CLUSTER_IDS": ident}})
    return compose({word: {**({"ID": ident} if ident else {}), **limits}})


def limit(value: Any, where: str) -> str:  # noqa: ANN401 - YAML data
    """Return a limit as oned takes it."""
    text = str(value).strip().lower()
    if text in _WORDS:
        return _WORDS[text]
    try:
        number = float(text)
    except ValueError:
        number = -1.0
    if not 0 <= number < math.inf or isinstance(value, bool):
        raise OneError(
            f"{where} {value!r} is not a valid limit", "write a number, unlimited or default"
        )
    return str(int(number)) if number == int(number) else text


def equal(one: str, other: str) -> bool:
    """Return whether two limits are the same to oned."""
    try:
        return _stored(one) == _stored(other)
    except (ValueError, OverflowError):
        return one == other


def _stored(number: str) -> str:
    """Round as oned does: to a float of 32 bits, which has seven digits, and to two decimals."""
    return f"{struct.unpack('f', struct.pack('f', float(number)))[0]:.2f}"

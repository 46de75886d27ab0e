"""The objects of a running OpenNebula beside the site's, as the role's modules compare them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.node.packing import script
from b2ct.node.user_text import read_xml

if TYPE_CHECKING:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import Comparison


def probe() -> str:
    """Return a program that asks oned for its pools, and prints them without what may be secret."""
    return script("oned_pools")


def read_answer(text: str) -> Element:
    """Return the pools that :func:`probe` has printed."""
    return read_xml(json.loads(text))


def compare(pools: Element, variables: Mapping[str, Any]) -> Comparison:
    """Compare oned's pools with the variables of a control node.

    :raises B2ctError: the vault is locked, so that a list is unknown; or the record is damaged.
    """
    from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import (
        LISTS,
        Comparison,
    )

    unknown = [kind for kind in LISTS if f"opennebula_objects_{kind}" not in variables]
    if unknown:
        raise B2ctError(
            f"the site's {unknown[0]} have attributes from the vault: give its password, and check"
            " the vault with b2ct check"
        )
    lists = {kind: variables[f"opennebula_objects_{kind}"] for kind in LISTS}
    try:
        return Comparison(Pools(pools), lists)
    except OneError as error:
        raise B2ctError(error.message, error.hint) from None

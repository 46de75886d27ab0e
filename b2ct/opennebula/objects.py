"""Compare a running OpenNebula's objects with the site's, the way the role's modules do."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.shared.node.client import OneError
from b2ct.shared.node.packing import script
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.opennebula.pools import Pools

if TYPE_CHECKING:
    from b2ct.shared.opennebula.record import SiteComparison


def pools_script() -> str:
    """Return a script that queries oned's pools and prints them without possible secrets."""
    return script("oned_pools")


def parse_pools(text: str) -> Element:
    """Parse the output of :func:`pools_script` into XML."""
    return read_xml(json.loads(text))


def compare(pools: Element, variables: Mapping[str, Any]) -> SiteComparison:
    """Compare the objects in oned's pools with those that the site's configuration defines.

    ``variables`` are a control node's Ansible variables. They have one list for each kind of
    object, but lack any list that needs values from a locked vault.

    :raises B2ctError: a list is missing, or b2ct's record of the objects it created is damaged.
    """
    from b2ct.shared.opennebula.record import (
        OBJECT_LISTS,
        SiteComparison,
    )

    missing_kinds = [kind for kind in OBJECT_LISTS if f"opennebula_objects_{kind}" not in variables]
    if missing_kinds:
        raise B2ctError(
            f"the site's {missing_kinds[0]} have attributes from the vault: give its password,"
            " and check the vault with b2ct check"
        )
    desired_objects = {kind: variables[f"opennebula_objects_{kind}"] for kind in OBJECT_LISTS}
    try:
        return SiteComparison(Pools(pools), desired_objects)
    except OneError as error:
        raise B2ctError(error.message, error.hint) from None

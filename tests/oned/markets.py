"""Marketplaces. They never have an appliance."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import World, check_name


def allocate(oned: Any, user: Any, text: str) -> int:
    template = oned.world.read_template(text)
    oned.world.may(user, "CREATE", "market")
    name = at.get(template, "NAME")
    check_name(name)
    oned.world.refuse_taken("market", name)
    at.take(template, "NAME")
    return oned.world.insert("market", user, name, template=template)


def xml(world: World, market: Any, extended: bool = True) -> str:
    return (
        f"<MARKETPLACE>{world.head(market)}<STATE>0</STATE>"
        f"<MARKET_MAD>{at.get(market['template'], 'MARKET_MAD')}</MARKET_MAD><ZONE_ID>0</ZONE_ID>"
        "<TOTAL_MB>0</TOTAL_MB><FREE_MB>0</FREE_MB><USED_MB>0</USED_MB><MARKETPLACEAPPS/>"
        f"{world.permissions(market)}{at.to_xml(market['template'])}</MARKETPLACE>"
    )

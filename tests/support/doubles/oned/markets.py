"""Marketplaces in the fake oned. An appliance is ready at once; its disk is not copied."""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import World, check_name, sha256


def allocate(oned: Any, user: Any, template_text: str) -> int:
    """Implement ``one.market.allocate`` and return the new marketplace's ID."""
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "market")
    name = attrs.get(template, "NAME")
    check_name(name)
    oned.world.refuse_taken("market", name)
    attrs.take(template, "NAME")
    return oned.world.insert("market", user, name, template=template)


def xml(world: World, market: Any, extended: bool = True) -> str:
    return (
        f"<MARKETPLACE>{world.head(market)}<STATE>0</STATE>"
        f"<MARKET_MAD>{attrs.get(market['template'], 'MARKET_MAD')}</MARKET_MAD>"
        f"<ZONE_ID>0</ZONE_ID>"
        "<TOTAL_MB>0</TOTAL_MB><FREE_MB>0</FREE_MB><USED_MB>0</USED_MB><MARKETPLACEAPPS/>"
        f"{world.permissions(market)}{attrs.to_xml(market['template'])}</MARKETPLACE>"
    )


def app_allocate(oned: Any, user: Any, template_text: str, market_id: int) -> int:
    """Implement ``one.marketapp.allocate``; SOURCE is the BASE_URL plus a hash of the name."""
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "marketapp")
    base_url = attrs.get(oned.world.get("market", market_id)["template"], "BASE_URL")
    name = attrs.take(template, "NAME")
    check_name(name)
    source = f"{base_url.rstrip('/')}/{sha256(name)[:32]}"
    return oned.world.insert("marketapp", user, name, market=market_id, source=source)


def app_xml(world: World, app: Any, extended: bool = True) -> str:
    return (
        f"<MARKETPLACEAPP>{world.head(app)}<REGTIME>0</REGTIME><ZONE_ID>0</ZONE_ID>"
        f"<ORIGIN_ID>-1</ORIGIN_ID><SOURCE>{app['source']}</SOURCE><MD5/><SIZE>0</SIZE>"
        "<DESCRIPTION/><VERSION>0.0</VERSION><FORMAT>raw</FORMAT><APPTEMPLATE64/>"
        f"<MARKETPLACE>{world.get('market', app['market'])['name']}</MARKETPLACE>"
        f"<MARKETPLACE_ID>{app['market']}</MARKETPLACE_ID><STATE>1</STATE><TYPE>1</TYPE>"
        f"{world.permissions(app)}{attrs.to_xml(app['template'])}</MARKETPLACEAPP>"
    )

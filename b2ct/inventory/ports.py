"""Names kept importable from where release 0.1.0 had them. b2ct does not use this module."""

from __future__ import annotations

from b2ct.model import Site
from b2ct.model.service import Ports

__all__ = ["Ports", "service_subnets", "site_subnets"]


def service_subnets(site: Site) -> tuple[str, ...]:
    """Return the subnets of the service network."""
    return site.service_subnets


def site_subnets(site: Site) -> tuple[str, ...]:
    """Return the subnets of all networks."""
    return site.subnets

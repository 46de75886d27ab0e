"""Pair the objects of a running OpenNebula with those that site.yml defines, for the checks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.opennebula.objects import compare
from b2ct.shared.opennebula.pools import Pools

if TYPE_CHECKING:
    from b2ct.shared.opennebula.record import SiteComparison

#: The XML tag of the objects in each ``opennebula_objects_*`` list.
XML_TAGS = {
    "clusters": "CLUSTER",
    "hosts": "HOST",
    "datastores": "DATASTORE",
    "networks": "VNET",
    "security_groups": "SECURITY_GROUP",
    "images": "IMAGE",
    "templates": "VMTEMPLATE",
    "groups": "GROUP",
    "users": "USER",
    "hooks": "HOOK",
    "backup_jobs": "BACKUPJOB",
}
REDEPLOY_HINT = "run the stage opennebula again"


def singular_kind(kind: str) -> str:
    """Return a list's name in the singular: ``security_groups`` gives ``security group``."""
    return kind.removesuffix("s").replace("_", " ")


class CloudObjects:
    """The objects that oned has (``pools``) and those that site.yml defines (``variables``)."""

    def __init__(self, pools: Element, variables: Mapping[str, Any]) -> None:
        self.pools = pools
        self.variables = variables

    @cached_property
    def objects(self) -> Pools:
        """Oned's objects, by kind and ID."""

        return Pools(self.pools)

    @cached_property
    def compared(self) -> SiteComparison:
        """The comparison of oned's objects, site.yml and the record of what b2ct created."""
        try:
            return compare(self.pools, self.variables)
        except B2ctError as error:
            raise AssertionError(f"{error}; {error.hint}" if error.hint else str(error)) from None

    def find(self, kind: str, name: str | None, owner: str | None = None) -> Element | None:
        """Return oned's object with this name, looked up as a deployment does; else None."""
        return self.objects.find(singular_kind(kind), name or "", owner or "")

    def names(self, kind: str, object_ids: Iterable[str | None]) -> list[str]:
        """Return the sorted names of the objects with these IDs; an unknown ID is kept."""
        name_by_id = {
            element.findtext("ID"): element.findtext("NAME")
            for element in self.pools.findall(XML_TAGS[kind])
        }
        return sorted(str(name_by_id.get(object_id, object_id)) for object_id in object_ids)

    def site_objects(self, kind: str) -> list[tuple[Mapping[str, Any], Element]]:
        """Return (site.yml's spec, oned's element) for each site object of a kind.

        The check fails if an object is missing in oned, unless its spec has a ``consent_hint``: a
        deployment adds such a hook to an existing cloud only with the admin's consent.
        """
        specs = self.variables.get(f"opennebula_objects_{kind}")
        assert specs is not None, (
            f"the site's {kind} have attributes from the vault: give its password, and check the"
            " vault with b2ct check"
        )
        pairs = [(spec, self.find(kind, spec["name"], spec.get("owner"))) for spec in specs]
        missing = [
            spec["name"]
            for spec, element in pairs
            if element is None and "consent_hint" not in spec
        ]
        assert not missing, (
            f"{kind.replace('_', ' ')} missing in OpenNebula: {', '.join(missing)}; {REDEPLOY_HINT}"
        )
        return [(spec, element) for spec, element in pairs if element is not None]

"""The objects of a running OpenNebula beside those of the site, for the checks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.opennebula.objects import compare

if TYPE_CHECKING:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import Comparison

#: The role's lists, and the tags of their objects.
TAGS = {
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
AGAIN = "run the stage opennebula again"


def noun(kind: str) -> str:
    """Return the word for one object of a list of the role."""
    return kind.removesuffix("s").replace("_", " ")


class Cloud:
    """The objects that oned has, and those that the site wants."""

    def __init__(self, pools: Element, variables: Mapping[str, Any]) -> None:
        self.pools = pools
        self.variables = variables

    @cached_property
    def objects(self) -> Pools:
        """Oned's objects, by kind and ID."""
        from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools

        return Pools(self.pools)

    @cached_property
    def compared(self) -> Comparison:
        """Both beside the record of what b2ct has made."""
        try:
            return compare(self.pools, self.variables)
        except B2ctError as error:
            raise AssertionError(f"{error}; {error.hint}" if error.hint else str(error)) from None

    def find(self, kind: str, name: str | None, owner: str | None = None) -> Element | None:
        """Return the object that a deployment takes for a name."""
        return self.objects.find(noun(kind), name or "", owner or "")

    def names(self, kind: str, numbers: Iterable[str | None]) -> list[str]:
        """Return the sorted names of objects."""
        known = {one.findtext("ID"): one.findtext("NAME") for one in self.pools.findall(TAGS[kind])}
        return sorted(str(known.get(number, number)) for number in numbers)

    def wanted(self, kind: str) -> list[tuple[Mapping[str, Any], Element]]:
        """Return the site's objects of a kind, each with that of oned; fail if one is missing."""
        listed = self.variables.get(f"opennebula_objects_{kind}")
        assert listed is not None, (
            f"the site's {kind} have attributes from the vault: give its password, and check the"
            " vault with b2ct check"
        )
        found = [(one, self.find(kind, one["name"], one.get("owner"))) for one in listed]
        missing = [
            one["name"] for one, there in found if there is None and "consent_hint" not in one
        ]
        assert not missing, (
            f"{kind.replace('_', ' ')} missing in OpenNebula: {', '.join(missing)}; {AGAIN}"
        )
        return [(one, there) for one, there in found if there is not None]

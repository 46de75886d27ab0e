"""Section ``marketplace``: users publish their disks as appliances."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.opennebula.cloud import CloudAcl, CloudName, Right
from b2ct.model.types import Model, size_between

_Space = Annotated[int, size_between(16 << 20, 1 << 50)]


class Marketplace(Model):
    """Anyone who reaches the front-end can download an appliance, without a login."""

    groups: tuple[CloudName, ...] = Field(
        min_length=1, description="OpenNebula groups whose members may publish"
    )
    size: _Space = Field(50 << 30, description="Maximum size of all appliances together")
    keep_free: _Space = Field(
        5 << 30, description="Free space that publishing must leave on the file system"
    )

    def acls(self) -> tuple[CloudAcl, ...]:
        """Return the ACL rules that let the groups publish appliances."""
        return tuple(
            CloudAcl(users=f"@{group}", resources=("MARKETPLACEAPP",), rights=(Right.CREATE,))
            for group in dict.fromkeys(self.groups)
        )

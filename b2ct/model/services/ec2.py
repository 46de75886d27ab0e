"""Section ``ec2``: an EC2 interface for HTCondor, boto3 and other clients of Amazon's cloud."""

from __future__ import annotations

from pydantic import Field

from b2ct.model.opennebula.cloud import CloudUser
from b2ct.model.types import Model


class Ec2(Model):
    """Who may use the EC2 API, besides workers with ``started_by: ec2``."""

    users: tuple[CloudUser, ...] = Field(
        min_length=1,
        description="Names from opennebula.users; their secret keys are in vault_ec2_secrets",
    )

"""Section ``clouds``: where the batch queue starts workers when its own are busy."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import HOURS
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, Size, Url, matching

_Count = Annotated[int, Field(ge=1), NOT_A_BOOLEAN]
_Value = str | int | bool
_Structure = dict[str, _Value | list[_Value] | dict[str, _Value]]


class CloudKind(StrEnum):
    """The interface of a cloud."""

    OPENNEBULA = "opennebula"
    EC2 = "ec2"


class OtherCloud(Model):
    """An account in another cloud. Its workers are a partition of Slurm with the same name."""

    kind: CloudKind = Field(description="Its interface")
    endpoint: Url = Field(description="HTTPS address of that interface")
    authority: (
        Annotated[
            str,
            matching(
                r"^(?:-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----\s*)+$",
                "a certificate in PEM form, as a YAML block: |",
            ),
        ]
        | None
    ) = Field(None, description="Certificate of its own authority; else the public ones count")
    region: Annotated[
        str, matching(r"^[a-z0-9]+(?:-[a-z0-9]+)*$", "a region such as eu-west-1")
    ] = Field("one", description="For EC2: its region")
    user: CloudName = Field(description="The user there; for EC2, the ID of the access key")
    type: CloudName = Field(description="Template of the workers there; for EC2, the instance type")
    image: CloudName | None = Field(
        None,
        description="Name of their image there, by default the last of b2ct workers send-image;"
        " for EC2, its ID",
    )
    parameters: dict[str, _Value | _Structure | list[_Value | _Structure]] = Field(
        default_factory=dict,
        description="For EC2: further parameters of RunInstances as boto3 names them, such as"
        " SubnetId",
    )
    overflow_of: SectionName = Field(description="The workers of Slurm whose jobs it takes")
    cpu: _Count | None = Field(None, description="Processors of one; else as those workers have")
    memory: Size | None = Field(None, description="Memory of one; else as those workers have")
    number: _Count = Field(description="How many may exist at a time")
    hours_per_month: Annotated[int, Field(ge=1), NOT_A_BOOLEAN, HOURS] = Field(
        description="Hours of all its machines in a month (UTC), after which they are removed"
    )
    operator_can_read_all_jobs_and_homes: bool = Field(
        False,
        description="Your consent: its operator can read the key of the queue, and so act as each"
        " of its users, and as Slurm on the controller",
    )

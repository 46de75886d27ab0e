"""Section ``clouds``: remote clouds for bursting, used when the local workers are busy."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Annotated
from urllib.parse import SplitResult, urlsplit

from pydantic import Field

from b2ct.model.marks import HOURS
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, Size, Url, matching

_Count = Annotated[int, Field(ge=1), NOT_A_BOOLEAN]
_Value = str | int | bool
_Structure = dict[str, _Value | list[_Value] | dict[str, _Value]]
#: The host names of EC2 in botocore's endpoint rules.
_AMAZON_ENDPOINT = re.compile(
    r"https://ec2(?:-fips)?\.(?:(?P<region>[a-z0-9-]+)\.)?(?:amazonaws\.com(?:\.cn)?|api\.aws)(?:[:/]|$)"
)


class CloudKind(StrEnum):
    """The interface of a cloud."""

    OPENNEBULA = "opennebula"
    EC2 = "ec2"


class OtherCloud(Model):
    """A remote cloud account. Its workers form a Slurm partition of the same name."""

    kind: CloudKind = Field(description="The cloud's API")
    endpoint: Url = Field(description="HTTPS URL of that API")
    authority: (
        Annotated[
            str,
            matching(
                r"^(?:-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----\s*)+$",
                "a certificate in PEM form, as a YAML block: |",
            ),
        ]
        | None
    ) = Field(None, description="Certificate of its private CA; default: the public CAs")
    region: Annotated[
        str, matching(r"^[A-Za-z0-9]+(?:-[A-Za-z0-9]+)*$", "a region such as eu-west-1")
    ] = Field("one", description="For EC2: its region; for Amazon, that of the endpoint")
    user: CloudName = Field(description="User in that cloud; for EC2, the access key ID")
    type: CloudName = Field(description="Worker template in that cloud; for EC2, the instance type")
    image: CloudName | None = Field(
        None,
        description="Worker image name, by default the latest from b2ct workers send-image; for"
        " EC2, the image ID",
    )
    parameters: dict[str, _Value | _Structure | list[_Value | _Structure]] = Field(
        default_factory=dict,
        description="For EC2: additional RunInstances parameters in boto3's spelling, such as"
        " SubnetId",
    )
    overflow_of: SectionName = Field(description="The Slurm worker type whose jobs it takes")
    cpu: _Count | None = Field(None, description="CPUs per VM; default: as for overflow_of")
    memory: Size | None = Field(None, description="Memory per VM; default: as for overflow_of")
    number: _Count = Field(description="Maximum number of VMs at once")
    hours_per_month: Annotated[int, Field(ge=1), NOT_A_BOOLEAN, HOURS] = Field(
        description="Hours that its VMs may run in total per month (UTC) before they are removed"
    )
    operator_can_read_all_jobs_and_homes: bool = Field(
        False,
        description="Your consent: its operator can read the munge key, and so act as any queue"
        " user, and as Slurm on the controller",
    )

    @property
    def endpoint_parts(self) -> SplitResult | None:
        """The parts of the endpoint's URL; None if its host is malformed."""
        try:
            return urlsplit(self.endpoint)
        except ValueError:
            return None

    @property
    def amazon_region(self) -> str | None:
        """The region of an endpoint at Amazon; None for other endpoints.

        Amazon's endpoint without a region in its name is us-east-1.
        """
        match = _AMAZON_ENDPOINT.match(self.endpoint.lower())
        return (match["region"] or "us-east-1") if match else None

    @property
    def signing_region(self) -> str:
        """The region for which requests are signed. Amazon accepts only the endpoint's."""
        return self.amazon_region or self.region

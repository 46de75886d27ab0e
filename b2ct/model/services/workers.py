"""Section ``workers``: virtual machines that an organisation starts and fills with its jobs."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import HOURS
from b2ct.model.opennebula.cloud import Attributes, CloudName
from b2ct.model.services.cache import BELLE_REPOSITORIES, CvmfsRepository
from b2ct.model.types import NOT_A_BOOLEAN, Model, Size

#: The CVMFS repositories that the jobs of an organisation need.
ORGANISATIONS: Final = {"belle": BELLE_REPOSITORIES}

_Count = Annotated[int, Field(ge=1), NOT_A_BOOLEAN]


class StartedBy(StrEnum):
    """What starts workers when there are jobs."""

    DIRAC = "dirac"
    SLURM = "slurm"
    EC2 = "ec2"


class WorkerSize(Model):
    """Size of one worker."""

    cpu: _Count = Field(description="Processors; DIRAC can read whole numbers only")
    memory: Size = Field(description="Memory, such as 16GiB")
    disk: Size = Field(description="Disk, at least as large as the image")


class Workers(Model):
    """Workers of one kind. In OpenNebula, their template and their user have this name, too."""

    organisation: CloudName = Field(description="Whose jobs they run; OpenNebula's group")
    repositories: tuple[CvmfsRepository, ...] | None = Field(
        None, description="CVMFS repositories of its jobs; b2ct knows those of belle"
    )
    image: CloudName = Field(description="Image that they boot from, of opennebula.images")
    size: WorkerSize = Field(description="Size of one worker")
    number: _Count = Field(description="How many may exist at a time")
    lifetime_hours: Annotated[int, Field(ge=1, le=8760), NOT_A_BOOLEAN, HOURS] = Field(
        96, description="Hours after which a worker is removed, whatever it does"
    )
    started_by: StartedBy = Field(StartedBy.DIRAC, description="What starts them")
    opportunistic: bool = Field(
        False,
        description="Whether they only fill free room, and are removed with their jobs when another"
        " machine waits for it",
    )
    network: CloudName = Field(description="Virtual network that they are connected to")
    own_network: bool = Field(
        False, description="Whether no other user of OpenNebula gets an address in that network"
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Further attributes of the template, as OpenNebula names them",
    )

    @property
    def needed_repositories(self) -> tuple[str, ...]:
        """The CVMFS repositories of its jobs."""
        if self.repositories is not None:
            return self.repositories
        return ORGANISATIONS.get(self.organisation, ())

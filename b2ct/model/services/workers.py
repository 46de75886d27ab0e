"""Section ``workers``: the VMs that an organisation starts to run its jobs."""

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

    cpu: _Count = Field(description="CPUs; DIRAC accepts only whole numbers")
    memory: Size = Field(description="Memory, such as 16GiB")
    disk: Size = Field(description="Disk, at least as large as the image")


class Workers(Model):
    """A worker type. Its OpenNebula template and user get the same name."""

    organisation: CloudName = Field(
        description="Organisation whose jobs they run; becomes an OpenNebula group"
    )
    repositories: tuple[CvmfsRepository, ...] | None = Field(
        None, description="CVMFS repositories for its jobs; those of belle are built in"
    )
    image: CloudName = Field(description="Boot image, from opennebula.images")
    size: WorkerSize = Field(description="Size of one worker")
    number: _Count = Field(description="Maximum number of workers at once")
    lifetime_hours: Annotated[int, Field(ge=1, le=8760), NOT_A_BOOLEAN, HOURS] = Field(
        96, description="Hours after which a worker is removed, even if busy"
    )
    started_by: StartedBy = Field(StartedBy.DIRAC, description="What starts the workers")
    opportunistic: bool = Field(
        False,
        description="Whether they only backfill free capacity, and are preempted with their jobs"
        " when another VM needs it",
    )
    network: CloudName = Field(description="The workers' virtual network")
    own_network: bool = Field(
        False, description="Whether to keep other OpenNebula users off that network"
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Additional OpenNebula template attributes",
    )

    @property
    def needed_repositories(self) -> tuple[str, ...]:
        """The CVMFS repositories for the jobs: those set here, or else the organisation's."""
        if self.repositories is not None:
            return self.repositories
        return ORGANISATIONS.get(self.organisation, ())

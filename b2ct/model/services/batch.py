"""Section ``batch``: the Slurm controller whose nodes are virtual machines of the cloud."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from b2ct.model.machines.general import Admin
from b2ct.model.marks import MINUTES
from b2ct.model.types import NOT_A_BOOLEAN, HostName, Model, SectionName

#: Homes of the users of the queue; the controller and its workers share this folder.
BATCH_HOMES: Final = "/srv/batch"


class BatchUser(Admin):
    """A person who submits jobs: an account on the controller, without sudo."""

    group: SectionName | None = Field(None, description="The person's group in batch.shares")


class Batch(Model):
    """The queue of the workers with ``started_by: slurm``. Without such workers there is none."""

    node: HostName | None = Field(
        None, description="The control node that runs it; the first one if not named"
    )
    users: tuple[BatchUser, ...] = Field((), description="Who may submit jobs")
    shares: dict[SectionName, Annotated[int, Field(ge=1, le=1_000_000), NOT_A_BOOLEAN]] = Field(
        default_factory=dict,
        description="Groups and their shares of the workers, such as {belle: 3, theory: 1};"
        " without any, jobs start in the order of their submission",
    )
    idle_minutes: Annotated[int, Field(ge=1, le=1440), NOT_A_BOOLEAN, MINUTES] = Field(
        10, description="Minutes without a job after which a worker is removed"
    )
    settings: dict[str, str | int] = Field(
        default_factory=dict, description="Further settings of slurm.conf, as Slurm names them"
    )

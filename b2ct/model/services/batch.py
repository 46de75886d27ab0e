"""Section ``batch``: the Slurm controller whose nodes are virtual machines of the cloud."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import MINUTES
from b2ct.model.nodes.general import Admin
from b2ct.model.types import NOT_A_BOOLEAN, HostName, Model, SectionName

#: The home directories of the queue's users; the controller and its workers share this folder.
BATCH_HOMES: Final = "/srv/batch"


class BatchUser(Admin):
    """A job submitter, with an account on the Slurm controller but no sudo."""

    group: SectionName | None = Field(None, description="The person's group in batch.shares")


class Batch(Model):
    """The Slurm queue, which exists only if there are workers with ``started_by: slurm``."""

    node: HostName | None = Field(
        None, description="Control node for the Slurm controller; default: the first"
    )
    users: tuple[BatchUser, ...] = Field((), description="Users who may submit jobs")
    shares: dict[SectionName, Annotated[int, Field(ge=1, le=1_000_000), NOT_A_BOOLEAN]] = Field(
        default_factory=dict,
        description="Fair shares by group, such as {belle: 3, theory: 1}; without any, jobs start"
        " in submission order",
    )
    idle_minutes: Annotated[int, Field(ge=1, le=1440), NOT_A_BOOLEAN, MINUTES] = Field(
        10, description="Minutes without a job before a worker is removed"
    )
    settings: dict[str, str | int] = Field(
        default_factory=dict, description="Additional slurm.conf settings"
    )

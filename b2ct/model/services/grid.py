"""Section ``grid``: an ARC compute element (CE) that submits grid jobs to the batch queue."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from b2ct.model.networks.addresses import AnySubnet
from b2ct.model.services.batch import BATCH_HOMES
from b2ct.model.types import DomainName, Model, SectionName, matching

#: The working directories of grid jobs, inside the export that the workers mount.
GRID_JOBS: Final = f"{BATCH_HOMES}/.grid"
GRID_CERTIFICATE: Final = "grid"

_CLAIM: Final = r"[A-Za-z0-9_.:/@+=~%|#-]+"
_Claim = Annotated[str, matching(rf"^{_CLAIM}$", "one value of a token, without spaces, * or $")]
_Issuer = Annotated[str, matching(rf"^https://{_CLAIM}$", "the issuer's URL, with https://")]
_Name = Annotated[
    str, matching(r"^[a-z][a-z0-9_]{0,26}$", "up to 27 of a-z, 0-9 and _, a letter first")
]


class GridAccount(Model):
    """Maps the tokens that have all of the given claims to a local account and a partition."""

    name: _Name = Field(description="Jobs run as the account `grid-NAME`, which cannot log in")
    issuer: _Issuer = Field(description="The token's `iss`, exactly, with any trailing slash")
    group: _Claim | None = Field(
        None, description="A group or role in the token's `wlcg.groups`, such as /belle/pilots"
    )
    scope: _Claim | None = Field(None, description="A scope of the token, such as compute.create")
    audience: _Claim | None = Field(
        None, description="The token's `aud`; default: the CE's URL without its path"
    )
    partition: SectionName = Field(description="The Slurm worker type that runs the jobs")
    share: SectionName | None = Field(None, description="The account's group in batch.shares")

    @property
    def login(self) -> str:
        """Name of the Unix account."""
        return f"grid-{self.name}"


class Grid(Model):
    """ARC-CE 7 on the Slurm controller, which needs Debian 13."""

    accounts: tuple[GridAccount, ...] = Field(
        min_length=1, description="Who may submit jobs; the first entry that matches a token counts"
    )
    name: DomainName | None = Field(
        None, description="Public DNS name of the CE; default: the controller's"
    )
    clients: tuple[AnySubnet, ...] = Field(
        (), description="Subnets that may connect to the CE; default: all"
    )
    banned: tuple[_Claim, ...] = Field((), description="Token subjects (`sub`) that are refused")

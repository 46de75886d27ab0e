"""Section ``mariadb``: OpenNebula's database."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from b2ct.model.types import NOT_A_BOOLEAN, HostName, Model, Size, matching, section


class DatabaseMode(StrEnum):
    """How many servers hold the database."""

    SINGLE = "single"
    GALERA = "galera"


class DatabaseBackup(Model):
    """Scheduled database dumps."""

    time: Annotated[str, matching(r"^([01][0-9]|2[0-3]):[0-5][0-9]$", "a time such as 02:30")] = (
        Field("02:30", description="Time of the daily dump")
    )
    keep: Annotated[int, Field(ge=1, le=366), NOT_A_BOOLEAN] = Field(
        14, description="Number of dumps to keep"
    )


class MariaDb(Model):
    """OpenNebula's database, by default on the control nodes."""

    mode: DatabaseMode = Field(
        DatabaseMode.SINGLE,
        description="single: one server; galera: a cluster in which every server holds and"
        " commits all data",
    )
    nodes: tuple[HostName, ...] = Field(
        (),
        description="Database servers; default: the first control node, or all control nodes with"
        " galera",
    )
    arbitrator: HostName | None = Field(
        None,
        description="galera only: a voting node without data (garbd), for an even number of"
        " servers",
    )
    buffer_pool: Size = Field(256 << 20, description="InnoDB buffer pool size")
    backup: DatabaseBackup = section(DatabaseBackup, "The daily dumps")

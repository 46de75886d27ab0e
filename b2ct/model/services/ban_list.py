"""Section ``ban_list``: ban users from an externally maintained list."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS
from b2ct.model.types import NOT_A_BOOLEAN, HttpsUrl, Model


class BanList(Model):
    """The front-end fetches the list every five minutes."""

    url: HttpsUrl = Field(description="URL of a text file with one login or subject DN per line")
    max_age_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        7, description="Days after which a stale list still bans, but no longer unbans"
    )

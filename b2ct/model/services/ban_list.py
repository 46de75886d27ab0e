"""Section ``ban_list``: bans from a list that somebody else keeps."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS
from b2ct.model.types import NOT_A_BOOLEAN, HttpsUrl, Model


class BanList(Model):
    """The front-end fetches the list every five minutes."""

    url: HttpsUrl = Field(description="Address of a text with one login or subject in each line")
    max_age_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        7, description="An older list still bans, but lifts no ban"
    )

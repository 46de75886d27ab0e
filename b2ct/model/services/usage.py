"""Section ``usage``: accounting of the VMs' resource use, its prices, and APEL reporting."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Annotated, Final

from pydantic import BeforeValidator, Field

from b2ct.model.marks import DAYS
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.model.types import NOT_A_BOOLEAN, DomainName, Model, decimal_comma_problem, matching

#: The folder of the accounting data, on the active front-end.
STORE_FOLDER: Final = f"{ONEADMIN_HOME}/b2ct"
MONTH: Final = r"^2[0-9]{3}-(0[1-9]|1[0-2])$"
_Name = Annotated[
    str, matching(r"^[A-Za-z0-9][A-Za-z0-9_.-]*$", "a name of letters, digits, _, . and -", 255)
]
_File = Annotated[str, matching(r"^(/[A-Za-z0-9_.+-]+)+$", "a path from /, without blanks")]
_Month = Annotated[str, matching(MONTH, "a month such as 2027-01")]
_PRICE_PATTERN: Final = r"^([0-9]{1,9}(\.[0-9]{1,20})?|\.[0-9]{1,20})$"
_PriceText = Annotated[str, matching(_PRICE_PATTERN, "a decimal number such as 0.025")]


def _parse_price(value: object) -> Decimal | None:
    """Parse a price exactly. The loader passes the text of the file, not YAML's float."""
    if value is None:
        return None  # the loader reports this as an empty value
    text = str(value).strip()
    if comma_problem := decimal_comma_problem(text):
        raise ValueError("; ".join(comma_problem))
    if not re.fullmatch(_PRICE_PATTERN, text):
        raise ValueError(
            f"{text[:40]!r} is not a price; write it like 0.025, without sign, exponent or"
            " currency, and with at most 9 digits before the point and 20 after it"
        )
    return Decimal(text)


_Price = Annotated[Decimal, BeforeValidator(_parse_price, json_schema_input_type=_PriceText)]


class Apel(Model):
    """Cloud accounting records for EGI, sent nightly by APEL's ssmsend."""

    site: _Name = Field(description="The site's name in EGI's configuration database")
    server: DomainName = Field(description="EGI's message service")
    since: _Month = Field(
        description="First month to report; it must not have been reported by another program"
    )
    organisations: dict[CloudName, _Name] = Field(
        min_length=1, description="OpenNebula groups to report, each with its VO name"
    )
    hepscore: Annotated[float, Field(gt=0, lt=10000, strict=True)] | None = Field(
        None, description="HEPscore23 per virtual CPU"
    )
    certificate: _File = Field(
        "/etc/grid-security/hostcert-ssm.pem",
        description="File on the control nodes with the certificate registered at EGI",
    )
    key: _File = Field(
        "/etc/grid-security/hostkey-ssm.pem", description="Its private key, readable by oneadmin"
    )


class Rates(Model):
    """The prices from one month (UTC) until the next month that has an entry."""

    core_hour: _Price = Field(description="Price of one virtual CPU for an hour; 0 if free")
    memory_gib_hour: _Price = Field(description="Price of one GiB of memory for an hour; 0 if free")


class Prices(Model):
    """Prices for the costs in ``b2ct usage``."""

    currency: Annotated[str, matching(r"^[A-Z]{3}$", "a currency code such as EUR")] = Field(
        description="Currency of all prices, such as EUR"
    )
    since: dict[_Month, Rates] = Field(
        min_length=1,
        description="Prices by their first month, such as"
        " `2027-01: {core_hour: 0.02, memory_gib_hour: 0.005}`",
    )

    def rates_in(self, month: str) -> Rates | None:
        """Return the prices of a month; None before the first entry."""
        start_months = [start_month for start_month in self.since if start_month <= month]
        return self.since[max(start_months)] if start_months else None


class Usage(Model):
    """Accounting of wall time, CPU time and memory for all VMs, on the front-end."""

    purge_after_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] | None = Field(
        None,
        description="Days until terminated, accounted VMs are purged from OpenNebula's database;"
        " default: never",
    )
    apel: Apel | None = Field(None, description="APEL reporting to EGI; off by default")
    prices: Prices | None = Field(None, description="Prices for cost reports; off by default")

"""The site's marketplace and its appliances.

Only fields that oned or its driver sets are read. An appliance's attributes belong to its owner.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from .pools import read_pool
from .user_text import text_of

MARKET_NAME = "community"
FOLDER = "/var/lib/one/marketplace"
#: Attributes of the marketplace, in bytes. The driver gets them with each appliance.
SIZE = "B2CT_SIZE"
KEEP_FREE = "B2CT_KEEP_FREE"
#: The attribute of an endorsed image that names the appliance's owner.
AUTHOR = "B2CT_AUTHOR"
#: ``STATE`` of an appliance (include/MarketPlaceApp.h).
READY = "1"
#: From generate_image_hash in libfs.sh.
FILE_NAME = re.compile("[0-9a-f]{32}")


def find_market(query_oned: "Callable[..., Element]") -> "Element | None":
    """Return the site's marketplace, found by its folder in case an admin renamed it."""
    markets = query_oned("one.marketpool.info")
    return markets.find(f"MARKETPLACE[UID='0']/TEMPLATE[PUBLIC_DIR='{FOLDER}']/..")


def read_appliances(query_oned: "Callable[..., Element]", market: Element) -> "list[Element]":
    """Return the appliances of a marketplace, except those that are too large to read."""
    pool = read_pool(query_oned, "one.marketapppool.info", lambda *_: None)
    return [app for app in pool if text_of(app, "MARKETPLACE_ID") == text_of(market, "ID")]


def file_name(appliance: Element) -> str:
    """Return the file name of an appliance's disk; an empty string if it has no disk."""
    name = text_of(appliance, "SOURCE").rpartition("/")[2]
    return name if FILE_NAME.fullmatch(name) else ""


def disk_sizes(folder: Path) -> "dict[str, int]":
    """Return the size in bytes of each appliance disk in a folder, by file name."""
    sizes = {}
    for path in folder.glob("*"):
        with suppress(FileNotFoundError):  # its owner has just deleted it
            if FILE_NAME.fullmatch(path.name):
                sizes[path.name] = path.stat().st_size
    return sizes

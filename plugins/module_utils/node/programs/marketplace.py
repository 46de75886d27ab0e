"""Register the site's marketplace, and offer only the appliances of users who are not banned.

nginx serves a folder of links, because it cannot see whether an appliance is disabled.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from .. import appliances, rounds
from ..bans import Bans
from ..causes import Cause, Problem
from ..client import MERGE, Client
from ..pools import read_pool
from ..user_text import number_of, text_of, write_template
from ..vms import MINE

NAME = "marketplace"
PAUSE_S = 15
#: In the unit's RuntimeDirectory, so nothing is served while this program is stopped.
LINKS_DIR = "/run/b2ct-marketplace/public"
#: For chmod: -1 keeps the owner's three rights.
_OWNER_ONLY = (-1, -1, -1, 0, 0, 0, 0, 0, 0)


def register(oned: Client, settings: "dict[str, Any]") -> Element:
    """Create or update the marketplace, and return it."""
    attributes = {
        "MARKET_MAD": "http",
        "PUBLIC_DIR": appliances.FOLDER,
        "BASE_URL": settings["url"].rstrip("/") + "/marketplace/",
        appliances.SIZE: str(settings["size"]),
        appliances.KEEP_FREE: str(settings["keep_free"]),
    }
    market = appliances.find_market(oned.info)
    if market is None:
        template = write_template({"NAME": appliances.MARKET_NAME, **attributes})
        market_id = oned.call("one.market.allocate", template)
        return oned.info("one.market.info", market_id)
    if any(text_of(market, f"TEMPLATE/{key}") != value for key, value in attributes.items()):
        oned.call("one.market.update", number_of(market, "ID"), write_template(attributes), MERGE)
    return market


def unregister() -> None:
    """Remove the marketplace and its appliances from oned, for `b2ct prune`."""
    oned = Client()
    market = appliances.find_market(oned.info)
    if market is not None:
        oned.call("one.market.enable", number_of(market, "ID"), False)  # drops the appliances
        oned.call("one.market.delete", number_of(market, "ID"))


def run_round(oned: Client, settings: "dict[str, Any]") -> "Iterator[str]":
    """Sync the download links, withdraw banned users' appliances; yield the problems."""
    market = register(oned, settings)
    banned = Bans.read(oned.info).names()
    disk_sizes = appliances.disk_sizes(Path(appliances.FOLDER))
    all_apps = appliances.read_appliances(oned.info, market)
    ready = [app for app in all_apps if text_of(app, "STATE") == appliances.READY]
    offered = {appliances.file_name(app) for app in ready if text_of(app, "UNAME") not in banned}
    # Keep this order, so that a user's broken appliance can make only the last step fail.
    _sync_links(offered - {""})
    if banned:
        _unshare_images(oned, banned)
    for app in ready:
        app_id = number_of(app, "ID")
        if text_of(app, "UNAME") in banned:
            oned.call("one.marketapp.unlock", app_id)  # an owner's lock blocks oneadmin, too
            oned.call("one.marketapp.enable", app_id, False)
            print(f"appliance {app_id} is withdrawn: its owner is banned")
        elif not Path(appliances.FOLDER, appliances.file_name(app)).exists():
            yield f"appliance {app_id} has no file; restore it, or: onemarketapp delete {app_id}"
    # An orphaned file is only reported: it may be the only copy, as after restoring an older
    # database.
    for name in sorted(disk_sizes.keys() - {appliances.file_name(app) for app in all_apps}):
        advice = f"{appliances.FOLDER}/{name} takes space but has no appliance; move or delete it"
        yield Problem(advice, Cause.LIMIT)


def _sync_links(names: "set[str]") -> None:
    """Make the served folder contain symlinks to exactly these appliance files."""
    links = Path(LINKS_DIR)
    links.mkdir(0o711, exist_ok=True)
    present = {link.name for link in links.iterdir()}
    for name in present - names:
        (links / name).unlink()
    for name in names - present:
        (links / name).symlink_to(Path(appliances.FOLDER, name))


def _unshare_images(oned: Client, banned: "set[str]") -> None:
    """Make the endorsed images of banned authors private.

    An endorsed image belongs to oneadmin, and names the owner of its appliance as the author. It is
    not disabled, because oned cannot disable an image that a VM uses.
    """
    for image in read_pool(oned.info, "one.imagepool.info", lambda *_: None, MINE):
        is_shared = any(
            text_of(image, f"PERMISSIONS/{scope}_U") == "1" for scope in ("GROUP", "OTHER")
        )
        if is_shared and text_of(image, f"TEMPLATE/{appliances.AUTHOR}") in banned:
            image_id = number_of(image, "ID")
            oned.call("one.image.chmod", image_id, *_OWNER_ONLY)
            print(f"image {image_id} is withdrawn: its author is banned")


def main() -> int:
    """Keep the marketplace registered and its offers current, until the service is stopped."""
    settings = rounds.settings_of(NAME)
    rounds.run_forever(NAME, lambda: run_round(Client(), settings), PAUSE_S)

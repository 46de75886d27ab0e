"""Watch and alter the emulated BMCs during an installation."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest

from tests.support.doubles.bmc_fixtures import MACS, BmcSite


def resets(bmc_site: BmcSite) -> list[str]:
    """Return the type of each reset request that the BMCs have received, in order."""
    return [request.split()[-1] for request in bmc_site.bmcs.changes if ".Reset" in request]


def watch_insertions(bmc_site: BmcSite, then=lambda _, respond: respond()) -> list[str]:
    """Return a list that fills with the URL of each ISO that is inserted into a BMC's drive.

    ``then`` produces every response. It gets the request, and a function that returns the normal
    response.
    """
    iso_urls: list[str] = []

    def change(request, respond):
        if request.path.endswith("InsertMedia"):
            iso_urls.append(request.json["Image"])
        return then(request, respond)

    bmc_site.bmcs.change = change
    return iso_urls


def assert_clean(bmc_site: BmcSite, iso_urls: list[str]) -> None:
    """Assert that the ISO is ejected, not set to boot, no longer served, and deleted."""
    for name in MACS:
        assert bmc_site.bmcs.cd(name) == ""
        assert bmc_site.bmcs.system(name).get("boot_device") != "Cd"
    assert iso_urls
    for url in map(urlsplit, iso_urls):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((url.hostname, url.port))
    assert not list(bmc_site.folder.glob("boards/b2ct-install-*"))


def edit_answers(bmc_site: BmcSite, collection: str, **values: object) -> None:
    """Imitate another BMC model: override fields in the resources of a Redfish collection."""

    def change(request, respond):
        response = previous(request, respond)
        if request.method == "GET" and request.path.split("/")[-2] == collection:
            response.set_data(json.dumps(response.json | values))
        return response

    previous = bmc_site.bmcs.change
    bmc_site.bmcs.change = change

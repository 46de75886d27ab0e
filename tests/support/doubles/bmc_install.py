"""Watch and alter the emulated BMCs during an installation."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest

from tests.support.doubles.bmc_fixtures import MACS, Room


def resets(room: Room) -> list[str]:
    return [one.split()[-1] for one in room.boards.changes if ".Reset" in one]


def watch_insertions(room: Room, then=lambda _, answer: answer()) -> list[str]:
    """Return the list that receives the addresses of the ISO."""
    addresses: list[str] = []

    def change(request, answer):
        if request.path.endswith("InsertMedia"):
            addresses.append(request.json["Image"])
        return then(request, answer)

    room.boards.change = change
    return addresses


def assert_clean(room: Room, addresses: list[str]) -> None:
    """No drive has the ISO, no server would start from it, and nobody serves or keeps it."""
    for name in MACS:
        assert room.boards.cd(name) == ""
        assert room.boards.system(name).get("boot_device") != "Cd"
    assert addresses
    for url in map(urlsplit, addresses):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((url.hostname, url.port))
    assert not list(room.folder.glob("boards/b2ct-install-*"))


def edit_answers(room: Room, part: str, **values: object) -> None:
    """Let the board be of another make: change the resources of a collection."""

    def change(request, answer):
        response = previous(request, answer)
        if request.method == "GET" and request.path.split("/")[-2] == part:
            response.set_data(json.dumps(response.json | values))
        return response

    previous = room.boards.change
    room.boards.change = change

"""Take and restore the backups of given days."""

from __future__ import annotations

import json

import pytest

from tests.support.maintain.restore import Shelf


@pytest.fixture
def take(day, monkeypatch):
    """Return a function that makes a backup, and one that lets the commands find it."""

    def use(shelf):
        monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: shelf)
        return shelf

    def save(name="1"):
        day.file.unlink(missing_ok=True)
        day.save()
        with day.bench.running() as running:
            shelf = Shelf(running)
        shelf.name = name
        return use(shelf)

    save.use = use
    return save


def run(day, *words, code=0):
    day.events.clear()
    done = json.loads(day.bench.b2ct("restore", "--json", *words, code=code).stdout)
    return "\n".join([*done["obstacles"], *done["problems"], *done["notes"]])

"""A store with the program that fills it, and the command that reports it."""

import contextlib
import json
import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.node.programs import usage as program
from b2ct.remote.hosts import CommandResult
from tests.support.doubles.oned.year import HOUR, MONTHS, Machine, Past, Run
from tests.support.sites.site_texts import BASE


class Store:
    def __init__(self, path):
        self.path = path
        self.program = program
        self.db = self.program.open_store(str(path))
        self.db.execute("PRAGMA synchronous = OFF")

    def count(self, past, *times):
        for past.now in times:
            self.program.UsageCollector(self.db, past, past.now).run()

    def __call__(self, query):
        return self.db.execute(query).fetchall()

    @property
    def totals(self):
        return self("SELECT sum(stop - start), round(sum(cpu_s), 2) FROM span")[0]


@pytest.fixture
def store(tmp_path):
    made = Store(tmp_path / "usage.db")
    yield made
    made.db.close()


@pytest.fixture
def stand_in(tmp_path, monkeypatch):
    """Return a function that puts a Python program on the PATH."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def write(name, text):
        (tmp_path / name).write_text(f"#!{sys.executable} -S\nimport os, sys\n{text}")
        (tmp_path / name).chmod(0o755)

    return write


@pytest.fixture
def usage(store, tmp_path, monkeypatch):
    """Return a function that runs the command. The first machine ended before the first count."""
    at = MONTHS[2]
    old = Machine(0, [Run(MONTHS[0], MONTHS[0] + HOUR)])
    store.count(Past([old, Machine(1, [Run(at - HOUR, at + 2 * HOUR)])]), at + 3 * HOUR)

    def open_cloud(loaded, *_):
        answer = CommandResult(0, json.dumps(store.program.monthly_totals(store.db)))
        hosts = SimpleNamespace(site=loaded.site, run=lambda *_, **__: answer)
        return contextlib.nullcontext((hosts, SimpleNamespace(name="control1")))

    monkeypatch.setattr("b2ct.opennebula.frontend.open_cloud", open_cloud)
    monkeypatch.chdir(tmp_path)
    Path("site.yml").write_text(BASE + "usage: {}\n")
    return lambda *words: CliRunner().invoke(main, ["usage", "site.yml", *words])

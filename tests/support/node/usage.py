"""A usage database, the node program that fills it, and the ``b2ct usage`` command."""

import contextlib
import json
import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.remote.hosts import CommandResult
from b2ct.shared.node.programs import usage as program
from tests.support.doubles.oned.year import HOUR, MONTH_STARTS, QemuRun, ScriptedOned, ScriptedVm
from tests.support.sites.site_texts import BASE


class UsageStore:
    """A usage database; call it with an SQL query to get the rows."""

    def __init__(self, path):
        self.path = path
        self.program = program
        self.db = self.program.open_store(str(path))
        self.db.execute("PRAGMA synchronous = OFF")

    def count(self, oned, *times):
        """Run the usage program against a scripted oned at each of these times.

        The loop sets the scripted oned's clock, ``oned.now``, directly.
        """
        for oned.now in times:
            self.program.UsageCollector(self.db, oned, oned.now).run()

    def __call__(self, query):
        return self.db.execute(query).fetchall()

    @property
    def totals(self):
        """The total run time and the total CPU time of all VMs, in seconds."""
        return self("SELECT sum(stop - start), round(sum(cpu_s), 2) FROM span")[0]


@pytest.fixture
def store(tmp_path):
    usage_store = UsageStore(tmp_path / "usage.db")
    yield usage_store
    usage_store.db.close()


@pytest.fixture
def install_fake_program(tmp_path, monkeypatch):
    """Return a function that puts a Python program on the PATH."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def write(name, source):
        (tmp_path / name).write_text(f"#!{sys.executable} -S\nimport os, sys\n{source}")
        (tmp_path / name).chmod(0o755)

    return write


@pytest.fixture
def run_usage(store, tmp_path, monkeypatch):
    """Return a function that runs ``b2ct usage`` on a store with two VMs.

    VM 0 ran for an hour in January, before counting began. VM 1 ran for three hours around the
    start of March.
    """
    march_first = MONTH_STARTS[2]
    early_vm = ScriptedVm(0, [QemuRun(MONTH_STARTS[0], MONTH_STARTS[0] + HOUR)])
    store.count(
        ScriptedOned(
            [early_vm, ScriptedVm(1, [QemuRun(march_first - HOUR, march_first + 2 * HOUR)])]
        ),
        march_first + 3 * HOUR,
    )

    def open_cloud(loaded, *_):
        """Fake the connection to the front-end: every command returns the monthly totals."""
        result = CommandResult(0, json.dumps(store.program.monthly_totals(store.db)))
        hosts = SimpleNamespace(site=loaded.site, run=lambda *_, **__: result)
        return contextlib.nullcontext((hosts, SimpleNamespace(name="control1")))

    monkeypatch.setattr("b2ct.opennebula.frontend.open_cloud", open_cloud)
    monkeypatch.chdir(tmp_path)
    Path("site.yml").write_text(BASE + "usage: {}\n")
    return lambda *arguments: CliRunner().invoke(main, ["usage", "site.yml", *arguments])

"""The costs of `b2ct usage` against the real oned's showback: `make real-showback-test`."""

from __future__ import annotations

import contextlib
import json
import os
import re
import sqlite3
import sys
import time
from collections import defaultdict
from decimal import Decimal
from types import SimpleNamespace

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.node.client import Client
from b2ct.node.programs.usage import UsageCollector, monthly_totals, open_store
from b2ct.node.vms import ALL
from b2ct.remote.hosts import CommandResult
from tests.opennebula.alone import RealCloud, isolate
from tests.support.pages import section
from tests.support.project.page_sites import site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

CORE_HOUR = Decimal("0.0235")
GIB_HOUR = Decimal("0.00512")
SETTINGS = {
    "DB": {"BACKEND": "sqlite", "TIMEOUT": 2500},
    "SHOWBACK_ONLY_RUNNING": "YES",
    "DEFAULT_COST": {"CPU_COST": str(CORE_HOUR), "MEMORY_COST": str(GIB_HOUR / 1024)},
}
PRICES = f"2000-01: {{core_hour: {CORE_HOUR}, memory_gib_hour: {GIB_HOUR}}}"
#: A VM that runs through four steps runs in at least three months.
STEP_S = 16 * 86400 + 1234
HOLD = True
#: The group that may create VMs.
USERS = 1
#: STATE and LCM_STATE.
RUNNING = ("3", "3")
SUSPENDED = ("5", "0")
DONE = ("6", "0")
OFF = ("8", "0")
#: Group, user, CPU, VCPU and MEMORY. Only the last VM has fewer CPUs than virtual ones.
MACHINES = (
    ("belle", "ada", 2, 2, 4096),
    ("belle", "ada", 1, 1, 1500),
    ("belle", "emmy", 1, 1, 768),
    ("alice", "grace", 3, 3, 2048),
    ("alice", "overcommitted", 1, 4, 1024),
)


def act(oned, action, state, *numbers):
    """Bring VMs into a state, and leave them there until oned's clock has moved on."""

    def state_of(number):
        machine = oned.info("one.vm.info", number)
        return machine.findtext("STATE"), machine.findtext("LCM_STATE")

    for number in numbers:
        if action == "deploy":
            oned.call("one.vm.deploy", number, 0, False, 0, "")
        else:
            oned.call("one.vm.action", action, number)
    until(action, lambda: {state_of(number) for number in numbers} == {state}, pause_s=0.2)
    second = int(time.time())
    until("the next second", lambda: time.time() >= second + 1)


def run_machines(oned):
    groups = {name: oned.call("one.group.allocate", name) for name in ("alice", "belle")}
    for group, user in dict.fromkeys(machine[:2] for machine in MACHINES):
        oned.call("one.user.allocate", user, "a-long-password", "core", [groups[group], USERS])
    for _, user, cpu, vcpu, memory in MACHINES:
        owner = Client(login=f"{user}:a-long-password", timeout=120)
        owner.call("one.vm.allocate", f"CPU={cpu}\nVCPU={vcpu}\nMEMORY={memory}", HOLD)
    act(oned, "deploy", RUNNING, 0, 1, 2, 3, 4)
    act(oned, "poweroff", OFF, 1, 2)
    act(oned, "suspend", SUSPENDED, 3)
    oned.call("one.vm.resize", 2, "CPU=2\nVCPU=2\nMEMORY=3072", False)
    act(oned, "resume", RUNNING, 1, 2, 3)
    act(oned, "terminate-hard", DONE, 0, 1, 2, 3, 4)


def stretch_history(file, now):
    """Move the times in oned's history records ``STEP_S`` apart; return the first of them."""
    times = re.compile(r"(?<=TIME>)[1-9]\d{9}")
    with contextlib.closing(sqlite3.connect(file, timeout=60)) as database, database:
        records = database.execute("SELECT rowid, stime, etime, body FROM history").fetchall()
        seconds = {int(second) for *_, body in records for second in times.findall(body)}
        moved = {old: now - n * STEP_S for n, old in enumerate(sorted(seconds, reverse=True))}
        for row, start, end, body in records:
            stretched = times.sub(lambda found: str(moved[int(found[0])]), body)
            database.execute(
                "UPDATE history SET stime = ?, etime = ?, body = ? WHERE rowid = ?",
                (moved[start], end and moved[end], stretched, row),
            )
    return min(moved.values())


@pytest.fixture(scope="module")
def counted(tmp_path_factory):
    """oned's showback records by month, group and user; and b2ct's sums of the same history."""
    folder = tmp_path_factory.mktemp("cloud")
    with RealCloud(folder, {"oned.conf": SETTINGS}) as cloud:
        cloud.start(1, mariadb=False)
        run_machines(cloud.oned)
        ended = int(time.time())
        begun = stretch_history(cloud.one / "var/one.db", ended)
        cloud.oned.call("one.vmpool.calculateshowback", -1, -1, -1, -1)
        showback = defaultdict(list)
        for record in cloud.oned.info("one.vmpool.showback", ALL, -1, -1, -1, -1):
            month = f"{record.findtext('YEAR')}-{record.findtext('MONTH'):0>2}"
            showback[month, record.findtext("GNAME"), record.findtext("UNAME")].append(record)
        with contextlib.closing(open_store(str(folder / "usage.db"))) as store:
            UsageCollector(store, cloud.oned, ended).run(since=begun)
            return SimpleNamespace(showback=dict(showback), sums=json.dumps(monthly_totals(store)))


@pytest.fixture
def costs(counted, tmp_path, monkeypatch):
    """Return a function that runs `b2ct usage` with some prices. Only SSH is replaced."""
    options = (
        "--yes --release debian-13 --domain example.org --admin ada --disk only --dns 192.0.2.53"
    )
    site = tmp_path / "torino/site.yml"
    new = CliRunner().invoke(
        main, ["new", str(site.parent), *options.split(), "--ssh-key", SSH_KEY]
    )
    assert new.exit_code == 0, new.output
    written = site.read_text()
    text = section("optional/track-usage-and-idle-vms.md", "Set prices and report costs (showback)")
    how_to = yaml.safe_load(next(site_yaml_blocks(text)))

    def open_cloud(loaded, *_):
        answer = CommandResult(0, counted.sums)
        hosts = SimpleNamespace(site=loaded.site, run=lambda *_, **__: answer)
        return contextlib.nullcontext((hosts, SimpleNamespace(name="control1")))

    def run(prices):
        how_to["usage"]["prices"]["since"] = yaml.safe_load(f"{{{prices}}}")
        site.write_text(written + yaml.safe_dump(how_to))
        rows = json.loads(CliRunner().invoke(main, ["usage", str(site), "--json"]).stdout)["rows"]
        return {(row["month"], row["organisation"], row["user"]): row["cost"] for row in rows}

    monkeypatch.setattr("b2ct.opennebula.frontend.open_cloud", open_cloud)
    return run


def total(records, field):
    return sum(Decimal(record.findtext(field)) for record in records)


def assert_agreement(costs, showback, factor=1):
    """oned rounds each VM's month to cents, and b2ct each user's."""
    assert showback
    for key, records in showback.items():
        own = Decimal(costs.get(key, 0))
        expected = total(records, "TOTAL_COST") * factor
        print(*key, f"b2ct {own}, showback {expected}")
        assert abs(own - expected) <= Decimal("0.005") * (len(records) * factor + 1), key


def comparable(showback):
    return {key: records for key, records in showback.items() if key[2] != "overcommitted"}


def test_each_user_s_months_cost_the_same(counted, costs):
    found = costs(PRICES)
    assert found.keys() <= counted.showback.keys()
    assert len({month for month, _, _ in found}) >= 3
    records = [record for records in counted.showback.values() for record in records]
    assert total(records, "RHOURS") < total(records, "HOURS"), "no VM was off"
    assert_agreement(found, comparable(counted.showback))


def test_a_new_price_leaves_the_earlier_months_as_showback_has_them(counted, costs):
    showback = comparable(counted.showback)
    change = sorted({month for month, _, _ in showback})[1]
    doubled = f"{change}: {{core_hour: {CORE_HOUR * 2}, memory_gib_hour: {GIB_HOUR * 2}}}"
    found = costs(f"{PRICES}, {doubled}")
    assert_agreement(found, {key: showback[key] for key in showback if key[0] < change})
    assert_agreement(found, {key: showback[key] for key in showback if key[0] >= change}, 2)


def test_showback_charges_cpu_where_b2ct_charges_vcpu(counted, costs):
    keys = counted.showback.keys() - comparable(counted.showback).keys()
    records = [record for key in keys for record in counted.showback[key]]
    found = costs(PRICES)
    expected = 4 * total(records, "CPU_COST") + total(records, "MEMORY_COST")
    assert expected > 2 * total(records, "TOTAL_COST")
    own = sum(Decimal(found.get(key, 0)) for key in keys)
    assert abs(own - expected) <= Decimal("0.03") * len(records)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"  # showback's months are in oned's time zone
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))

"""Compare the costs of `b2ct usage` with the real oned's showback: `make real-showback-test`."""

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
from b2ct.remote.hosts import CommandResult
from b2ct.shared.node.client import Client
from b2ct.shared.node.programs.usage import UsageCollector, monthly_totals, open_store
from b2ct.shared.node.vms import ALL
from tests.opennebula.alone import RealCloud, isolate
from tests.support.pages import section
from tests.support.project.page_sites import site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

CORE_HOUR_PRICE = Decimal("0.0235")
GIB_HOUR_PRICE = Decimal("0.00512")
ONED_CONF = {
    "DB": {"BACKEND": "sqlite", "TIMEOUT": 2500},
    "SHOWBACK_ONLY_RUNNING": "YES",
    "DEFAULT_COST": {"CPU_COST": str(CORE_HOUR_PRICE), "MEMORY_COST": str(GIB_HOUR_PRICE / 1024)},
}
PRICES = f"2000-01: {{core_hour: {CORE_HOUR_PRICE}, memory_gib_hour: {GIB_HOUR_PRICE}}}"
#: The simulated time between two VM actions. Four such steps span at least three months.
STEP_S = 16 * 86400 + 1234
HOLD = True
#: The group that may create VMs.
USERS_GROUP = 1
#: STATE and LCM_STATE.
RUNNING = ("3", "3")
SUSPENDED = ("5", "0")
DONE = ("6", "0")
POWEROFF = ("8", "0")
#: Group, user, CPU, VCPU and MEMORY. Only the last VM is overcommitted (CPU below VCPU).
VMS = (
    ("belle", "ada", 2, 2, 4096),
    ("belle", "ada", 1, 1, 1500),
    ("belle", "emmy", 1, 1, 768),
    ("alice", "grace", 3, 3, 2048),
    ("alice", "overcommitted", 1, 4, 1024),
)


def apply_action(oned, action, state, *vm_ids):
    """Apply an action to VMs, and wait until they have ``state``, a (STATE, LCM_STATE) pair.

    Then wait for the next second, so that each action has its own time in oned's history.
    """

    def state_of(vm_id):
        vm = oned.info("one.vm.info", vm_id)
        return vm.findtext("STATE"), vm.findtext("LCM_STATE")

    for vm_id in vm_ids:
        if action == "deploy":
            oned.call("one.vm.deploy", vm_id, 0, False, 0, "")
        else:
            oned.call("one.vm.action", action, vm_id)
    until(action, lambda: {state_of(vm_id) for vm_id in vm_ids} == {state}, pause_s=0.2)
    second = int(time.time())
    until("the next second", lambda: time.time() >= second + 1)


def run_vm_lifecycles(oned):
    """Create the owners and their VMs; run, pause, resize, resume and terminate the VMs."""
    groups = {name: oned.call("one.group.allocate", name) for name in ("alice", "belle")}
    for group, user in dict.fromkeys(vm[:2] for vm in VMS):
        oned.call(
            "one.user.allocate", user, "a-long-password", "core", [groups[group], USERS_GROUP]
        )
    for _, user, cpu, vcpu, memory in VMS:
        owner = Client(login=f"{user}:a-long-password", timeout=120)
        owner.call("one.vm.allocate", f"CPU={cpu}\nVCPU={vcpu}\nMEMORY={memory}", HOLD)
    apply_action(oned, "deploy", RUNNING, 0, 1, 2, 3, 4)
    apply_action(oned, "poweroff", POWEROFF, 1, 2)
    apply_action(oned, "suspend", SUSPENDED, 3)
    oned.call("one.vm.resize", 2, "CPU=2\nVCPU=2\nMEMORY=3072", False)
    apply_action(oned, "resume", RUNNING, 1, 2, 3)
    apply_action(oned, "terminate-hard", DONE, 0, 1, 2, 3, 4)


def stretch_history(database_file, now):
    """Spread the times in oned's VM history ``STEP_S`` apart, and return the earliest.

    The latest time becomes ``now``. This turns a test run of seconds into months of usage.
    """
    time_pattern = re.compile(r"(?<=TIME>)[1-9]\d{9}")
    with contextlib.closing(sqlite3.connect(database_file, timeout=60)) as database, database:
        records = database.execute("SELECT rowid, stime, etime, body FROM history").fetchall()
        seconds = {int(second) for *_, body in records for second in time_pattern.findall(body)}
        new_times = {old: now - n * STEP_S for n, old in enumerate(sorted(seconds, reverse=True))}
        for row_id, start, end, body in records:
            stretched = time_pattern.sub(lambda match: str(new_times[int(match[0])]), body)
            database.execute(
                "UPDATE history SET stime = ?, etime = ?, body = ? WHERE rowid = ?",
                (new_times[start], end and new_times[end], stretched, row_id),
            )
    return min(new_times.values())


@pytest.fixture(scope="module")
def accounting(tmp_path_factory):
    """Run the VMs through months of simulated history, and return both accounts of it.

    ``showback`` holds oned's records by (month, group, user). ``sums`` is the JSON of the monthly
    totals from b2ct's usage collector.
    """
    folder = tmp_path_factory.mktemp("cloud")
    with RealCloud(folder, {"oned.conf": ONED_CONF}) as cloud:
        cloud.start(1, mariadb=False)
        run_vm_lifecycles(cloud.oned)
        ended_at = int(time.time())
        started_at = stretch_history(cloud.one_location / "var/one.db", ended_at)
        cloud.oned.call("one.vmpool.calculateshowback", -1, -1, -1, -1)
        showback = defaultdict(list)
        for record in cloud.oned.info("one.vmpool.showback", ALL, -1, -1, -1, -1):
            month = f"{record.findtext('YEAR')}-{record.findtext('MONTH'):0>2}"
            showback[month, record.findtext("GNAME"), record.findtext("UNAME")].append(record)
        with contextlib.closing(open_store(str(folder / "usage.db"))) as store:
            UsageCollector(store, cloud.oned, ended_at).run(since=started_at)
            return SimpleNamespace(showback=dict(showback), sums=json.dumps(monthly_totals(store)))


@pytest.fixture
def costs_for(accounting, tmp_path, monkeypatch):
    """Return a function that runs `b2ct usage` with the given prices, as YAML entries.

    That function returns the costs by (month, group, user). Only SSH is mocked: it returns the
    totals of the ``accounting`` fixture.
    """
    options = (
        "--yes --release debian-13 --domain example.org --admin ada --disk only --dns 192.0.2.53"
    )
    site = tmp_path / "torino/site.yml"
    result = CliRunner().invoke(
        main, ["new", str(site.parent), *options.split(), "--ssh-key", SSH_KEY]
    )
    assert result.exit_code == 0, result.output
    site_text = site.read_text()
    text = section("optional/track-usage-and-idle-vms.md", "Set prices and report costs (showback)")
    documented_settings = yaml.safe_load(next(site_yaml_blocks(text)))

    def open_cloud(loaded, *_):
        ssh_result = CommandResult(0, accounting.sums)
        hosts = SimpleNamespace(site=loaded.site, run=lambda *_, **__: ssh_result)
        return contextlib.nullcontext((hosts, SimpleNamespace(name="control1")))

    def run(prices):
        documented_settings["usage"]["prices"]["since"] = yaml.safe_load(f"{{{prices}}}")
        site.write_text(site_text + yaml.safe_dump(documented_settings))
        rows = json.loads(CliRunner().invoke(main, ["usage", str(site), "--json"]).stdout)["rows"]
        return {(row["month"], row["organisation"], row["user"]): row["cost"] for row in rows}

    monkeypatch.setattr("b2ct.opennebula.frontend.open_cloud", open_cloud)
    return run


def sum_field(records, field):
    return sum(Decimal(record.findtext(field)) for record in records)


def assert_costs_match(costs, showback, factor=1):
    """Assert that b2ct's costs equal showback's times ``factor``, apart from rounding.

    oned rounds to cents per VM and month, and b2ct per user and month.
    """
    assert showback
    for key, records in showback.items():
        actual = Decimal(costs.get(key, 0))
        expected = sum_field(records, "TOTAL_COST") * factor
        print(*key, f"b2ct {actual}, showback {expected}")
        assert abs(actual - expected) <= Decimal("0.005") * (len(records) * factor + 1), key


def without_overcommitted(showback):
    """Return the showback records without the user whose VM has CPU below VCPU.

    oned charges that VM by CPU and b2ct by VCPU, so their costs differ.
    """
    return {key: records for key, records in showback.items() if key[2] != "overcommitted"}


def test_monthly_cost_per_user_matches_showback(accounting, costs_for):
    """`b2ct usage` and oned agree on a history of at least three months, with stopped VMs.

    RHOURS counts only the running hours. The overcommitted VM is left out, because oned charges it
    by CPU and b2ct by VCPU.
    """
    b2ct_costs = costs_for(PRICES)
    assert b2ct_costs.keys() <= accounting.showback.keys()
    assert len({month for month, _, _ in b2ct_costs}) >= 3
    records = [record for records in accounting.showback.values() for record in records]
    assert sum_field(records, "RHOURS") < sum_field(records, "HOURS"), "no VM was off"
    assert_costs_match(b2ct_costs, without_overcommitted(accounting.showback))


def test_doubled_price_applies_only_from_its_month_onwards(accounting, costs_for):
    """b2ct matches oned's showback in the first month, and charges twice as much after it.

    Only b2ct's prices are doubled. The keys are (month, group, user).
    """
    showback = without_overcommitted(accounting.showback)
    second_month = sorted({month for month, _, _ in showback})[1]
    doubled_prices = (
        f"{second_month}:"
        f" {{core_hour: {CORE_HOUR_PRICE * 2}, memory_gib_hour: {GIB_HOUR_PRICE * 2}}}"
    )
    b2ct_costs = costs_for(f"{PRICES}, {doubled_prices}")
    assert_costs_match(
        b2ct_costs, {key: showback[key] for key in showback if key[0] < second_month}
    )
    assert_costs_match(
        b2ct_costs, {key: showback[key] for key in showback if key[0] >= second_month}, 2
    )


def test_showback_charges_cpu_where_b2ct_charges_vcpu(accounting, costs_for):
    """The overcommitted VM has CPU=1 and VCPU=4, so b2ct charges four times its CPU cost."""
    overcommitted_keys = (
        accounting.showback.keys() - without_overcommitted(accounting.showback).keys()
    )
    records = [record for key in overcommitted_keys for record in accounting.showback[key]]
    b2ct_costs = costs_for(PRICES)
    expected = 4 * sum_field(records, "CPU_COST") + sum_field(records, "MEMORY_COST")
    assert expected > 2 * sum_field(records, "TOTAL_COST")
    actual = sum(Decimal(b2ct_costs.get(key, 0)) for key in overcommitted_keys)
    assert abs(actual - expected) <= Decimal("0.03") * len(records)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"  # showback's months are in oned's time zone
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))

"""APEL's records. The stand-ins follow ssm2.py of SSM 4.0 and schemas/cloud.sql of APEL 2.5."""

import time
from collections import Counter

import pytest

from b2ct.node.programs import apel
from tests.support.ansible import role_settings
from tests.support.doubles.oned.year import (
    DAY,
    END,
    MONTH_STARTS,
    START,
    QemuRun,
    ScriptedOned,
    ScriptedVm,
    random_year_of_vms,
)
from tests.support.node.apel import SETTINGS

SSMSEND = """
import configparser, pathlib
config = configparser.ConfigParser()
config.read(sys.argv[2])
for number, file in enumerate(pathlib.Path(config["messaging"]["path"]).iterdir()):
    if os.environ["FAULT"] == "down":
        sys.exit(1)
    with open(sys.argv[0] + ".received", "a") as received:
        received.write(file.read_text().split("APEL-cloud-message: v0.4\\n")[1])
    if os.environ["FAULT"] == "no answer" and number:
        sys.exit(1)
    file.unlink()
"""


@pytest.fixture
def send(store, install_fake_program, monkeypatch):
    install_fake_program("ssmsend", SSMSEND)
    monkeypatch.setattr(apel, "BATCH_SIZE", 3)

    def run(fault="", **settings):
        monkeypatch.setenv("FAULT", fault)
        return apel.send(store.db, role_settings.settings("apel", usage_apel=SETTINGS | settings))

    return run


def received(folder):
    texts = (folder / "ssmsend.received").read_text().split("%%\n")[:-1]
    return [dict(line.split(": ") for line in text.splitlines()) for text in texts]


def summary(folder, key="WallDuration"):
    kept = {}
    before = Counter()
    sums = Counter()
    for one in received(folder):
        at = one["EndTime" if one["Status"] == "completed" else "RecordCreateTime"]
        kept[one["VMUUID"], time.strftime("%Y-%m", time.gmtime(int(at)))] = one
    for (machine, month), one in sorted(kept.items()):
        sums[month, one["FQAN"].split("/")[1]] += int(one[key]) - before[machine]
        before[machine] = int(one[key])
    return sums


def test_failures_lose_nothing_and_count_nothing_twice(store, send, tmp_path):
    past = ScriptedOned(random_year_of_vms(80, 4), interval=DAY)
    true = Counter()
    for number, fault in enumerate(["", "down", "no answer"] * 3, 1):
        store.count(past, START + number * 40 * DAY)
        assert bool(send(fault)) == bool(fault)
    store.count(past, END)
    assert send() == 0
    assert send("down", hepscore=12.5) == 0, "nothing is due"
    for (month, group, _), sums in past.true_usage().items():
        true[month, group] += sums["wall"] * (group != "theory")
    assert summary(tmp_path) == true
    store("DELETE FROM sent")  # as after a restore
    assert send(site="RENAMED") == 0
    assert summary(tmp_path) == true


def test_months_and_organisations_get_their_own(store, send, tmp_path):
    past = ScriptedOned(
        [ScriptedVm(7, [QemuRun(START, MONTH_STARTS[2], 0.25)], ("belle", "%%"))], interval=3600
    )
    store.count(past, MONTH_STARTS[1] + DAY)
    past.vms[0].owner = ("alice", "grace")
    store.count(past, MONTH_STARTS[2] + 60)
    send(since="2025-02")
    cpu = {("2025-02", "belle"): DAY / 2, ("2025-02", "alice"): 27 * DAY / 2}
    assert summary(tmp_path, "CpuDuration") == cpu
    assert [one["Status"] for one in received(tmp_path)] == ["completed"] * 2
    with pytest.raises(SystemExit, match="since 2025-02 was sent already"):
        send(since="2025-03")


@pytest.mark.parametrize(("delay", "status"), [(7200, "completed"), (3 * DAY, "started")])
def test_the_status_in_a_closed_month_stays(store, send, tmp_path, delay, status):
    past = ScriptedOned([ScriptedVm(7, [QemuRun(START, START + 2 * DAY)])])
    for now in (START + DAY, MONTH_STARTS[1] + delay):
        store.count(past, now)
        send()
    assert [one["Status"] for one in received(tmp_path)] == ["started", status]
    assert summary(tmp_path) == {("2025-01", "belle"): 2 * DAY}

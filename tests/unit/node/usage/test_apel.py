"""APEL records. The fakes follow ssm2.py of SSM 4.0 and schemas/cloud.sql of APEL 2.5."""

import time
from collections import Counter

import pytest

from b2ct.shared.node.programs import apel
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

FAKE_SSMSEND = """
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
def send_records(store, install_fake_program, monkeypatch):
    """Return a function that sends the due records through a fake, optionally failing ssmsend."""
    install_fake_program("ssmsend", FAKE_SSMSEND)
    monkeypatch.setattr(apel, "BATCH_SIZE", 3)

    def run(fault="", **settings):
        monkeypatch.setenv("FAULT", fault)
        return apel.send(store.db, role_settings.settings("apel", usage_apel=SETTINGS | settings))

    return run


def received_records(folder):
    """Return the records that the fake ssmsend has received, as dictionaries."""
    texts = (folder / "ssmsend.received").read_text().split("%%\n")[:-1]
    return [dict(line.split(": ") for line in text.splitlines()) for text in texts]


def monthly_sums(folder, key="WallDuration"):
    """Sum one field by month and organisation, as the APEL server does.

    The values are cumulative per VM, and only a VM's last record of each month counts.
    """
    latest_records = {}
    previous_totals = Counter()
    sums = Counter()
    for record in received_records(folder):
        timestamp = record["EndTime" if record["Status"] == "completed" else "RecordCreateTime"]
        latest_records[record["VMUUID"], time.strftime("%Y-%m", time.gmtime(int(timestamp)))] = (
            record
        )
    for (vm_uuid, month), record in sorted(latest_records.items()):
        sums[month, record["FQAN"].split("/")[1]] += int(record[key]) - previous_totals[vm_uuid]
        previous_totals[vm_uuid] = int(record[key])
    return sums


def test_failed_sends_neither_lose_nor_double_count_usage(store, send_records, tmp_path):
    """Over a simulated year, ssmsend also fails before or after it delivers a batch.

    ``send_records`` returns the exit code. The group ``theory`` is not configured, so it is not
    reported. Sending everything again must not change the server's sums.
    """
    past = ScriptedOned(random_year_of_vms(80, 4), interval=DAY)
    expected = Counter()
    for step, fault in enumerate(["", "down", "no answer"] * 3, 1):
        store.count(past, START + step * 40 * DAY)
        assert bool(send_records(fault)) == bool(fault)
    store.count(past, END)
    assert send_records() == 0
    assert send_records("down", hepscore=12.5) == 0, "nothing is due"
    for (month, group, _), sums in past.true_usage().items():
        expected[month, group] += sums["wall"] * (group != "theory")
    assert monthly_sums(tmp_path) == expected
    store("DELETE FROM sent")  # as after a restore
    assert send_records(site="RENAMED") == 0
    assert monthly_sums(tmp_path) == expected


def test_usage_is_split_by_month_and_by_owning_organisation(store, send_records, tmp_path):
    """The VM uses half a CPU, and changes from belle to alice after 1 February.

    Only February is sent. The user name ``%%`` is APEL's record separator, and must do no harm.
    """
    past = ScriptedOned(
        [ScriptedVm(7, [QemuRun(START, MONTH_STARTS[2], 0.25)], ("belle", "%%"))], interval=3600
    )
    store.count(past, MONTH_STARTS[1] + DAY)
    past.vms[0].owner = ("alice", "grace")
    store.count(past, MONTH_STARTS[2] + 60)
    send_records(since="2025-02")
    expected_cpu = {("2025-02", "belle"): DAY / 2, ("2025-02", "alice"): 27 * DAY / 2}
    assert monthly_sums(tmp_path, "CpuDuration") == expected_cpu
    assert [record["Status"] for record in received_records(tmp_path)] == ["completed"] * 2
    with pytest.raises(SystemExit, match="since 2025-02 was sent already"):
        send_records(since="2025-03")


@pytest.mark.parametrize(("delay_s", "status"), [(7200, "completed"), (3 * DAY, "started")])
def test_vm_status_is_not_updated_once_its_month_is_closed(
    store, send_records, tmp_path, delay_s, status
):
    """The VM's end in January is first counted ``delay_s`` after the start of February.

    APEL removes outdated sums only until two days after their month. A later change of the status
    would count the usage twice.
    """
    past = ScriptedOned([ScriptedVm(7, [QemuRun(START, START + 2 * DAY)])])
    for now in (START + DAY, MONTH_STARTS[1] + delay_s):
        store.count(past, now)
        send_records()
    assert [record["Status"] for record in received_records(tmp_path)] == ["started", status]
    assert monthly_sums(tmp_path) == {("2025-01", "belle"): 2 * DAY}

"""The current code reads the files that each earlier release wrote.

tests/unit/maintain/test_released_state.py has the backups and the unfinished operations, and
tests/unit/node/test_released_objects.py has bans, quarantine and EC2. Tests that are marked
``only`` read a format that a single release wrote.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from b2ct.deploy import on_host
from b2ct.discover.record import parse_record
from b2ct.downloads.store import Store
from b2ct.image.revocations import revocations
from b2ct.image.store import stored_images
from b2ct.lab import running
from b2ct.shared.node.causes import Cause
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs import usage
from b2ct.shared.node.programs.ban_list import parse
from b2ct.shared.node.programs.idle.notes import Note, NoteStore
from b2ct.shared.node.programs.overflow import ledger
from b2ct.shared.node.rounds import problems_from_state
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import Vm
from b2ct.shared.opennebula.record import DeploymentRecord
from tests.releases.stored import only, since, stored  # noqa: F401 - a fixture
from tests.support.node import grid_bans

pytestmark = pytest.mark.integration

# ruff: noqa: F811 - the fixture is imported


@since("0.1.0")
def test_released_base_media_store_is_readable(stored, monkeypatch):
    monkeypatch.setenv("B2CT_BASE_DIR", str(stored / "store"))
    assert [record.path for record in Store().records()] == ["/srv/iso/el9.iso"]


@since("0.2.0")
def test_released_system_images_and_revocations_are_readable(stored, monkeypatch):
    """The stored revocation maps an image's digest to the reason, "a hole"."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(stored / "store"))
    assert [image.manifest.release for image in stored_images()] == ["debian-13"]
    assert revocations() == {"1" * 64: "a hole"}


@since("0.1.0")
def test_released_lab_state_is_readable(stored):
    assert running.read_description(stored / "lab").guest("node1").ssh_port == 2222


@since("0.2.0")
def test_released_record_of_an_unknown_server_is_readable(stored):
    record = parse_record((stored / "server.json").read_text(), "server.json")
    assert record.macs == {"eno1": "52:54:00:aa:bb:cc", "eno2": "52:54:00:aa:bb:cd"}
    assert (record.usable_serial, record.own_disks[0].size) == ("CZ3001ZZZZ", 894 << 30)


@only("0.4.0")
def test_state_of_a_helper_service_without_causes_is_readable(stored):
    (problem,) = problems_from_state("vpn", (stored / "vpn-state.json").read_text(), now=0)
    assert (problem, problem.cause) == ("padova does not answer", Cause.OUTSIDE)


@since("0.1.0")
def test_released_ca_keeps_its_key_and_certificate(stored):
    """Today's ``tls`` program must reuse the CA that an earlier release created, not renew it."""
    key = (stored / "ca/key.pem").read_bytes()
    tls_env = {"B2CT_TLS_AUTHORITY": stored / "ca", "B2CT_TLS_PUBLISHED": stored / "published"}
    arguments = "authority", "--subject", "torino", "--permit", "example.org"
    argv = [sys.executable, "-ISc", script("tls"), *arguments]
    result = json.loads(subprocess.check_output(argv, env=os.environ | tls_env))
    assert result["certificate"] == (stored / "ca/ca.pem").read_text()
    assert (stored / "ca/key.pem").read_bytes() == key


@since("0.2.0")
def test_released_deploy_receipts_are_readable(stored):
    response = on_host.handle_request(
        {"file": str(stored / "receipts.json"), "do": "read", "run": "2"}
    )
    receipt = response["receipts"]["base/0/base"]
    assert (receipt["hash"], receipt["paths"]) == ("abc", ["/etc/b2ct/absent"])


@since("0.3.0")
def test_released_record_of_opennebula_objects_is_readable(stored):
    """Document 3 says: b2ct created user 5, is about to create group belle, and locked user 7."""
    text = (stored / "objects.txt").read_text().partition("RECORD=")[2].strip('"')
    document = f"<DOCUMENT><ID>3</ID><TEMPLATE><RECORD>{text}</RECORD></TEMPLATE></DOCUMENT>"
    pools = SimpleNamespace(root=read_xml(f"<POOLS>{document}</POOLS>"))
    assert DeploymentRecord.read(pools) == DeploymentRecord(
        {("user", 5)}, [["group", "belle"]], {7}, 3
    )


@since("0.3.0")
def test_released_usage_db_is_readable_with_and_without_format_key(stored):
    """The first pass deletes the key ``format``, so the second reads a database without it.

    The row is: month, organisation, user, wall seconds and core seconds.
    """
    path = str(stored / "usage.db")
    for _ in range(2):
        with contextlib.closing(usage.open_store(path, create=False)) as store, store:
            (row,) = usage.monthly_totals(store)["rows"]
            store.execute("DELETE FROM meta WHERE key = 'format'")
        assert row[:5] == ("2025-01", "belle", "dirac", 7200, 14400)


@since("0.3.0")
def test_note_on_an_idle_vm_from_each_release_is_readable(stored):
    """A note records the last step taken for an idle VM, such as "told" (its owner) or "woken".

    Release 0.3.0 kept it only in the VM attribute B2CT_IDLE. Later releases keep a signed copy in a
    file, which is read here although the attribute is empty.
    """
    if stored.name == "0.3.0":  # 0.3.0 neither signed notes nor kept copies of them
        attribute = (stored / "idle-attribute.txt").read_text().split('"')[1]
        (stored / "idle").mkdir()
        (stored / "idle/b2ct_notes_key").write_text("today's key")
        expected = Note("woken", 1800000100, state=8, record=0)
    else:
        attribute = ""
        expected = Note("told", 1800000100, 2, 1800600000, serial=5)
    vm = read_xml(
        "<VM><ID>7</ID><STIME>1800000000</STIME>"
        f"<USER_TEMPLATE><B2CT_IDLE>{attribute}</B2CT_IDLE></USER_TEMPLATE><HISTORY_RECORDS>"
        "<HISTORY><SEQ>1</SEQ><STIME>1800000200</STIME></HISTORY></HISTORY_RECORDS></VM>"
    )
    assert NoteStore(str(stored / "idle/one_auth"), stored / "idle").latest(Vm(vm)) == expected


@since("0.4.0")
def test_released_bursting_ledger_keeps_peers_and_hours(stored, monkeypatch):
    """Read an earlier release's ledger, then restore its hours from that release's report."""
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(stored / "ledger.json"))
    assert ledger.Ledger().peers() == {"key": "10.99.0.2"}
    assert ledger.Ledger().report()["clouds"]["padova"]["hours"] == {"2027-01": 2}
    (stored / "ledger.json").unlink()
    ledger.Ledger().import_report(json.loads((stored / "hours.json").read_text()))
    assert ledger.Ledger().report()["clouds"]["padova"]["hours"] == {"2027-01": 2}


@since("0.5.0")
def test_grid_bans_are_lifted_only_by_a_newer_list(stored):
    """The list stored by an earlier release bans eve. Its first line is a header, not a ban."""
    stored_list = stored / "grid-bans/listed"
    list_without_eve = b"mallory\ntrudy\n"
    (problem,) = grid_bans.apply_ban_list(stored_list, parse(list_without_eve, grid_bans.MONTH_AGO))
    assert "is not newer" in problem and "eve" in stored_list.read_text().splitlines()
    assert grid_bans.apply_ban_list(stored_list, parse(list_without_eve, grid_bans.NOW)) == []
    assert stored_list.read_text().splitlines()[1:] == ["mallory", "trudy"]

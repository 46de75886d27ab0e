"""The programs survey and reconcile, with what users can write into their objects."""

from __future__ import annotations

import contextlib
import io
import json
import random
import sqlite3
import subprocess

import pytest

from b2ct.node.programs import reconcile, survey
from b2ct.node.user_text import read_xml
from tests.support.waiting import until

MAC = "02:00:0a:1e:00:01"
HELD = str((1 << 36) | 0xFFFFFFFF)
TABLES = """
CREATE TABLE pool_control (tablename VARCHAR(32) PRIMARY KEY, last_oid BIGINT);
CREATE TABLE vm_pool (oid INTEGER, body MEDIUMTEXT, short_body MEDIUMTEXT, state INTEGER);
CREATE TABLE schedaction_pool (oid INTEGER, type TEXT, body MEDIUMTEXT, time INTEGER, done INTEGER);
CREATE TABLE network_pool (oid INTEGER, body MEDIUMTEXT);
CREATE TABLE image_pool (oid INTEGER, body MEDIUMTEXT);
CREATE TABLE datastore_pool (oid INTEGER, body MEDIUMTEXT);
"""
ODD = [
    *("", "10G", "-1", "1e999", "9" * 5000, "é\x9b[2J\n", "$(id)'", "<x:y/>", "<\u2070/>\x01"),
    "<A>" * 3000 + "</A>" * 3000,
    *(f"<![CDATA[{one}]]>" for one in ("</AR>", "<AR>", "<AR_POOL>", "<ALLOCATED>", "<LOCK>")),
    *("<AR>1</AR>", "<ALLOCATED>x</ALLOCATED>", "<LOCK>1</LOCK>"),
]


def machine(number, odd="", more=""):
    return (
        f"<VM><ID>{number}</ID><STATE>8</STATE><TEMPLATE><PCI><MAC>{odd}</MAC></PCI></TEMPLATE>"
        f"<USER_TEMPLATE><X>{odd}{more}</X></USER_TEMPLATE><HISTORY_RECORDS><HISTORY>"
        f"<HOSTNAME>lost{odd}</HOSTNAME><DS_ID>{odd}</DS_ID></HISTORY></HISTORY_RECORDS></VM>"
    )


def network(odd=""):
    return (
        f"<VNET><ID>0</ID><AR_POOL><AR><A>{odd}</A><ALLOCATED/><MAC>{MAC}</MAC><SIZE>9</SIZE>"
        f"<Z>{odd}</Z></AR></AR_POOL></VNET>"
    )


@pytest.fixture
def run(monkeypatch, capsys):
    """Return a function that reconciles a database with one node, on which machine 99 runs."""

    def run(name, *macs):
        node = {key: [] for key in ("former", "files", "datastores", "volumes")}
        node |= {"guests": {"99": {"macs": [MAC, *macs], "disks": []}}, "folders": {}}
        stream = io.BytesIO(json.dumps({"node1": node}).encode())
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(stream))
        monkeypatch.setattr("sys.argv", ["-c", str(name)])
        reconcile.main()
        return capsys.readouterr().out

    return run


def filled(file, machines, net, odd=""):
    database = sqlite3.connect(file)
    database.executescript("PRAGMA synchronous = OFF;" + TABLES)
    with database:
        for number, text in enumerate(machines):
            database.execute("INSERT INTO vm_pool VALUES (?, ?, ?, 8)", (number, text, text))
        database.execute("INSERT INTO network_pool VALUES (0, ?)", (net,))
        action = f"<S><PARENT_ID>{odd}</PARENT_ID><ACTION>terminate</ACTION></S>"
        database.execute("INSERT INTO schedaction_pool VALUES (0, 'VM', ?, 5, -1)", (action,))
        image = f"<IMAGE><DATASTORE_ID>{odd}</DATASTORE_ID><VMS><ID>{odd}</ID></VMS></IMAGE>"
        database.execute("INSERT INTO image_pool VALUES (0, ?)", (image,))
    return contextlib.closing(database)


def test_no_value_ends_the_run_or_changes_what_is_locked_and_held(tmp_path, run):
    choose = random.Random(48)
    for number in range(40):
        odd = ODD[number] if number < len(ODD) else "".join(choose.sample(ODD, 3))
        file = tmp_path / f"{number}.db"
        with filled(file, [machine(0, odd)], network(odd), odd) as database:
            lines = run(file, odd).split("\n")
            assert all(line.isprintable() and len(line) < 2000 for line in lines)
            (body,), (net,) = database.execute(
                "SELECT body FROM vm_pool UNION ALL SELECT body FROM network_pool"
            )
        assert read_xml(body).findtext("LOCK/LOCKED") == "1"
        assert body.endswith(machine(0, odd).partition("</ID>")[2])
        held = f"<ALLOCATED><![CDATA[ 0 {HELD}]]></ALLOCATED>"
        assert net == network(odd).replace("<ALLOCATED/>", held)


def test_what_cannot_be_read_is_named_and_a_machine_is_locked_all_the_same(tmp_path, run):
    file = tmp_path / "one.db"
    with filled(file, [machine(0, "<"), machine(1)], network("<")) as database:
        said = run(file)
        assert all("<LOCK>" in body for (body,) in database.execute("SELECT body FROM vm_pool"))
    assert "VM 0 is locked: its description cannot be read" in said
    assert "VM 1 is locked: its host lost was not asked" in said
    assert "network 0 is left out" in said


def test_a_lock_of_the_owner_is_replaced(tmp_path, run):
    text = machine(0).replace("<STATE>", "<LOCK><LOCKED>3</LOCKED><OWNER>7</OWNER></LOCK><STATE>")
    with filled(tmp_path / "one.db", [text], network()) as database:
        run(tmp_path / "one.db")
        for body in database.execute("SELECT body, short_body FROM vm_pool").fetchone():
            assert [one.text for one in read_xml(body).iterfind("LOCK/OWNER")] == ["0"]


@pytest.mark.slow
def test_descriptions_as_large_as_mariadb_stores_them(tmp_path, run, monkeypatch):
    socket = tmp_path / "socket"
    own = ["--no-defaults", f"--datadir={tmp_path}"]
    server = ["/usr/sbin/mariadbd", *own, "--user=root", "--skip-networking", f"--socket={socket}"]
    monkeypatch.setenv("MYSQL_UNIX_PORT", str(socket))
    (tmp_path / "mariadb").write_text('#!/bin/sh\nexec /usr/bin/mariadb --no-defaults "$@"\n')
    (tmp_path / "mariadb").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def ask(text):
        return subprocess.check_output(["mariadb", "-N"], input=text.encode()).decode().split()

    def row(number, size):
        head, _, tail = machine(number, more="|").partition("|")
        fill = f"REPEAT('é', {(size - len(head + tail)) // 2})"
        return f"({number}, CONCAT('{head}', {fill}, '{tail}'), '{machine(number)}', 8)"

    with subprocess.Popen([*server, "--skip-grant-tables"], stderr=subprocess.DEVNULL) as mariadb:
        try:
            until("MariaDB listens", socket.exists)
            ask(
                f"SET NAMES utf8mb4; CREATE DATABASE one CHARSET utf8mb4; USE one; {TABLES}"
                f" INSERT INTO vm_pool VALUES {row(0, 12 << 20)}, {row(1, (16 << 20) - 9)};"
                f" INSERT INTO network_pool VALUES (0, '{network('é')}')"
            )
            said = run("one")
            where = "FROM one.vm_pool WHERE body LIKE '%<LOCK>%</VM>'"
            assert ask(f"SELECT oid, LENGTH(body) >> 20 {where}") == ["0", "12"]
            assert ask(f"SELECT oid FROM one.network_pool WHERE body LIKE '%{HELD}%'") == ["0"]
        finally:
            mariadb.kill()
    assert "VM 1 is NOT locked" in said


def test_the_survey_goes_on_after_odd_files_and_a_guest_that_has_ended(
    tmp_path, monkeypatch, capsys
):
    (tmp_path / "virsh").write_text(
        f'#!/bin/sh\ncd {tmp_path}\n[ "$3" = list ] || {{ : >ended; exit 1; }}\n'
        "[ -e ended ] || echo one-7\n"
    )
    (tmp_path / "virsh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sys.argv", ["survey", "--datastores", str(tmp_path), "libvirt", "one"])
    monkeypatch.setattr(survey.pwd, "getpwnam", {}.__getitem__)
    for number, odd in enumerate([*ODD, "<"]):
        (tmp_path / f"0/{number}").mkdir(parents=True)
        text = machine(number, odd).replace("<PCI>", f"<NIC><MAC>{MAC}</MAC></NIC><PCI>")
        (tmp_path / f"0/{number}/vm.xml").write_text(text)
    survey.main()
    found = json.loads(capsys.readouterr().out)
    assert found["location"] == str(tmp_path)
    assert not found["guests"]
    assert found["unreadable"] == [len(ODD)]
    assert all(found["folders"][str(number)]["macs"] == [MAC] for number in range(len(ODD)))

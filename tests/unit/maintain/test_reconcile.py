"""Test the programs survey and reconcile with the odd values that users can put in objects."""

from __future__ import annotations

import contextlib
import io
import json
import random
import sqlite3
import subprocess

import pytest

from b2ct.shared.node.bans import Bans, is_enabled
from b2ct.shared.node.pools import GATE_PREFIX
from b2ct.shared.node.programs import reconcile, survey
from b2ct.shared.node.user_text import read_xml
from tests.support.waiting import until

MAC = "02:00:0a:1e:00:01"
HELD_LEASE = str((1 << 36) | 0xFFFFFFFF)
TABLES = """
CREATE TABLE pool_control (tablename VARCHAR(32) PRIMARY KEY, last_oid BIGINT);
CREATE TABLE vm_pool (oid INTEGER, body MEDIUMTEXT, short_body MEDIUMTEXT, state INTEGER);
CREATE TABLE schedaction_pool (oid INTEGER, type TEXT, body MEDIUMTEXT, time INTEGER, done INTEGER);
CREATE TABLE network_pool (oid INTEGER, body MEDIUMTEXT);
CREATE TABLE image_pool (oid INTEGER, body MEDIUMTEXT);
CREATE TABLE datastore_pool (oid INTEGER, body MEDIUMTEXT);
"""
ODD_VALUES = [
    *("", "10G", "-1", "1e999", "9" * 5000, "é\x9b[2J\n", "$(id)'", "<x:y/>", "<\u2070/>\x01"),
    "<A>" * 3000 + "</A>" * 3000,
    *(f"<![CDATA[{tag}]]>" for tag in ("</AR>", "<AR>", "<AR_POOL>", "<ALLOCATED>", "<LOCK>")),
    *("<AR>1</AR>", "<ALLOCATED>x</ALLOCATED>", "<LOCK>1</LOCK>"),
]


def vm_xml(vm_id, odd="", padding=""):
    """Return the XML of a powered-off VM, with ``odd`` in several of its values."""
    return (
        f"<VM><ID>{vm_id}</ID><STATE>8</STATE><TEMPLATE><PCI><MAC>{odd}</MAC></PCI></TEMPLATE>"
        f"<USER_TEMPLATE><X>{odd}{padding}</X></USER_TEMPLATE><HISTORY_RECORDS><HISTORY>"
        f"<HOSTNAME>lost{odd}</HOSTNAME><DS_ID>{odd}</DS_ID></HISTORY></HISTORY_RECORDS></VM>"
    )


def network_xml(odd=""):
    """Return the XML of a virtual network, with ``odd`` in its address range."""
    return (
        f"<VNET><ID>0</ID><AR_POOL><AR><A>{odd}</A><ALLOCATED/><MAC>{MAC}</MAC><SIZE>9</SIZE>"
        f"<Z>{odd}</Z></AR></AR_POOL></VNET>"
    )


@pytest.fixture
def run_reconcile(monkeypatch, capsys):
    """Return a function that reconciles a database against one node, on which VM 99 runs."""

    def reconcile_database(database_name, *macs, bans=()):
        node = {key: [] for key in ("former", "files", "datastores", "volumes")}
        node |= {"guests": {"99": {"macs": [MAC, *macs], "disks": []}}, "folders": {}}
        node["bans"] = dict(bans)
        stream = io.BytesIO(json.dumps({"node1": node}).encode())
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(stream))
        monkeypatch.setattr("sys.argv", ["-c", str(database_name)])
        reconcile.main()
        return capsys.readouterr().out

    return reconcile_database


def create_database(file, vm_bodies, network_body, odd=""):
    """Create a SQLite oned database with these VMs and this network; return a context manager."""
    database = sqlite3.connect(file)
    database.executescript("PRAGMA synchronous = OFF;" + TABLES)
    with database:
        for vm_id, body in enumerate(vm_bodies):
            database.execute("INSERT INTO vm_pool VALUES (?, ?, ?, 8)", (vm_id, body, body))
        database.execute("INSERT INTO network_pool VALUES (0, ?)", (network_body,))
        action = f"<S><PARENT_ID>{odd}</PARENT_ID><ACTION>terminate</ACTION></S>"
        database.execute("INSERT INTO schedaction_pool VALUES (0, 'VM', ?, 5, -1)", (action,))
        image = f"<IMAGE><DATASTORE_ID>{odd}</DATASTORE_ID><VMS><ID>{odd}</ID></VMS></IMAGE>"
        database.execute("INSERT INTO image_pool VALUES (0, ?)", (image,))
    return contextlib.closing(database)


def test_odd_values_never_stop_vm_locking_or_lease_holding(tmp_path, run_reconcile):
    """Users can put these values into their objects, which reconciling edits as raw XML.

    It must still lock the VM, hold the MAC address that an unknown guest uses, change nothing else,
    and print only short, printable lines.
    """
    rng = random.Random(48)
    for index in range(40):
        odd = ODD_VALUES[index] if index < len(ODD_VALUES) else "".join(rng.sample(ODD_VALUES, 3))
        file = tmp_path / f"{index}.db"
        with create_database(file, [vm_xml(0, odd)], network_xml(odd), odd) as database:
            lines = run_reconcile(file, odd).split("\n")
            assert all(line.isprintable() and len(line) < 2000 for line in lines)
            (body,), (network_body,) = database.execute(
                "SELECT body FROM vm_pool UNION ALL SELECT body FROM network_pool"
            )
        assert read_xml(body).findtext("LOCK/LOCKED") == "1"
        assert body.endswith(vm_xml(0, odd).partition("</ID>")[2])
        held_leases = f"<ALLOCATED><![CDATA[ 0 {HELD_LEASE}]]></ALLOCATED>"
        assert network_body == network_xml(odd).replace("<ALLOCATED/>", held_leases)


def test_malformed_xml_is_reported_and_the_vm_is_still_locked(tmp_path, run_reconcile):
    file = tmp_path / "one.db"
    with create_database(file, [vm_xml(0, "<"), vm_xml(1)], network_xml("<")) as database:
        output = run_reconcile(file)
        assert all("<LOCK>" in body for (body,) in database.execute("SELECT body FROM vm_pool"))
    assert "VM 0 is locked: its description cannot be read" in output
    assert "VM 1 is locked: its host lost was not asked" in output
    assert "network 0 is left out" in output


def test_owners_lock_is_replaced_by_oneadmins(tmp_path, run_reconcile):
    """The owner (user 7) could lift their own lock; only an admin can lift that of user 0."""
    locked_vm = vm_xml(0).replace(
        "<STATE>", "<LOCK><LOCKED>3</LOCKED><OWNER>7</OWNER></LOCK><STATE>"
    )
    with create_database(tmp_path / "one.db", [locked_vm], network_xml()) as database:
        run_reconcile(tmp_path / "one.db")
        for body in database.execute("SELECT body, short_body FROM vm_pool").fetchone():
            assert [owner.text for owner in read_xml(body).iterfind("LOCK/OWNER")] == ["0"]


def test_bans_made_after_the_dump_hold_before_oned_starts(tmp_path, run_reconcile):
    """The user "later" is newer than the dump, and a deployment could create the account again."""
    bans = {"ada": "ticket 'é' <&>", "later": "spam", "oneadmin": "never", "bob": "]]>"}
    with create_database(tmp_path / "one.db", [], network_xml()) as database:
        database.executescript(
            "CREATE TABLE user_pool (oid INTEGER, name TEXT, body TEXT); CREATE TABLE document_pool"
            " (oid INTEGER PRIMARY KEY, name, body, type, uid, gid, owner_u, group_u, other_u)"
        )
        for user_id, name in enumerate(("oneadmin", "ada", "bob")):
            body = (
                f"<USER><NAME>{name}</NAME><ENABLED>1</ENABLED><LOGIN_TOKEN><TOKEN>t</TOKEN>"
                "</LOGIN_TOKEN><TEMPLATE><TOKEN_PASSWORD><![CDATA[key]]></TOKEN_PASSWORD>"
                "</TEMPLATE></USER>"
            )
            database.execute("INSERT INTO user_pool VALUES (?, ?, ?)", (user_id, name, body))
        database.commit()
        assert "ada was banned after the dump" in run_reconcile(tmp_path / "one.db", bans=bans)
        assert "banned" not in run_reconcile(tmp_path / "one.db", bans=bans)
        users = [read_xml(body) for (body,) in database.execute("SELECT body FROM user_pool")]
        found = Bans(read_xml(row[0]) for row in database.execute("SELECT body FROM document_pool"))
    assert [is_enabled(user) for user in users] == [True, False, True]
    assert (found.names(), found.note(users[1])) == ({"ada", "later"}, bans["ada"])
    assert users[1].find("LOGIN_TOKEN") is None
    assert GATE_PREFIX.subn("", users[1].findtext("TEMPLATE/TOKEN_PASSWORD")) == ("key", 1)


@pytest.mark.slow
def test_huge_vm_body_is_locked_unless_it_would_overflow_column(
    tmp_path, run_reconcile, monkeypatch
):
    """A 12 MiB VM body is locked; one just under MEDIUMTEXT's 16 MiB has no space for it."""
    socket = tmp_path / "socket"
    data_options = ["--no-defaults", f"--datadir={tmp_path}"]
    server_argv = [
        "/usr/sbin/mariadbd",
        *data_options,
        "--user=root",
        "--skip-networking",
        f"--socket={socket}",
    ]
    monkeypatch.setenv("MYSQL_UNIX_PORT", str(socket))
    (tmp_path / "mariadb").write_text('#!/bin/sh\nexec /usr/bin/mariadb --no-defaults "$@"\n')
    (tmp_path / "mariadb").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def query(sql):
        return subprocess.check_output(["mariadb", "-N"], input=sql.encode()).decode().split()

    def vm_row(vm_id, size):
        head, _, tail = vm_xml(vm_id, padding="|").partition("|")
        fill = f"REPEAT('é', {(size - len(head + tail)) // 2})"
        return f"({vm_id}, CONCAT('{head}', {fill}, '{tail}'), '{vm_xml(vm_id)}', 8)"

    with subprocess.Popen(
        [*server_argv, "--skip-grant-tables"], stderr=subprocess.DEVNULL
    ) as mariadb:
        try:
            until("MariaDB listens", socket.exists)
            query(
                f"SET NAMES utf8mb4; CREATE DATABASE one CHARSET utf8mb4; USE one; {TABLES}"
                f" INSERT INTO vm_pool VALUES {vm_row(0, 12 << 20)}, {vm_row(1, (16 << 20) - 9)};"
                f" INSERT INTO network_pool VALUES (0, '{network_xml('é')}')"
            )
            output = run_reconcile("one")
            locked_vms_sql = "FROM one.vm_pool WHERE body LIKE '%<LOCK>%</VM>'"
            assert query(f"SELECT oid, LENGTH(body) >> 20 {locked_vms_sql}") == ["0", "12"]
            assert query(f"SELECT oid FROM one.network_pool WHERE body LIKE '%{HELD_LEASE}%'") == [
                "0"
            ]
        finally:
            mariadb.kill()
    assert "VM 1 is NOT locked" in output


def test_survey_tolerates_odd_vm_xml_and_a_guest_that_exits(tmp_path, monkeypatch, capsys):
    """The survey lists a node's guests and VM folders for a restore.

    The fake virsh lists one-7, which is gone when it is inspected. Only the last vm.xml is
    malformed.
    """
    (tmp_path / "virsh").write_text(
        f'#!/bin/sh\ncd {tmp_path}\n[ "$3" = list ] || {{ : >ended; exit 1; }}\n'
        "[ -e ended ] || echo one-7\n"
    )
    (tmp_path / "virsh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sys.argv", ["survey", "--datastores", str(tmp_path), "libvirt", "one"])
    monkeypatch.setattr(survey.pwd, "getpwnam", {}.__getitem__)
    for vm_id, odd in enumerate([*ODD_VALUES, "<"]):
        (tmp_path / f"0/{vm_id}").mkdir(parents=True)
        text = vm_xml(vm_id, odd).replace("<PCI>", f"<NIC><MAC>{MAC}</MAC></NIC><PCI>")
        (tmp_path / f"0/{vm_id}/vm.xml").write_text(text)
    survey.main()
    report = json.loads(capsys.readouterr().out)
    assert report["location"] == str(tmp_path)
    assert not report["guests"]
    assert report["unreadable"] == [len(ODD_VALUES)]
    assert all(report["folders"][str(vm_id)]["macs"] == [MAC] for vm_id in range(len(ODD_VALUES)))

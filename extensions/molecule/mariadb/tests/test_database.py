"""Test MariaDB's access control, dumps and restores, and that its password does not leak."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import testinfra
from testinfra.host import Host

from tests.containers import secrets
from tests.containers.places import ROOT, SCENARIOS
from tests.support.waiting import until

SCENARIO = SCENARIOS / "mariadb"
PASSWORD = "correct-horse-battery"
DUMP_FOLDER = "/var/backups/b2ct/database"
NODES = ("control1", "el1")


@pytest.fixture(params=NODES)
def host(request: pytest.FixtureRequest) -> Host:
    return testinfra.get_host(f"podman://{request.param}")


def sql(host: Host, statement: str) -> str:
    return str(host.check_output("mariadb --batch --skip-column-names --execute %s", statement))


def succeeds_as_oneadmin(
    host: Host, statement: str, password: str = PASSWORD, server: str = "localhost"
) -> bool:
    """Run a statement with oned's database account, and return whether it succeeded."""
    script = (
        f"printf '[client]\\nuser=oneadmin\\npassword={password}\\nhost={server}\\n' |"
        f' mariadb --defaults-extra-file=/dev/stdin opennebula --execute "{statement}"'
    )
    return bool(host.run(script).rc == 0)


def run_playbook(file: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"), *arguments, str(file)],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.mark.parametrize("server", ["localhost", "127.0.0.1"])
def test_oneadmin_needs_password_and_can_use_only_its_database(host: Host, server: str) -> None:
    assert succeeds_as_oneadmin(
        host, "CREATE OR REPLACE TABLE t (a INT); INSERT INTO t VALUES (1)", server=server
    )
    assert not succeeds_as_oneadmin(host, "SELECT 1", password="wrong", server=server)
    assert not succeeds_as_oneadmin(host, "SELECT * FROM mysql.global_priv", server=server)


def test_unprivileged_unix_user_cannot_log_in_as_database_root(host: Host) -> None:
    assert host.run("su -s /bin/sh -c 'mariadb --user=root --execute \"SELECT 1\"' nobody").rc != 0


def test_four_byte_utf8_characters_are_stored_intact(host: Host) -> None:
    sql(host, "CREATE OR REPLACE TABLE opennebula.letters (a VARCHAR(9))")
    sql(host, "INSERT INTO opennebula.letters VALUES (CONVERT(0xF09F90A7 USING utf8mb4))")
    assert sql(host, "SELECT HEX(a) FROM opennebula.letters") == "F09F90A7"


def test_dropped_database_is_restored_with_consent_and_named_dump(host: Host) -> None:
    """Without consent nothing happens. Without a named dump, the playbook lists the dumps."""
    sql(host, "CREATE OR REPLACE TABLE opennebula.vm_pool (oid INT PRIMARY KEY, body MEDIUMTEXT)")
    sql(
        host,
        "INSERT INTO opennebula.vm_pool SELECT seq, CONCAT('<VM>', MD5(seq), '</VM>')"
        " FROM opennebula.seq_1_to_1000",
    )
    checksum = sql(host, "CHECKSUM TABLE opennebula.vm_pool")
    host.check_output("systemctl start b2ct-database-backup.service")
    dump = host.check_output(f"ls -1 {DUMP_FOLDER}/opennebula-daily-*.sql.gz | sort | tail -n 1")
    assert oct(host.file(dump).mode) == "0o600"
    sql(host, "DROP DATABASE opennebula")

    # The restore needs both the consent and the name of a dump.
    name = host.backend.name
    restore_playbook = SCENARIO / "restore.yml"
    without_consent = run_playbook(restore_playbook, f"--limit={name}")
    assert without_consent.returncode != 0
    assert "consent with: -e mariadb_restore_consent=true" in " ".join(
        without_consent.stdout.split()
    )
    assert sql(host, "SHOW DATABASES LIKE 'opennebula'") == ""
    consent = "--extra-vars=mariadb_restore_consent=true"
    without_file = run_playbook(restore_playbook, f"--limit={name}", consent)
    assert without_file.returncode != 0
    assert f"{Path(dump).name} machines: 1000," in " ".join(without_file.stdout.split())
    file_option = f"--extra-vars=mariadb_restore_file={Path(dump).name}"
    result = run_playbook(restore_playbook, f"--limit={name}", consent, file_option)
    assert result.returncode == 0, result.stdout
    assert sql(host, "CHECKSUM TABLE opennebula.vm_pool") == checksum
    assert succeeds_as_oneadmin(host, "SELECT * FROM vm_pool LIMIT 1")


def test_restore_first_dumps_the_database_it_replaces(host: Host) -> None:
    """The table "newer" is not in the restored dump, but returns from the safety dump."""
    dump = host.check_output("/usr/local/sbin/b2ct-database-backup")
    sql(host, "CREATE OR REPLACE TABLE opennebula.newer (a INT)")
    output = host.check_output(f"/usr/local/sbin/b2ct-database-restore --replace-database {dump}")
    assert sql(host, "SHOW TABLES IN opennebula LIKE 'newer'") == ""
    safety_dump = output.partition("the previous database was dumped to ")[2].splitlines()[0]
    host.check_output(f"/usr/local/sbin/b2ct-database-restore --replace-database {safety_dump}")
    assert sql(host, "SHOW TABLES IN opennebula LIKE 'newer'") == "newer"


@pytest.mark.parametrize(
    ("damage_command", "message"),
    [
        ("head -c 300 {dump} > {copy}", "is damaged"),
        ("gunzip -c {dump} | head -n -1 | gzip > {copy}", "is incomplete"),
        ("cp {dump} {copy}; echo 0000 {copy} > {copy}.sha256", "checksum differs"),
    ],
)
def test_a_damaged_dump_is_refused(host: Host, damage_command: str, message: str) -> None:
    dump = host.check_output("/usr/local/sbin/b2ct-database-backup damage")
    copy = "/root/copy.sql.gz"
    host.check_output(f"rm -f {copy}*; " + damage_command.format(dump=dump, copy=copy))
    before = sql(host, "SHOW TABLES IN opennebula")
    result = host.run(f"/usr/local/sbin/b2ct-database-restore --replace-database {copy}")
    assert result.rc != 0
    assert message in result.stderr
    assert sql(host, "SHOW TABLES IN opennebula") == before


def test_only_14_dumps_per_label_are_kept(host: Host) -> None:
    """Make 16 dumps with the label "many". Old checksums and partial files must go too."""
    for _ in range(16):
        host.check_output("/usr/local/sbin/b2ct-database-backup many")
    files = host.check_output(f"ls {DUMP_FOLDER}").split()
    labelled_files = [name for name in files if "-many-" in name]
    assert sum(name.endswith(".gz") for name in labelled_files) == 14
    assert sum(name.endswith(".sha256") for name in labelled_files) == 14
    assert not [name for name in files if name.startswith(".part")]


def test_failed_dump_leaves_existing_dumps_unchanged(host: Host) -> None:
    """The dump fails because mariadb-dump is made non-executable."""
    before = host.check_output(f"ls {DUMP_FOLDER}")
    result = host.run("PATH=/nowhere:/usr/bin:/bin sh -c 'chmod 0 /usr/bin/mariadb-dump'")
    try:
        result = host.run("systemctl start b2ct-database-backup.service")
        assert result.rc != 0
    finally:
        host.check_output("chmod 0755 /usr/bin/mariadb-dump")
    assert host.check_output(f"ls {DUMP_FOLDER}") == before


def test_password_does_not_leak_to_output_processes_or_files(host: Host) -> None:
    """Drop the account first, so that the -vvv run has to set the password again."""
    name = host.backend.name
    sql(host, "DROP USER oneadmin@localhost")
    with secrets.processes([PASSWORD]) as process_leaks:
        result = run_playbook(SCENARIO / "converge.yml", f"--limit={name}", "-vvv", "--diff")
    assert result.returncode == 0, result.stdout
    assert "changed=1" in result.stdout
    assert succeeds_as_oneadmin(host, "SELECT 1")
    assert secrets.printed(result, [PASSWORD]) == []
    assert process_leaks == []
    assert secrets.journal(name, [PASSWORD]) == []
    assert secrets.readable(name, [PASSWORD]) == []
    # The password is not in root-only files either: the database stores only its hash.
    assert host.run(f"grep -rlF {PASSWORD} /etc /var/log /tmp /root").stdout == ""


def test_role_changes_password_and_old_one_stops_working(host: Host) -> None:
    name = host.backend.name
    result = run_playbook(
        SCENARIO / "converge.yml",
        f"--limit={name}",
        "--extra-vars=mariadb_password=another-good-one",
    )
    assert result.returncode == 0, result.stdout
    assert succeeds_as_oneadmin(host, "SELECT 1", password="another-good-one")
    assert not succeeds_as_oneadmin(host, "SELECT 1")
    assert run_playbook(SCENARIO / "converge.yml", f"--limit={name}").returncode == 0
    assert succeeds_as_oneadmin(host, "SELECT 1")


@pytest.mark.parametrize(
    "password", ["", "short", "with'quote-in-it", 'with"quote-in-it', "back\\\\slash-in-it"]
)
def test_short_password_or_one_with_quote_or_backslash_is_refused(password: str) -> None:
    result = run_playbook(
        SCENARIO / "converge.yml",
        "--limit=control1",
        "--extra-vars",
        f"{{mariadb_password: {password!r}}}",
    )
    assert result.returncode != 0
    assert "is missing, shorter than 12 characters, or contains a" in " ".join(
        result.stdout.split()
    )
    assert "changed=0" in result.stdout


def test_database_restore_playbook_stops_without_consent() -> None:
    result = run_playbook(ROOT / "playbooks" / "database_restore.yml")
    assert result.returncode != 0
    assert "consent with: -e mariadb_restore_consent=true" in " ".join(result.stdout.split())


def test_rejected_setting_is_undone_and_the_servers_error_is_shown() -> None:
    """MariaDB's own check accepts a port that is in use, but the server cannot bind it."""
    nodes = [testinfra.get_host(f"podman://{name}") for name in NODES]
    for node in nodes:
        node.check_output(
            "systemd-run --unit=busy --socket-property=ListenStream=127.0.0.1:3307 true"
        )
    try:
        result = run_playbook(SCENARIO / "converge.yml", "-e", '{"mariadb_port": 3307}')
    finally:
        for node in nodes:
            node.run("systemctl stop busy.socket; rm -f /run/b2ct-restart-mariadb")
    assert result.returncode != 0
    output = " ".join(result.stdout.split())
    assert "Bind on TCP/IP port" in output, result.stdout
    assert output.count("is back, and mariadb runs again") >= len(NODES), result.stdout
    for node in nodes:
        assert succeeds_as_oneadmin(node, "SELECT 1", server="127.0.0.1")
        assert node.run("grep -rs 'port = 3307' /etc/mysql /etc/my.cnf.d").stdout == ""


def test_only_b2ct_update_replaces_the_server(host: Host) -> None:
    assert "b2ct-hold-mariadb" in host.run("ls /etc/apt/preferences.d /etc/dnf/plugins").stdout


def test_start_of_mariadb_restarts_oned_only_after_its_transfer() -> None:
    """The unit stands in for an oned that has lost its database while a driver copies a disk."""
    node = testinfra.get_host("podman://control1")
    script = "sh -c 'while [ -e /run/copying ]; do sleep 1; done' /remotes/tm/ssh/clone & sleep 999"
    node.check_output("touch /run/copying; printf %%s %s >/run/oned.sh", script)
    node.check_output("systemd-run --unit=opennebula sh /run/oned.sh")
    invocation = "systemctl show --property=InvocationID --value opennebula"
    try:
        before = node.check_output(invocation)
        node.check_output("systemctl restart mariadb")
        assert node.service("b2ct-follow-database").is_running
        assert node.check_output(invocation) == before
        node.check_output("rm /run/copying")
        until("oned restarts", lambda: node.check_output(invocation) != before)
        before = node.check_output(invocation)
        node.check_output("systemctl restart mariadb")
        until("an idle oned restarts", lambda: node.check_output(invocation) != before)
    finally:
        node.run("systemctl stop opennebula; rm -f /run/copying /run/oned.sh")

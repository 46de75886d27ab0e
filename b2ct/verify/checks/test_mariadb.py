"""Checks of the role ``mariadb``: a database for local use only, and its dumps."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.paths import MARIADB_DATA
from b2ct.model.ports import GALERA_PORTS
from b2ct.shared.node.packing import script
from b2ct.verify import clients
from b2ct.verify.files import age_s

GROUPS = ("database",)
UNITS = ("mariadb", "garb", "garbd", "b2ct-database-backup")
#: Passes only after the timer's next run.
LATER = ("test_dumps_are_made",)
NOT_NEEDED = ("test_dumps_are_made",)
#: The last dump must be younger than this: a day, and two hours of grace.
MAX_DUMP_AGE_S = 26 * 3600
ONED_CONF = "/etc/one/oned.conf"
#: Runs MariaDB's client with oned.conf's credentials, keeping the password off the command line.
ONED_LOGIN_SCRIPT = script("client_mariadb")


@pytest.fixture(autouse=True)
def server(request: pytest.FixtureRequest, variables: Mapping[str, Any]) -> None:
    """Skip server checks on a Galera arbitrator, and arbitrator checks on a server.

    The check's name decides: with "member" in it, the check runs on both, with "arbitrator" only on
    the arbitrator, and otherwise only on servers.
    """
    if "member" in request.node.name:
        return
    is_arbitrator = variables["mariadb_member"] == "arbitrator"
    if is_arbitrator != ("arbitrator" in request.node.name):
        pytest.skip("this check does not apply to this kind of member")


@pytest.fixture
def running(host: Host, variables: Mapping[str, Any]) -> None:
    """Skip the check on the standby node of an HA pair."""
    if not _should_run_here(host, variables):
        pytest.skip("the other node of the HA pair has the database")


def _should_run_here(host: Host, variables: Mapping[str, Any]) -> bool:
    """Return whether MariaDB should run here: in an HA pair, only where its data is mounted."""
    return not variables["mariadb_failover"] or host.run("mountpoint %s", MARIADB_DATA).rc == 0


def _query(host: Host, sql: str) -> list[list[str]]:
    """Return the rows of a query that runs as root over the socket."""
    result = host.run("mariadb --batch --skip-column-names --execute %s", sql)
    assert result.rc == 0, result.stderr.strip()
    return [line.split("\t") for line in result.stdout.splitlines()]


def test_runs(host: Host, variables: Mapping[str, Any]) -> None:
    """MariaDB runs, and starts at boot."""
    if variables["mariadb_failover"]:
        should_run = _should_run_here(host, variables)
        assert host.service("mariadb").is_running == should_run, (
            "it must run exactly where its data is mounted"
        )
        assert not host.service("mariadb").is_enabled, "the HA pair starts it: systemctl disable it"
        return
    assert host.service("mariadb").is_running, "start it: systemctl start mariadb"
    assert host.service("mariadb").is_enabled, "enable it: systemctl enable mariadb"


@pytest.mark.usefixtures("running")
def test_is_not_in_the_network(host: Host, variables: Mapping[str, Any]) -> None:
    """MariaDB listens on its configured address only."""
    port = variables["mariadb_port"]
    address = variables["mariadb_bind_address"]
    sockets = host.check_output("ss --no-header --listening --tcp --numeric")
    listen_addresses = set(re.findall(rf"(\S+):{port}\s", sockets))
    assert listen_addresses == {address}, (
        f"it listens on {', '.join(sorted(listen_addresses)) or 'nothing'}"
    )


@pytest.mark.usefixtures("running")
def test_accounts(host: Host, variables: Mapping[str, Any]) -> None:
    """There are no anonymous accounts, and root can log in locally only."""
    unsafe_accounts = _query(
        host,
        "SELECT User, Host FROM mysql.global_priv WHERE User = ''"
        " OR (User = 'root' AND Host <> 'localhost')",
    )
    assert unsafe_accounts == [], f"remove these accounts: {unsafe_accounts}"
    (plugin,) = _query(
        host,
        "SELECT JSON_VALUE(Priv, '$.plugin') FROM mysql.global_priv WHERE User = 'root'",
    )
    assert plugin == ["unix_socket"], f"root logs in by {plugin[0]} instead of unix_socket"


@pytest.mark.usefixtures("running")
def test_database(host: Host, variables: Mapping[str, Any]) -> None:
    """OpenNebula's database exists, with utf8mb4 and READ COMMITTED."""
    schemas = _query(
        host, "SELECT SCHEMA_NAME, DEFAULT_CHARACTER_SET_NAME FROM information_schema.SCHEMATA"
    )
    charsets = [charset for name, charset in schemas if name == variables["mariadb_database"]]
    assert charsets == ["utf8mb4"], f"it is in {charsets[0]}" if charsets else "it is missing"
    assert _query(host, "SELECT @@GLOBAL.tx_isolation") == [["READ-COMMITTED"]]


@pytest.mark.usefixtures("running")
def test_account_of_opennebula(host: Host, variables: Mapping[str, Any]) -> None:
    """OpenNebula's account has access to its own database only."""
    privileges = _query(host, "SELECT DISTINCT User, Db FROM mysql.db")
    databases = [database for user, database in privileges if user == variables["mariadb_user"]]
    assert databases == [variables["mariadb_database"]]
    grants = _query(host, f"SHOW GRANTS FOR '{variables['mariadb_user']}'@'localhost'")
    global_grants = [grant for grant, *_ in grants if " ON *.* " in grant]
    assert all(grant.startswith("GRANT USAGE ") for grant in global_grants), (
        "it has global privileges"
    )


@pytest.mark.usefixtures("running")
def test_oned_logs_in(host: Host) -> None:
    """oned's credentials open OpenNebula's database."""
    if not host.file(ONED_CONF).exists or not clients.run(host, ONED_LOGIN_SCRIPT, ONED_CONF):
        pytest.skip("no oned of this node uses MariaDB")


def test_dumps_are_private(host: Host, variables: Mapping[str, Any]) -> None:
    """Only root can read the dumps of the database."""
    folder = variables["mariadb_backup_folder"]
    directory = host.file(folder)
    assert (directory.user, directory.mode) == ("root", 0o700)
    exposed_files = host.check_output("find %s -type f ! -perm 0600", folder)
    assert exposed_files == "", f"others may read: {exposed_files}"


@pytest.mark.usefixtures("running")
def test_dumps_are_made(host: Host, variables: Mapping[str, Any]) -> None:
    """The timer for dumps runs, and the last dump is complete and at most a day old."""
    assert host.service("b2ct-database-backup.timer").is_running
    assert host.service("b2ct-database-backup.timer").is_enabled
    folder = variables["mariadb_backup_folder"]
    dump_pattern = f"{folder}/{variables['mariadb_database']}-daily-*.sql.gz"
    listing = host.run(f"ls -1 {dump_pattern} 2>/dev/null | sort | tail -n 1")
    last_dump = listing.stdout.strip()
    age = age_s(host, last_dump or folder, "run b2ct deploy --full")
    if not last_dump:
        # A new site has no dump before its first night.
        assert age < MAX_DUMP_AGE_S, f"{folder} has no dump"
        return
    assert age < MAX_DUMP_AGE_S, f"the last dump is {age // 3600} hours old: {last_dump}"
    checksum_result = host.run(
        "cd %s && sha256sum --quiet --check %s", folder, f"{last_dump.rpartition('/')[2]}.sha256"
    )
    assert checksum_result.rc == 0, f"{last_dump} is damaged: {checksum_result.stderr.strip()}"


def test_cluster_is_whole(host: Host, variables: Mapping[str, Any]) -> None:
    """The Galera cluster has quorum and all its members, and this one is in sync."""
    if not variables["mariadb_galera"]:
        pytest.skip("a single server")
    rows = _query(host, "SHOW GLOBAL STATUS LIKE 'wsrep_%'")
    status = {row[0]: row[1] if len(row) > 1 else "" for row in rows}
    assert status["wsrep_cluster_status"] == "Primary"
    assert status["wsrep_local_state_comment"] == "Synced"
    assert int(status["wsrep_cluster_size"]) == len(variables["mariadb_galera_members"]), (
        f"{status['wsrep_cluster_size']} of {len(variables['mariadb_galera_members'])} members"
    )


def test_member_speaks_tls_only(host: Host, variables: Mapping[str, Any]) -> None:
    """The members of the Galera cluster use TLS, and require certificates."""
    if not variables["mariadb_galera"]:
        pytest.skip("a single server")
    folder = variables["mariadb_galera_certificate"]
    endpoint = f"{variables['mariadb_galera_address']}:{GALERA_PORTS[0]}"
    s_client = (
        f"openssl s_client -connect {endpoint} -verify_return_error -CAfile {folder}/../ca.pem"
    )
    # After a successful handshake, Galera replies in its binary protocol: keep only the text.
    with_cert = host.run(
        f"echo | {s_client} -cert {folder}/cert.pem -key {folder}/key.pem 2>&1 | tr -cd '\\n -~'"
    )
    assert "Verify return code: 0 (ok)" in with_cert.stdout, (
        f"{endpoint} shows no certificate from the site CA: {with_cert.stdout.strip()[-200:]}"
    )
    # In TLS 1.3 the refusal comes after the handshake: wait for it.
    without_cert = host.run(f"{{ echo; sleep 3; }} | {s_client} 2>&1 | tr -cd '\\n -~'")
    assert re.search(r"alert (certificate required|handshake failure)", without_cert.stdout), (
        f"{endpoint} accepts members without a certificate"
    )


def test_arbitrator_runs(host: Host) -> None:
    """The arbitrator runs, and starts at boot."""
    name = "garb" if host.file("/etc/default/garb").exists else "garbd"
    assert host.service(name).is_running, f"start it: systemctl start {name}"
    assert host.service(name).is_enabled, f"enable it: systemctl enable {name}"

"""No edit of ``mariadb:`` replaces a database. The tests run in order, on one set of nodes."""

import shutil
import subprocess

import pytest

from tests.containers.galera import await_size, node, sql
from tests.containers.kills import B2CT
from tests.containers.places import SCENARIOS
from tests.support.pages import section

SCENARIO = SCENARIOS / "galera_conversion"
NODES = ("control1", "node1", "node2")
DATA_SERVER_FIRST = "{mode: galera, nodes: [control1, node1, node2]}"
EMPTY_SERVER_FIRST = "{mode: galera, nodes: [node1, control1, node2]}"
SINGLE = "{mode: single}"
OWN_DATA_ERROR = "control1 holds data that are not part of the Galera cluster"


@pytest.fixture(scope="module", autouse=True)
def _create_precious_table():
    """Store a value on the single server control1, which no conversion may lose."""
    sql("control1", "CREATE OR REPLACE TABLE opennebula.precious (a INT PRIMARY KEY)")
    sql("control1", "INSERT INTO opennebula.precious VALUES (42)")


@pytest.fixture
def site_with_mariadb(tmp_path):
    """Return a function that writes the site with a given value of the setting ``mariadb``."""

    def write(mariadb_setting):
        folder = shutil.copytree(SCENARIO / "inventory", tmp_path / "site", dirs_exist_ok=True)
        with (folder / "site.yml").open("a") as file:
            file.write(f"mariadb: {mariadb_setting}\n")
        return folder

    return write


def run(*argv):
    """Run a command; return its exit code and its output with whitespace collapsed."""
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    return result.returncode, " ".join((result.stdout + result.stderr).split())


def deploy(folder, *options):
    code, output = run("ansible-playbook", "-i", folder, SCENARIO / "converge.yml", *options)
    assert code == 0, output


def server_states():
    """Return each node's MariaDB configuration and process."""
    script = "cat /etc/mysql/mariadb.conf.d/60-b2ct.cnf; pidof mariadbd"
    return {name: node(name).run(script).stdout for name in NODES}


def assert_refused(message, folder, *options):
    """Assert that the database playbook fails with ``message`` and changes no server."""
    before = server_states()
    code, output = run("ansible-playbook", "-i", folder, "b2ct.cloud.database", *options)
    assert code != 0
    assert message in output
    assert server_states() == before


def precious_value(name):
    """Return the value in a server's test table, which no conversion may lose."""
    return sql(name, "SELECT a FROM opennebula.precious")


def test_plan_shows_the_dump_and_the_risk(site_with_mariadb):
    """`b2ct plan` previews the conversion of a single MariaDB server to Galera."""
    _, output = run(B2CT, "plan", site_with_mariadb(EMPTY_SERVER_FIRST), "--stage", "database")
    assert "dump the database before it becomes a cluster" in output
    assert "Highest risk: data" in output


def test_bootstrapping_from_an_empty_server_is_refused(site_with_mariadb):
    """Only control1 has data, which a cluster bootstrapped from node1 would replace."""
    assert_refused(
        OWN_DATA_ERROR,
        site_with_mariadb(DATA_SERVER_FIRST),
        "-e",
        "mariadb_galera_bootstrap_from=node1",
    )


def test_the_server_with_the_data_cannot_become_the_arbitrator(site_with_mariadb):
    """control1 has the only data. The edit moves its control role to a server of the cluster."""
    folder = site_with_mariadb("{mode: galera, nodes: [node1, node2], arbitrator: control1}")
    file = folder / "site.yml"
    text = file.read_text().replace("[hypervisor]", "[control, hypervisor]", 1)
    file.write_text(text.replace("[control]", "[hypervisor]"))
    assert_refused(OWN_DATA_ERROR, folder)


@pytest.mark.parametrize(("limit", "absent"), [("!control1", "control1"), ("!node2", "node2")])
def test_a_new_cluster_needs_all_servers_in_the_run(site_with_mariadb, limit, absent):
    assert_refused(
        f"{absent} is not part of this run",
        site_with_mariadb(EMPTY_SERVER_FIRST),
        f"--limit=all:{limit}",
    )


def test_unreachable_server_is_not_assumed_empty(site_with_mariadb):
    """Only control1 has data. While its sshd is down, the empty servers must not form a cluster."""
    node("control1").check_output("systemctl stop ssh.socket ssh.service")
    try:
        no_shared_connection = "--ssh-common-args=-S none"
        assert_refused(
            "control1 is not part of this run",
            site_with_mariadb(EMPTY_SERVER_FIRST),
            no_shared_connection,
        )
    finally:
        node("control1").check_output("systemctl start ssh.service")


def test_conversion_keeps_data_of_stopped_server_not_listed_first(site_with_mariadb):
    """Only control1 has data, the value 42. It must reach all servers, and be dumped beforehand."""
    how_to = section("optional/use-galera-and-lvs.md", "Convert a single server to Galera")
    assert f"mariadb: {EMPTY_SERVER_FIRST}" in how_to
    node("control1").check_output("systemctl stop mariadb")
    deploy(site_with_mariadb(EMPTY_SERVER_FIRST))
    for name in NODES:
        await_size(name, 3)
        assert precious_value(name) == "42"
    dump = node("control1").check_output("zcat /var/backups/b2ct/database/*-before-galera-*.gz")
    assert "(42)" in dump


def test_a_member_without_its_state_file_joins_again_in_any_order(site_with_mariadb):
    """node2 loses its grastate.dat. The role must let it rejoin, and no server may lose data."""
    node("node2").check_output("systemctl stop mariadb && rm /var/lib/mysql/grastate.dat")
    deploy(site_with_mariadb(EMPTY_SERVER_FIRST))
    for name in NODES:
        await_size(name, 3)
        assert precious_value(name) == "42"


def test_a_member_that_missed_commits_does_not_become_the_single_server(site_with_mariadb):
    """Going back to ``mode: single`` keeps only control1, which is stopped during an update."""
    node("control1").check_output("systemctl stop mariadb")
    sql("node1", "UPDATE opennebula.precious SET a = 43")
    try:
        assert_refused("control1 may lack the latest commits", site_with_mariadb(SINGLE))
    finally:
        node("control1").check_output("systemctl start mariadb")
    await_size("control1", 3)


def test_a_synchronized_member_becomes_the_single_server(site_with_mariadb):
    """control1 has caught up with the previous test's update to 43, so ``mode: single`` works."""
    deploy(site_with_mariadb(SINGLE))
    assert sql("control1", "SELECT @@wsrep_on") == "0"
    assert precious_value("control1") == "43"


def test_a_server_with_its_own_data_does_not_join_a_running_cluster(site_with_mariadb):
    """control1 has diverged, but its grastate.dat names this cluster and it is listed first."""
    sql("control1", "UPDATE opennebula.precious SET a = 44")
    await_size("node1", 2)
    assert_refused(OWN_DATA_ERROR, site_with_mariadb(DATA_SERVER_FIRST))
    assert precious_value("control1") == "44"


def test_diverged_server_joins_after_its_data_are_moved_away(site_with_mariadb):
    """control1 drops its own value 44, and gets the cluster's value 43.

    The commands are from "Change the mode" in docs/optional/use-galera-and-lvs.md.
    """
    node("control1").check_output(
        "systemctl stop mariadb && mv /var/lib/mysql /var/lib/mysql.old"
        " && mariadb-install-db --user=mysql"
    )
    deploy(site_with_mariadb(DATA_SERVER_FIRST))
    await_size("control1", 3)
    assert precious_value("control1") == "43"

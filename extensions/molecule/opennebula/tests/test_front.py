"""Test the front-end from another host over TLS, and its local filters and services."""

import pytest

from tests.support.waiting import until

testinfra_hosts = ["ssh://node1"]
PASSWORD = "not-a-real-password"
#: This pattern does not match its own text, which matters because sudo logs the tests' commands.
PASSWORD_PATTERN = "not-a-real[-]password"

#: Calls oned over TLS from a host that trusts the site's CA, and prints the response.
XMLRPC_CALL_SCRIPT = r"""
import sys, xmlrpc.client
front = xmlrpc.client.ServerProxy("https://cloud.scenario.example.org/RPC2")
print(front.one.system.version(sys.argv[1])[:2])
"""
PROBE_PORT_SCRIPT = r"""
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), 3).close()
    print("open")
except OSError:
    print("closed")
"""
#: Sends a GET request for a path with NAME=VALUE headers; prints the status, body and headers.
GET_SCRIPT = r"""
import http.client, sys
front = http.client.HTTPSConnection("cloud.scenario.example.org", timeout=20)
front.request("GET", sys.argv[1], headers=dict(one.split("=") for one in sys.argv[2:]))
answer = front.getresponse()
print(answer.status, answer.read().decode(), answer.headers)
"""


@pytest.fixture(scope="module")
def front_end(pytestconfig):
    return _connect_as_root(pytestconfig, "control1")


def _connect_as_root(pytestconfig, name):
    import testinfra

    config = pytestconfig.getoption("ssh_config")
    return testinfra.get_host(f"ssh://{name}", ssh_config=config, sudo=True)


def test_oneadmin_logs_in_over_tls_from_another_host(host):
    output = host.check_output("python3 -c %s %s", XMLRPC_CALL_SCRIPT, f"oneadmin:{PASSWORD}")
    assert output.startswith("[True, "), output


def test_xmlrpc_refuses_wrong_password(host):
    output = host.check_output("python3 -c %s %s", XMLRPC_CALL_SCRIPT, "oneadmin:wrong")
    assert output.startswith("[False, "), output


@pytest.mark.parametrize(
    ("path", "header", "expected"),
    [
        ("/fireedge/sunstone", "Accept=text/html", "Sunstone by OpenNebula"),
        ("/oneflow/service", "Accept=*/*", "401 A username and password must be provided"),
        ("/onegate/vm", "Accept=*/*", "401 Not authorized"),
        ("/vm", "X-ONEGATE-TOKEN=wrong", "401 Not authorized"),
    ],
)
def test_nginx_routes_each_path_to_its_service_with_hsts(host, path, header, expected):
    output = host.check_output("python3 -c %s %s %s", GET_SCRIPT, path, header)
    assert expected in output
    assert "Strict-Transport-Security: max-age=31536000" in output


@pytest.mark.parametrize("port", [262, 263, 2633, 2634, 2474, 5030, 2616, 9869])
def test_internal_port_is_closed_to_other_hosts(host, port):
    """These ports belong to services behind nginx. Port 443 proves that the probe works."""
    assert (
        host.check_output("python3 -c %s %s %s", PROBE_PORT_SCRIPT, "10.89.0.11", str(port))
        == "closed"
    )
    assert (
        host.check_output("python3 -c %s %s %s", PROBE_PORT_SCRIPT, "10.89.0.11", "443") == "open"
    )


def test_local_users_stay_filtered_after_firewall_restart(front_end):
    """oneadmin reaches all local ports and oned directly, but nobody only OneFlow's port.

    `b2ct-guard knock` prints the ports that a user can reach. `b2ct-guard route` prints nothing if
    the user's calls to oned pass through the filter.
    """
    guard = "cd / && runuser -u %s -- /usr/local/sbin/b2ct-guard"
    ports = "tcp:127.0.0.1:2474 tcp:127.0.0.1:2616 tcp:127.0.0.1:5030"
    # The EL-like image has Debian's nftables unit, but not its configuration file.
    front_end.check_output("touch /etc/nftables.conf")
    front_end.check_output("systemctl start nftables && systemctl restart nftables")
    until("the rules are back", lambda: front_end.service("b2ct-local-ports").is_running)
    assert front_end.check_output(f"{guard} knock {ports}", "oneadmin").split() == ports.split()
    assert front_end.check_output(f"{guard} knock {ports}", "nobody") == "tcp:127.0.0.1:2474"
    route = f"{guard} route http://127.0.0.1:2633/RPC2"
    assert front_end.check_output(route, "nobody") == ""
    assert front_end.check_output(route, "oneadmin") == "it is not filtered"


def test_oneadmin_can_ssh_from_front_end_to_nodes(front_end):
    name = front_end.check_output("hostname").partition(".")[0]
    assert name == "control1"
    for node in ("node1", "node2"):
        if front_end.run("getent hosts %s", node).rc:
            continue
        result = front_end.run(
            "runuser -u oneadmin -- ssh -o BatchMode=yes -o StrictHostKeyChecking=yes %s id -un",
            node,
        )
        assert result.stdout.strip() == "oneadmin", result.stderr


def test_the_settings_of_the_site_are_in_oned_conf(front_end):
    """The packaged file's own comment must remain, because the role edits the file in place."""
    text = front_end.file("/etc/one/oned.conf").content_string
    assert "DEBUG_LEVEL = 4" in text
    assert 'LISTEN_ADDRESS = "127.0.0.1"' in text
    assert "# oned.conf of the tests' own packages" in text


def test_password_is_not_in_journal_processes_or_files(front_end):
    # Ignore sudo's log lines, which contain the commands of the tests above.
    journal = front_end.run(
        "journalctl --no-pager --output=cat | grep %s | grep -vc COMMAND=", PASSWORD_PATTERN
    )
    assert journal.stdout.strip() == "0"
    processes = front_end.check_output("ps -eo args")
    assert PASSWORD not in processes
    matching_files = front_end.run(
        "grep -rl --exclude-dir=proc --exclude-dir=journal %s /etc /var/log", PASSWORD_PATTERN
    )
    assert matching_files.stdout.strip() == ""


def test_hook_manager_restarts_after_oned_crashes(front_end):
    """opennebula-hem must restart with oned, so that it reads the hooks again."""

    def hem_pid():
        return front_end.check_output("systemctl show --property=MainPID --value opennebula-hem")

    old_pid = hem_pid()
    front_end.check_output("systemctl kill --signal=KILL opennebula.service")
    until("opennebula-hem has started again", lambda: hem_pid() not in (old_pid, "0"), 120, 1)


def test_hook_manager_does_not_start_without_oned(front_end):
    """Started without oned, opennebula-hem would load no hooks, even after oned starts."""
    try:
        front_end.check_output("systemctl stop opennebula")
        assert front_end.run("systemctl start opennebula-hem").rc != 0
        assert not front_end.service("opennebula-hem").is_running
        assert not front_end.service("opennebula").is_running
    finally:
        front_end.check_output("systemctl start opennebula")
    until("opennebula-hem runs", lambda: front_end.service("opennebula-hem").is_running, 120, 1)

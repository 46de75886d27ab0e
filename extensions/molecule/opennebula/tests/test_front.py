"""The front as its users meet it: from another machine, over TLS; and what stands by."""

import pytest

from tests.support.waiting import until

testinfra_hosts = ["ssh://node1"]
PASSWORD = "not-a-real-password"
#: It does not match itself: sudo logs the commands of these tests.
PATTERN = "not-a-real[-]password"

#: Calls oned over TLS from a machine that trusts the site's authority. Prints what it says.
CALL = r"""
import sys, xmlrpc.client
front = xmlrpc.client.ServerProxy("https://cloud.scenario.example.org/RPC2")
print(front.one.system.version(sys.argv[1])[:2])
"""
REACH = r"""
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), 3).close()
    print("open")
except OSError:
    print("closed")
"""
#: Prints status and body of a request with the headers of the arguments.
GET = r"""
import http.client, sys
front = http.client.HTTPSConnection("cloud.scenario.example.org", timeout=20)
front.request("GET", sys.argv[1], headers=dict(one.split("=") for one in sys.argv[2:]))
answer = front.getresponse()
print(answer.status, answer.read().decode(), answer.headers)
"""


@pytest.fixture(scope="module")
def front(pytestconfig):
    return _machine(pytestconfig, "control1")


def _machine(pytestconfig, name):
    import testinfra

    config = pytestconfig.getoption("ssh_config")
    return testinfra.get_host(f"ssh://{name}", ssh_config=config, sudo=True)


def test_oneadmin_logs_in_from_outside(host):
    said = host.check_output("python3 -c %s %s", CALL, f"oneadmin:{PASSWORD}")
    assert said.startswith("[True, "), said


def test_a_wrong_password_does_not(host):
    said = host.check_output("python3 -c %s %s", CALL, "oneadmin:wrong")
    assert said.startswith("[False, "), said


@pytest.mark.parametrize(
    ("path", "header", "answer"),
    [
        ("/fireedge/sunstone", "Accept=text/html", "Sunstone by OpenNebula"),
        ("/oneflow/service", "Accept=*/*", "401 A username and password must be provided"),
        ("/onegate/vm", "Accept=*/*", "401 Not authorized"),
        ("/vm", "X-ONEGATE-TOKEN=wrong", "401 Not authorized"),
    ],
)
def test_each_path_leads_to_its_service(host, path, header, answer):
    said = host.check_output("python3 -c %s %s %s", GET, path, header)
    assert answer in said
    assert "Strict-Transport-Security: max-age=31536000" in said


@pytest.mark.parametrize("port", [262, 263, 2633, 2634, 2474, 5030, 2616, 9869])
def test_nothing_else_is_reachable(host, port):
    assert host.check_output("python3 -c %s %s %s", REACH, "10.89.0.11", str(port)) == "closed"
    assert host.check_output("python3 -c %s %s %s", REACH, "10.89.0.11", "443") == "open"


def test_a_shell_user_is_filtered_also_after_the_firewall_has_restarted(front):
    guard = "cd / && runuser -u %s -- /usr/local/sbin/b2ct-guard"
    ports = "tcp:127.0.0.1:2474 tcp:127.0.0.1:2616 tcp:127.0.0.1:5030"
    # The EL-like image has Debian's unit, but not its file.
    front.check_output("touch /etc/nftables.conf")
    front.check_output("systemctl start nftables && systemctl restart nftables")
    until("the rules are back", lambda: front.service("b2ct-local-ports").is_running)
    assert front.check_output(f"{guard} knock {ports}", "oneadmin").split() == ports.split()
    assert front.check_output(f"{guard} knock {ports}", "nobody") == "tcp:127.0.0.1:2474"
    route = f"{guard} route http://127.0.0.1:2633/RPC2"
    assert front.check_output(route, "nobody") == ""
    assert front.check_output(route, "oneadmin") == "it is not filtered"


def test_oneadmin_of_the_front_reaches_the_nodes(front):
    name = front.check_output("hostname").partition(".")[0]
    assert name == "control1"
    for node in ("node1", "node2"):
        if front.run("getent hosts %s", node).rc:
            continue
        done = front.run(
            "runuser -u oneadmin -- ssh -o BatchMode=yes -o StrictHostKeyChecking=yes %s id -un",
            node,
        )
        assert done.stdout.strip() == "oneadmin", done.stderr


def test_the_settings_of_the_site_are_in_oned_conf(front):
    text = front.file("/etc/one/oned.conf").content_string
    assert "DEBUG_LEVEL = 4" in text
    assert 'LISTEN_ADDRESS = "127.0.0.1"' in text
    assert "# oned.conf of the tests' own packages" in text


def test_no_password_is_in_sight(front):
    # The calls of the tests above are sudo's own lines.
    journal = front.run("journalctl --no-pager --output=cat | grep %s | grep -vc COMMAND=", PATTERN)
    assert journal.stdout.strip() == "0"
    listed = front.check_output("ps -eo args")
    assert PASSWORD not in listed
    found = front.run("grep -rl --exclude-dir=proc --exclude-dir=journal %s /etc /var/log", PATTERN)
    assert found.stdout.strip() == ""


def test_the_hooks_are_read_again_after_oned_has_crashed(front):
    def started():
        return front.check_output("systemctl show --property=MainPID --value opennebula-hem")

    before = started()
    front.check_output("systemctl kill --signal=KILL opennebula.service")
    until("opennebula-hem has started again", lambda: started() not in (before, "0"), 120, 1)


def test_the_service_of_the_hooks_does_not_run_without_oned(front):
    """It would find no hooks, and a later start of oned would leave it so."""
    try:
        front.check_output("systemctl stop opennebula")
        assert front.run("systemctl start opennebula-hem").rc != 0
        assert not front.service("opennebula-hem").is_running
        assert not front.service("opennebula").is_running
    finally:
        front.check_output("systemctl start opennebula")
    until("opennebula-hem runs", lambda: front.service("opennebula-hem").is_running, 120, 1)

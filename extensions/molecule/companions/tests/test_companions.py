"""Helper services stop and start with oned, as in a failover; nginx returns EC2-style errors."""

import pytest

from b2ct.shared.node.rounds import FRONTEND_SERVICES
from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
#: This site has no VPN.
HELPER_SERVICES = [name for name in FRONTEND_SERVICES if name != "vpn"]
UNITS = " ".join(f"b2ct-{name}" for name in HELPER_SERVICES)
#: Sends an EC2 request whose query and body have the given sizes, and prints the response's status,
#: server and body.
EC2_REQUEST_SCRIPT = r"""
import http.client, sys
front = http.client.HTTPSConnection("cloud.scenario.example.org", timeout=60)
query, body = ("sesame" * (int(one) // 6) for one in sys.argv[1:])
front.request("POST", "/ec2/?Action=RunInstances&UserData=" + query, body)
answer = front.getresponse()
print(answer.status, answer.headers["Server"], answer.read().decode())
"""


@pytest.fixture
def host_as_root(host):
    with host.sudo():
        yield host


@pytest.mark.parametrize(
    ("query_bytes", "body_bytes", "status", "error_code"),
    [
        (22_000, 0, "401 AmazonEC2", "AuthFailure"),
        (70_000, 0, "400", "InvalidRequest"),
        (60, 200_000, "400", "InvalidRequest"),
    ],
)
def test_large_request_gets_error_in_ec2_format(host, query_bytes, body_bytes, status, error_code):
    """A query of 22 kB still reaches the EC2 gateway, which refuses the unsigned request.

    nginx itself refuses the larger requests, and must answer in EC2's XML format too.
    """
    response = host.check_output(f"python3 -c %s {query_bytes} {body_bytes}", EC2_REQUEST_SCRIPT)
    assert response.startswith(status) and f"<Code>{error_code}</Code>" in response


def test_helper_services_stop_and_start_with_oned(host_as_root):
    """While oned is stopped, an EC2 request gets the error Unavailable.

    After the start, each service writes its state.json when it has done its first round.
    """
    host_as_root.check_output("systemctl stop opennebula")
    assert set(host_as_root.run(f"systemctl is-active {UNITS}").stdout.split()) == {"inactive"}
    assert "<Code>Unavailable</Code>" in host_as_root.check_output(
        "python3 -c %s 60 0", EC2_REQUEST_SCRIPT
    )
    host_as_root.check_output("systemctl start opennebula")
    state_files = " ".join(f"/run/b2ct-{name}/state.json" for name in HELPER_SERVICES)
    until("each has done a round", lambda: host_as_root.run(f"ls {state_files}").rc == 0, pause_s=1)
    assert host_as_root.check_output("b2ct-ec2 https://127.0.0.1/ec2/") == ""


def test_verify_reports_unfiltered_local_opennebula_port(host_as_root):
    """The nftables table b2ct_local restricts local ports. The check must fail once it is empty."""

    def check_local_ports():
        checks.test_local_ports(
            host_as_root, {}, ("opennebula", "opennebula-fireedge"), pytest.fail
        )

    check_local_ports()
    host_as_root.check_output("nft flush table inet b2ct_local")
    try:
        with pytest.raises(AssertionError, match=r"opennebula-fireedge \(tcp 2616\)"):
            check_local_ports()
    finally:
        host_as_root.check_output("systemctl reload b2ct-local-ports")


def test_user_data_and_secrets_are_not_logged(host_as_root):
    """Earlier tests sent "sesame" as user data; the site's secrets contain "not-a-real"."""
    assert "/ec2/" in host_as_root.file("/var/log/nginx/access.log").content_string
    logs = host_as_root.check_output("cat /var/log/nginx/*.log; journalctl -a | grep -v ' sudo'")
    assert "sesame" not in logs and "not-a-real" not in logs


def test_ec2_gateway_drops_root_privileges(host_as_root):
    """All four UIDs (real, effective, saved, file system) must be 1, the user daemon."""
    pid = host_as_root.check_output("systemctl show -p MainPID --value b2ct-ec2")
    assert host_as_root.check_output(f"grep ^Uid: /proc/{pid}/status").split()[1:] == ["1"] * 4

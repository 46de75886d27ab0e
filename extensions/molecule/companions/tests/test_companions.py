"""The programs beside oned follow it, as in a failover; and nginx answers as EC2 does."""

import pytest

from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
NAMES = ("ec2", "machine-secrets", "jail", "ban-list", "marketplace")
UNITS = " ".join(f"b2ct-{name}" for name in NAMES)
#: Prints status and body for an address and a body of the given sizes.
ASK = r"""
import http.client, sys
front = http.client.HTTPSConnection("cloud.scenario.example.org", timeout=60)
query, body = ("sesame" * (int(one) // 6) for one in sys.argv[1:])
front.request("POST", "/ec2/?Action=RunInstances&UserData=" + query, body)
answer = front.getresponse()
print(answer.status, answer.headers["Server"], answer.read().decode())
"""


@pytest.fixture
def root(host):
    with host.sudo():
        yield host


@pytest.mark.parametrize(
    ("query", "body", "status", "code"),
    [
        (22_000, 0, "401 AmazonEC2", "AuthFailure"),
        (70_000, 0, "400", "InvalidRequest"),
        (60, 200_000, "400", "InvalidRequest"),
    ],
)
def test_a_large_request_gets_an_error_of_ec2(host, query, body, status, code):
    said = host.check_output(f"python3 -c %s {query} {body}", ASK)
    assert said.startswith(status) and f"<Code>{code}</Code>" in said


def test_they_stop_and_start_with_oned(root):
    root.check_output("systemctl stop opennebula")
    assert set(root.run(f"systemctl is-active {UNITS}").stdout.split()) == {"inactive"}
    assert "<Code>Unavailable</Code>" in root.check_output("python3 -c %s 60 0", ASK)
    root.check_output("systemctl start opennebula")
    states = " ".join(f"/run/b2ct-{name}/state.json" for name in NAMES)
    until("each has done a round", lambda: root.run(f"ls {states}").rc == 0, pause_s=1)
    assert root.check_output("b2ct-ec2 https://127.0.0.1/ec2/") == ""


def test_verify_finds_an_open_port_of_opennebula(root):
    def walk():
        checks.test_local_ports(root, {}, ("opennebula", "opennebula-fireedge"), pytest.fail)

    walk()
    root.check_output("nft flush table inet b2ct_local")
    try:
        with pytest.raises(AssertionError, match=r"opennebula-fireedge \(tcp 2616\)"):
            walk()
    finally:
        root.check_output("systemctl reload b2ct-local-ports")


def test_user_data_and_secrets_are_in_no_log(root):
    assert "/ec2/" in root.file("/var/log/nginx/access.log").content_string
    logs = root.check_output("cat /var/log/nginx/*.log; journalctl -a | grep -v ' sudo'")
    assert "sesame" not in logs and "not-a-real" not in logs


def test_the_gateway_has_given_up_root(root):
    pid = root.check_output("systemctl show -p MainPID --value b2ct-ec2")
    assert root.check_output(f"grep ^Uid: /proc/{pid}/status").split()[1:] == ["1"] * 4

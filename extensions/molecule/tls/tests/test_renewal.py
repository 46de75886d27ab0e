"""The renewal timer's unit renews certificates, on the CA's node and on another node."""

import subprocess

import pytest

from tests.containers.places import ROOT, SCENARIOS

testinfra_hosts = ["ssh://control1"]
CA_ADDRESS = "10.89.0.11"


def certificate_serial(host):
    return host.check_output("openssl x509 -noout -serial -in /etc/b2ct/tls/opennebula/cert.pem")


@pytest.fixture(scope="module")
def control2(pytestconfig):
    import testinfra

    return testinfra.get_host(
        "ssh://control2", ssh_config=pytestconfig.getoption("ssh_config"), sudo=True
    )


def test_both_nodes_trust_same_ca_and_only_one_holds_it(host, control2):
    """``host`` is control1, which keeps the CA's key in /etc/b2ct/ca."""
    first_ca, second_ca = (
        node.check_output("cat /etc/b2ct/tls/ca.pem") for node in (host, control2)
    )
    assert first_ca == second_ca
    assert not control2.file("/etc/b2ct/ca").exists


def verify_tls(name):
    """Run the tls checks of `b2ct verify` on a node, as on a real site."""
    return subprocess.run(
        ["b2ct", "verify", str(SCENARIOS / "tls/inventory"), name, "--only", "tls"],
        capture_output=True, text=True, check=False, cwd=ROOT,
    )  # fmt: skip


def test_expiring_certificate_is_reported_and_renewed_from_remote_ca(host, control2):
    """Issue a five-day certificate: verify reports it, and the timers' units renew it."""
    record = "/etc/b2ct/ca/requests/control2/opennebula.json"
    sign_again = (
        "rm /var/lib/b2ct/tls/control2/opennebula.pem; systemctl start b2ct-tls-renew.service"
    )
    host.check_output(f'sed -i \'s/"days": 397/"days": 5/\' {record}; {sign_again}')
    control2.check_output(
        "rm /etc/b2ct/tls/opennebula/cert.pem; systemctl start b2ct-tls-renew.service"
    )
    old_serial = certificate_serial(control2)
    failing_result = verify_tls("control2")
    assert failing_result.returncode != 0
    assert "opennebula expires within 28 days" in " ".join(failing_result.stdout.split())
    # The CA has no newer certificate yet, so the unit fails and the old certificate stays.
    assert control2.run("systemctl start b2ct-tls-renew.service").rc != 0
    assert "no newer certificate" in control2.check_output("journalctl -u b2ct-tls-renew -n 20")
    assert certificate_serial(control2) == old_serial
    # With 397 days in the request record again, the CA's timer signs a long-lived certificate.
    host.check_output(f'sed -i \'s/"days": 5/"days": 397/\' {record}')
    host.check_output("systemctl start b2ct-tls-renew.service")
    control2.check_output("systemctl start b2ct-tls-renew.service")
    assert certificate_serial(control2) != old_serial
    control2.check_output("openssl verify /etc/b2ct/tls/opennebula/cert.pem")
    passing_result = verify_tls("control2")
    assert passing_result.returncode == 0, passing_result.stdout


@pytest.mark.parametrize(("protocol_option", "passes"), [("-tls1", False), ("-tls1_2", True)])
def test_verify_fails_for_tls_1_0_service_and_passes_for_1_2(control2, protocol_option, passes):
    folder = "/etc/b2ct/tls/opennebula"
    control2.check_output(
        "systemd-run --unit=old-service openssl s_server -accept 443 -quiet"
        f" -cipher DEFAULT:@SECLEVEL=0 {protocol_option} -cert {folder}/cert.pem -key"
        f" {folder}/key.pem"
    )
    try:
        result = verify_tls("control2")
    finally:
        control2.check_output("systemctl stop old-service")
    assert (result.returncode == 0) is passes, result.stdout
    if not passes:
        assert "localhost:443 still speaks TLS 1.0" in " ".join(result.stdout.split())


def test_ca_port_serves_certificates_and_refuses_path_traversal(control2):
    """A request to port 4481 is a line "NODE SERVICE". An invalid one gets an empty response."""
    request_script = (
        f"import socket, sys; c = socket.create_connection(('{CA_ADDRESS}', 4481), 5);"
        " c.sendall(sys.argv[1].encode() + b'\\n'); c.shutdown(1);"
        " print(b''.join(iter(lambda: c.recv(4096), b'')).decode())"
    )
    certificate = control2.check_output("python3 -c %s %s", request_script, "control2 opennebula")
    assert certificate.startswith("-----BEGIN CERTIFICATE-----")
    for request_line in ("../../../etc/b2ct/ca key", "control2 ../../../../etc/passwd", "x"):
        assert control2.check_output("python3 -c %s %s", request_script, request_line) == ""


def test_private_keys_are_readable_only_by_root(host, control2):
    for node in (host, control2):
        permissions = node.check_output("find /etc/b2ct -name '*key*.pem' -printf '%u:%g:%m\\n'")
        assert set(permissions.split()) == {"root:root:600"}

"""Galera traffic is encrypted, and a client without the site's certificate cannot join."""

from __future__ import annotations

import json
import subprocess
import time
from typing import Any

import pytest
from testinfra.host import Host

from tests.containers.galera import await_size, node, sql

MARKER = "read-me-on-the-wire"
ADDRESSES = {"control1": "10.89.0.11", "node1": "10.89.0.21", "node2": "10.89.0.22"}
#: Captures all packets on a container's NIC until the stop file exists. Prints, for each port, the
#: number of bytes and whether the marker was among them.
SNIFFER_SCRIPT = r"""
import json, os, socket, sys
marker, stop = sys.argv[1].encode(), "/tmp/sniffed"
card = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0003))
card.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
card.bind(("eth0", 0))
card.settimeout(0.2)
seen = {}
print("ready", flush=True)
while not os.path.exists(stop):
    try:
        frame = card.recv(1 << 17)
    except TimeoutError:
        continue
    if frame[12:14] != b"\x08\x00":
        continue
    begin = 14 + (frame[14] & 15) * 4
    for port in {int.from_bytes(frame[begin + at:begin + at + 2], "big") for at in (0, 2)}:
        size, found = seen.get(port, (0, False))
        seen[port] = (size + len(frame) - begin, found or marker in frame)
print(json.dumps(seen))
"""


class Sniffer:
    """Capture the traffic on a container's NIC, starting at construction."""

    def __init__(self, name: str) -> None:
        node(name).run("rm -f /tmp/sniffed")
        self.host = name
        self.process = subprocess.Popen(
            ["podman", "exec", name, "python3", "-c", SNIFFER_SCRIPT, MARKER],
            stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
        assert self.process.stdout is not None
        assert self.process.stdout.readline() == "ready\n"

    def stop(self) -> dict[int, tuple[int, bool]]:
        """Stop capturing, and return {port: (bytes seen, whether the marker was among them)}."""
        # Send the marker in clear text to port 4999, to prove that the sniffer would detect it.
        other = next(name for name in ADDRESSES if name != self.host)
        send_script = "import socket, sys; socket.socket(2, 2).sendto(b'{}', ('{}', 4999))"
        node(other).check_output("python3 -c %s", send_script.format(MARKER, ADDRESSES[self.host]))
        time.sleep(0.5)
        node(self.host).check_output("touch /tmp/sniffed")
        output, _ = self.process.communicate(timeout=30)
        traffic_by_port = {
            int(port): (size, saw_marker) for port, (size, saw_marker) in json.loads(output).items()
        }
        assert traffic_by_port[4999][1], "the reader of the wire is blind"
        return traffic_by_port


def write_marked_rows(name: str, rows: int) -> None:
    """Commit rows that are full of the marker."""
    sql(name, "CREATE TABLE IF NOT EXISTS opennebula.marked (a SERIAL, t TEXT)")
    row = f"(NULL, REPEAT('{MARKER} ', 100))"
    sql(name, f"INSERT INTO opennebula.marked VALUES {', '.join([row] * rows)}")


def test_replicated_commits_are_encrypted() -> None:
    """Capture Galera's port 4567 on node1 while control1 commits 50 rows of 100 markers each.

    The byte count proves that the rows passed there, but the marker must not be readable.
    """
    sniffer = Sniffer("node1")
    for _ in range(5):
        write_marked_rows("control1", 10)
    assert int(sql("node1", "SELECT COUNT(*) FROM opennebula.marked")) >= 50
    size, saw_marker = sniffer.stop()[4567]
    assert size > 50 * 100 * len(MARKER)
    assert not saw_marker


@pytest.mark.parametrize(
    ("name", "port", "delete_state"),
    [("node1", 4568, False), ("node2", 4444, True)],
    ids=["what was missed", "a whole copy"],
)
def test_state_transfer_is_encrypted(name: str, port: int, delete_state: bool) -> None:
    """A rejoining server gets missed commits (IST, port 4568), or a full copy (SST, port 4444).

    It missed 20 rows of 100 markers each. The byte count proves that they passed that port, but the
    marker must not be readable.
    """
    node(name).check_output("systemctl stop mariadb")
    write_marked_rows("control1", 20)
    if delete_state:
        node(name).check_output("rm /var/lib/mysql/grastate.dat /var/lib/mysql/gvwstate.dat || :")
    sniffer = Sniffer(name)
    node(name).check_output("systemctl start mariadb")
    await_size(name, 3)
    size, saw_marker = sniffer.stop()[port]
    assert size > 20 * 100 * len(MARKER)
    assert not saw_marker
    rejoined_count, donor_count = (
        sql(server, "SELECT COUNT(*) FROM opennebula.marked") for server in (name, "control1")
    )
    assert rejoined_count == donor_count


def tls_handshake(host: Host, name: str, *options: str) -> Any:
    """Open a TLS connection from ``host`` to a member's Galera port, as another member would."""
    # After the handshake the member sends its binary protocol, so tr drops non-text bytes.
    return host.run(
        "bash -o pipefail -c %s",
        "echo | openssl s_client -tls1_2 -verify_return_error -CAfile /etc/b2ct/tls/ca.pem"
        f" -connect {ADDRESSES[name]}:4567 {' '.join(options)} | tr -cd '\\n -~'",
    )


MEMBER_CERT_OPTIONS = ("-cert /etc/b2ct/tls/galera/cert.pem", "-key /etc/b2ct/tls/galera/key.pem")


@pytest.mark.parametrize("name", ADDRESSES)
def test_member_refuses_missing_or_foreign_client_certificate(name: str) -> None:
    host = node("control1")
    result = tls_handshake(host, name, *MEMBER_CERT_OPTIONS)
    assert result.rc == 0, result.stderr
    assert "Verify return code: 0 (ok)" in result.stdout
    result = tls_handshake(host, name)
    assert result.rc != 0
    assert "alert" in result.stderr
    host.check_output(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=galera -days 2"
        " -keyout /tmp/strange.key -out /tmp/strange.pem 2>/dev/null"
    )
    result = tls_handshake(host, name, "-cert /tmp/strange.pem", "-key /tmp/strange.key")
    assert result.rc != 0
    assert "alert" in result.stderr


def test_renewed_certificate_is_loaded_without_restart() -> None:
    """Do the daily timer's steps by hand, with renew_days raised so that renewal is due.

    The steps are request, approve, install and reload. MariaDB must then serve a certificate with a
    new serial number from the same process.
    """
    host = node("node1")
    ca_host = node("control1")

    def served_serial() -> str:
        print_serial = "| openssl x509 -noout -serial"
        return str(
            tls_handshake(ca_host, "node1", *MEMBER_CERT_OPTIONS, print_serial).stdout.strip()
        )

    old_serial = served_serial()
    main_pid = host.check_output("systemctl show -p MainPID mariadb")
    assert old_serial.startswith("serial=")
    tool = "/usr/local/sbin/b2ct-tls"
    file = "/etc/b2ct/tls/galera/service.json"
    host.check_output(f'sed -i \'s/"renew_days": 30/"renew_days": 399/\' {file}')
    request = json.loads(host.check_output(f"{tool} request galera"))["request"]
    names = " ".join(json.loads(host.check_output(f"cat {file}"))["names"])
    signed = json.loads(
        ca_host.check_output(
            f"echo %s | {tool} approve node1 galera --days 397 --renew-days 30 --names {names}",
            request,
        )
    )
    host.check_output(f"echo %s | {tool} install galera", signed["certificate"])
    host.check_output(f"{tool} reload galera")
    host.check_output(f'sed -i \'s/"renew_days": 399/"renew_days": 30/\' {file}')
    assert served_serial() not in {old_serial, ""}
    assert host.check_output("systemctl show -p MainPID mariadb") == main_pid
    await_size("node1", 3)

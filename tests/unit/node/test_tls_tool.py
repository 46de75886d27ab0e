"""The program of the ``tls`` role with the real openssl: site CA, certificates and renewal."""

from __future__ import annotations

import contextlib
import fcntl
import importlib.util
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import testinfra
import trustme

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.tls import renewal
from tests.support.ansible import role_settings
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow

TLS_COMMAND = (sys.executable, "-ISc", script("tls"))
EXAMPLE = Path(__file__).parents[3] / "inventories/example"
NAMES = ["web.cloud.example.org", "10.0.0.1", "2001:DB8::0:1"]


class TlsHost:
    """A host's TLS folders, and the program run on them. ``ca`` is the CA's folder, if any."""

    def __init__(self, root: Path, ca: Path | None = None) -> None:
        self.services = root / "tls"
        self.services.mkdir(parents=True)
        self.ca = ca or root / "none"
        self.published = self.ca.parent / "published"
        self.environment = {
            "B2CT_TLS_SERVICES": str(self.services),
            "B2CT_TLS_AUTHORITY": str(self.ca),
            "B2CT_TLS_PUBLISHED": str(self.published),
        }

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run the program and return the completed process, whatever its exit code."""
        return subprocess.run(  # noqa: PLW1510
            [*TLS_COMMAND, *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            env={**os.environ, **self.environment},
        )

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*TLS_COMMAND, *arguments],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **self.environment},
        )

    def run_json(self, *arguments: str, stdin: str = "") -> dict[str, Any]:
        """Run the program, assert that it succeeds, and return its JSON output."""
        result = self.run(*arguments, stdin=stdin)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def service(self, name: str = "web", **changes: Any) -> Path:
        """Write a service's settings as the role does, with changes; return its folder."""
        folder = self.services / name
        folder.mkdir(exist_ok=True)
        settings = role_settings.settings(
            "tls/{{ item.name }}/service",
            inventory_hostname="n1",
            item={"hosts": NAMES},
            tls_key_type="ec",
            tls_renew_days=30,
            tls_authority_address="127.0.0.1",
            tls_publish_port=1,
        )
        (folder / "service.json").write_text(json.dumps({**settings, **changes}))
        return folder


def approve(ca: TlsHost, csr_pem: str, *extra_options: str, days: int = 397) -> str:
    """Let the CA sign a request for the service ``web`` of host n1; return the certificate."""
    arguments = ("approve", "n1", "web", "--days", str(days), "--renew-days", "30", *extra_options)
    return str(ca.run_json(*arguments, "--names", *NAMES, stdin=csr_pem)["certificate"])


@pytest.fixture
def ca(tmp_path: Path) -> TlsHost:
    """Return a host with a site CA that has no name constraints."""
    host = TlsHost(tmp_path / "ca-machine", tmp_path / "ca-machine/ca")
    host.run_json("authority", "--subject", "Authority of the site test")
    return host


@pytest.fixture
def node(tmp_path: Path, ca: TlsHost) -> TlsHost:
    """Return a host that trusts the site CA and has the service ``web``, without a certificate."""
    host = TlsHost(tmp_path / "node")
    (host.services / "ca.pem").write_text((ca.ca / "ca.pem").read_text())
    host.service()
    return host


def issue_certificate(node: TlsHost, ca: TlsHost, days: int = 397) -> Path:
    """Request, sign and install the certificate for ``web``; return the service's folder."""
    request_result = node.run_json("request", "web")
    node.run_json("install", "web", stdin=approve(ca, request_result["request"], days=days))
    return node.services / "web"


def openssl(*arguments: str) -> str:
    return subprocess.run(
        ["openssl", *arguments], check=True, capture_output=True, text=True
    ).stdout


def test_ca_is_created_once_and_only_the_owner_can_read_its_key(ca: TlsHost) -> None:
    first_certificate = (ca.ca / "ca.pem").read_text()
    assert ca.run_json("authority", "--subject", "another") == {
        "changed": False,
        "certificate": first_certificate,
    }
    assert (ca.ca / "key.pem").stat().st_mode & 0o777 == 0o600
    assert ca.ca.stat().st_mode & 0o777 == 0o700
    assert "CA:TRUE" in openssl("x509", "-noout", "-text", "-in", str(ca.ca / "ca.pem"))


def test_check_mode_creates_no_ca(tmp_path: Path) -> None:
    host = TlsHost(tmp_path / "m", tmp_path / "m/ca")
    assert host.run_json("--check", "authority", "--subject", "x")["changed"] is True
    assert not host.ca.exists()


def test_two_concurrent_runs_create_only_one_ca(tmp_path: Path) -> None:
    host = TlsHost(tmp_path / "m", tmp_path / "m/ca")
    host.ca.mkdir(mode=0o700)
    with (host.ca / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        processes = [host.start("authority", "--subject", "x") for _ in range(2)]
        until("both wait for the lock", lambda: all(map(waits_for_a_lock, processes)))
    first_result, second_result = (
        json.loads(process.communicate(timeout=LONG_TIMEOUT_S)[0]) for process in processes
    )
    assert (
        first_result["certificate"]
        == second_result["certificate"]
        == (host.ca / "ca.pem").read_text()
    )
    assert sorted([first_result["changed"], second_result["changed"]]) == [False, True]


def waits_for_a_lock(process: subprocess.Popen[str]) -> bool:
    """Return whether /proc/locks lists the process as waiting for a lock (``->``)."""
    assert process.poll() is None, "it did not wait"
    lock_entries = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
    return any(fields[1] == "->" and fields[5] == str(process.pid) for fields in lock_entries)


@pytest.mark.parametrize("openssl_command", ["genpkey", "req"])
def test_ca_creation_resumes_after_a_kill_and_keeps_an_existing_key(
    tmp_path: Path, openssl_command: str
) -> None:
    """The program is killed when it calls openssl for the key, or for the certificate."""
    host = TlsHost(tmp_path / "m", tmp_path / "m/ca")
    killing_openssl = tmp_path / "bin/openssl"
    killing_openssl.parent.mkdir()
    killing_openssl.write_text(
        f'#!/bin/sh\n[ "$1" = {openssl_command} ] && kill -9 $PPID\n'
        f'exec {shutil.which("openssl")} "$@"\n'
    )
    killing_openssl.chmod(0o755)
    search_path = host.environment["PATH"] = f"{killing_openssl.parent}:{os.environ['PATH']}"
    assert host.run("authority", "--subject", "x").returncode == -signal.SIGKILL
    key_file = host.ca / "key.pem"
    key_before = key_file.read_text() if key_file.exists() else None
    assert (key_before is not None) is (openssl_command == "req")
    partial_file = host.ca / ".b2ct-half"
    partial_file.write_text("the beginning of a key")
    host.environment["PATH"] = search_path.partition(":")[2]
    assert host.run_json("--check", "authority", "--subject", "x")["changed"] is True
    assert not (host.ca / "ca.pem").exists()
    created = host.run_json("authority", "--subject", "x")
    assert created["changed"] is True
    assert key_before in (None, key_file.read_text()), "certificates may have been signed with it"
    assert not partial_file.exists()
    assert host.run_json("authority", "--subject", "x") == {**created, "changed": False}


def test_ca_certificate_without_its_key_is_refused(ca: TlsHost) -> None:
    """No interrupted run leaves this state: the key was lost, so nothing can be renewed."""
    (ca.ca / "key.pem").unlink()
    result = ca.run("authority", "--subject", "x")
    assert result.returncode == 1
    assert "restore it from a backup" in result.stderr
    assert not (ca.ca / "key.pem").exists()


def test_key_of_another_ca_is_refused(ca: TlsHost, tmp_path: Path) -> None:
    other_ca = TlsHost(tmp_path / "o", tmp_path / "o/ca")
    other_ca.run_json("authority", "--subject", "x")
    (ca.ca / "key.pem").write_text((other_ca.ca / "key.pem").read_text())
    assert "is not the key of" in ca.run("authority", "--subject", "x").stderr


@pytest.mark.parametrize("key_type", ["ec", "rsa"])
def test_requested_and_installed_certificate_works_in_a_tls_handshake(
    node: TlsHost, ca: TlsHost, key_type: str
) -> None:
    folder = node.service(key_type=key_type)
    assert node.run_json("--check", "request", "web")["changed"] is True
    assert not (folder / "key.pem").exists()
    request_result = node.run_json("request", "web")
    certificate = approve(ca, request_result["request"], "--key-type", key_type)
    node.run_json("install", "web", stdin=certificate)
    assert node.run_json("request", "web") == {"changed": False, "due": "", "request": ""}
    assert (folder / "key.pem").stat().st_mode & 0o777 == 0o600
    openssl("verify", "-CAfile", str(folder / "chain.pem"), str(folder / "cert.pem"))
    details = openssl("x509", "-noout", "-text", "-in", str(folder / "cert.pem"))
    assert "DNS:web.cloud.example.org, IP Address:10.0.0.1, IP Address:2001:DB8:" in details
    assert {"ec": "NIST CURVE: P-256", "rsa": "Public-Key: (3072 bit)"}[key_type] in details
    client_context = ssl.create_default_context(cafile=str(node.services / "ca.pem"))
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.load_cert_chain(folder / "fullchain.pem", folder / "key.pem")
    client_socket, server_socket = socket.socketpair()
    thread = threading.Thread(
        target=lambda: server_context.wrap_socket(server_socket, server_side=True).close(),
        daemon=True,
    )
    thread.start()
    with client_context.wrap_socket(client_socket, server_hostname="10.0.0.1") as connection:
        assert connection.version() == "TLSv1.3"
    thread.join(5)


def test_private_key_appears_in_no_request_ca_record_or_published_file(
    node: TlsHost, ca: TlsHost
) -> None:
    request_result = node.run_json("request", "web")
    certificate = approve(ca, request_result["request"])
    assert "PRIVATE" not in request_result["request"] + certificate
    ca_records = "".join(
        file.read_text() for file in ca.ca.rglob("*") if file.is_file() and file.name != "key.pem"
    )
    assert "PRIVATE" not in ca_records + "".join(
        path.read_text() for path in ca.published.rglob("*.pem")
    )


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"names": ["other.example.org"]}, "its names are others"),
        ({"key_type": "rsa"}, "another type of key is wanted"),
        ({"renew_days": 400}, "it expires soon"),
    ],
)
def test_certificate_is_due_when_names_key_type_or_renewal_days_change(
    node: TlsHost, ca: TlsHost, changes: dict[str, Any], reason: str
) -> None:
    """``due`` says why a new certificate is needed. The issued one lasts 397 days."""
    issue_certificate(node, ca)
    node.service(**changes)
    assert node.run_json("--check", "request", "web")["due"] == reason


def test_old_key_stays_until_the_certificate_for_the_new_key_is_installed(
    node: TlsHost, ca: TlsHost
) -> None:
    folder = issue_certificate(node, ca)
    old_key = (folder / "key.pem").read_text()
    node.service(key_type="rsa")
    request_result = node.run_json("request", "web")
    assert (folder / "key.pem").read_text() == old_key
    node.run_json(
        "install", "web", stdin=approve(ca, request_result["request"], "--key-type", "rsa")
    )
    assert (folder / "key.pem").read_text() != old_key
    assert not (folder / ".key-new.pem").exists()


def test_install_refuses_a_certificate_from_another_ca(
    node: TlsHost, ca: TlsHost, tmp_path: Path
) -> None:
    other_ca = TlsHost(tmp_path / "o", tmp_path / "o/ca")
    other_ca.run_json("authority", "--subject", "evil")
    request_result = node.run_json("request", "web")
    result = node.run("install", "web", stdin=approve(other_ca, request_result["request"]))
    assert result.returncode == 1
    assert "was not issued by the site CA" in result.stderr
    assert not (node.services / "web/cert.pem").exists()


def test_ca_ignores_the_alternative_names_in_the_request(ca: TlsHost, tmp_path: Path) -> None:
    key = tmp_path / "k"
    request = tmp_path / "r"
    openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", str(key))
    openssl(
        "req", "-new", "-key", str(key), "-subj", "/CN=bank.example.com",
        "-addext", "subjectAltName=DNS:bank.example.com", "-out", str(request),
    )  # fmt: skip
    certificate_file = tmp_path / "c"
    certificate_file.write_text(approve(ca, request.read_text()))
    assert "bank" not in openssl(
        "x509", "-noout", "-ext", "subjectAltName", "-in", str(certificate_file)
    )


@pytest.mark.parametrize("name", ["../x", "a b", "", "-x;", "bank.example.com, DNS:x"])
def test_approve_refuses_invalid_certificate_names(node: TlsHost, ca: TlsHost, name: str) -> None:
    csr_pem = node.run_json("request", "web")["request"]
    arguments = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", f"--names={name}")
    result = ca.run(*arguments, stdin=csr_pem)
    assert result.returncode == 1
    assert "is not a valid name for a certificate" in result.stderr


@pytest.mark.parametrize("host", ["../n1", "n1/../../x", ".ssh"])
def test_approve_refuses_host_names_that_look_like_paths(
    node: TlsHost, ca: TlsHost, host: str
) -> None:
    csr_pem = node.run_json("request", "web")["request"]
    arguments = ("approve", host, "web", "--days", "9", "--renew-days", "3", "--names", "a.b")
    assert "is not a valid name of" in ca.run(*arguments, stdin=csr_pem).stderr


# --- name constraints of the CA ---

PERMITTED = ["cloud.example.org", "10.0.0.0/24", "2001:db8::/64"]


def constrained_ca(folder: Path, *permitted: str) -> TlsHost:
    """Return a host whose new CA may sign only for the permitted domains and subnets."""
    host = TlsHost(folder, folder / "ca")
    host.run_json("authority", "--subject", "x", "--permit", *permitted)
    return host


def name_constraints(host: TlsHost) -> str:
    """Return the nameConstraints extension of the host's CA, as openssl prints it."""
    return openssl("x509", "-noout", "-ext", "nameConstraints", "-in", str(host.ca / "ca.pem"))


@pytest.fixture
def csr(tmp_path: Path) -> str:
    """Return a certificate signing request for the service ``web``, in PEM format."""
    host = TlsHost(tmp_path / "asking")
    host.service()
    return str(host.run_json("request", "web")["request"])


@pytest.mark.parametrize(
    "name", ["bank.example.com", "example.org", "xcloud.example.org", "10.0.1.1", "2001:db9::1"]
)
def test_name_constrained_ca_refuses_names_outside_the_site(
    tmp_path: Path, csr: str, name: str
) -> None:
    ca = constrained_ca(tmp_path / "ca-machine", *PERMITTED)
    assert "critical" in name_constraints(ca)
    approve(ca, csr)
    record = (ca.ca / "requests/n1/web.json").read_text()
    arguments = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", "--names", "10.0.0.1")
    result = ca.run(*arguments, name, stdin=csr)
    assert result.returncode == 1
    assert "may not sign for all of IP:10.0.0.1, " in result.stderr
    assert "tls_permitted" in result.stderr
    assert (ca.ca / "requests/n1/web.json").read_text() == record


def test_openssl_rejects_foreign_names_signed_with_a_stolen_ca_key(
    tmp_path: Path, csr: str
) -> None:
    """Sign with the CA's key directly, so that only its name constraints can refuse a name."""
    ca = constrained_ca(tmp_path / "ca-machine", "cloud.example.org")
    ca_certificate = ca.ca / "ca.pem"
    for name, is_valid in (("a.cloud.example.org", True), ("bank.example.com", False),
                           ("192.0.2.1", False), ("2001:db8::1", False)):  # fmt: skip
        name_type = "IP" if set(name) <= set("0123456789abcdef.:") else "DNS"
        (tmp_path / "ext").write_text(f"subjectAltName = {name_type}:{name}\n")
        (tmp_path / "req").write_text(csr)
        openssl(
            "x509", "-req", "-in", str(tmp_path / "req"), "-CA", str(ca_certificate), "-CAkey",
            str(ca.ca / "key.pem"), "-set_serial", "9", "-extfile", str(tmp_path / "ext"),
            "-out", str(tmp_path / "leaf"),
        )  # fmt: skip
        result = subprocess.run(
            ["openssl", "verify", "-CAfile", str(ca_certificate), str(tmp_path / "leaf")],
            check=False, capture_output=True, text=True,
        )  # fmt: skip
        assert (result.returncode == 0) is is_valid, (name, result.stderr)


def test_changing_name_constraints_keeps_issued_certificates_valid(
    tmp_path: Path, csr: str
) -> None:
    """A new name in site.yml keeps the CA's key, so no certificate must be signed again."""
    ca = constrained_ca(tmp_path / "ca-machine", *PERMITTED)
    leaf = tmp_path / "leaf"
    leaf.write_text(approve(ca, csr))
    key = (ca.ca / "key.pem").read_text()
    arguments = ("authority", "--subject", "x", "--permit", *PERMITTED)
    assert ca.run_json(*arguments)["changed"] is False
    assert ca.run_json("--check", *arguments, "front.example.net")["changed"] is True
    assert "front" not in name_constraints(ca)
    assert ca.run_json(*arguments, "front.example.net")["changed"] is True
    assert "DNS:front.example.net" in name_constraints(ca)
    assert (ca.ca / "key.pem").read_text() == key
    openssl("verify", "-CAfile", str(ca.ca / "ca.pem"), str(leaf))


def test_unconstrained_ca_gets_constraints_only_after_ca_pem_is_deleted(
    ca: TlsHost, csr: str, tmp_path: Path
) -> None:
    """An existing CA is left as it is. Once recreated, its earlier certificates stay valid."""
    leaf = tmp_path / "leaf"
    leaf.write_text(approve(ca, csr))
    arguments = ("authority", "--subject", "Authority of the site test", "--permit", *PERMITTED)
    assert ca.run_json(*arguments)["changed"] is False
    (ca.ca / "ca.pem").unlink()
    assert ca.run_json(*arguments)["changed"] is True
    assert "DNS:cloud.example.org" in name_constraints(ca)
    openssl("verify", "-CAfile", str(ca.ca / "ca.pem"), str(leaf))


EXTRA_SECTIONS = {
    "example": "",
    "all": """\
opennebula: {names: [front.example.net, cloud]}
mariadb: {mode: galera, nodes: [node1, control1], arbitrator: node2}
monitoring: {enabled: true, nagios: [192.0.2.9]}
""",
}


@pytest.mark.parametrize("site_name", EXTRA_SECTIONS)
def test_site_name_constraints_permit_every_name_that_the_roles_request(
    site_name: str, tmp_path: Path, csr: str
) -> None:
    """A CA limited to ``tls_permitted`` must sign all the site's certificate names.

    The site ``all`` enables further features with certificates, and needs a third node for Galera.
    """
    folder = EXAMPLE
    if EXTRA_SECTIONS[site_name]:
        folder = tmp_path
        text = BASE.replace("install:\n", EXTRA_SECTIONS[site_name] + "install:\n", 1)
        node2_yaml = BASE[BASE.index("  node1:\n") :]
        for old, new in (
            ("node1", "node2"),
            ("SN0002", "SN3"),
            ("20:01:", "20:02:"),
            (".21", ".22"),
        ):
            node2_yaml = node2_yaml.replace(old, new)
        (tmp_path / "site.yml").write_text(text + node2_yaml)
    site_inventory = inventory(load_site(folder))
    certificates = [certificate for variables in site_inventory.host_variables.values()
                    for certificate in variables.get("tls_certificates", ())]  # fmt: skip
    assert certificates
    ca = constrained_ca(tmp_path / "ca-machine", *site_inventory.site_variables["tls_permitted"])
    names = sorted({name for certificate in certificates for name in certificate["hosts"]})
    arguments = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", "--names", *names)
    ca.run_json(*arguments, stdin=csr)


def test_name_constraints_list_no_individual_hypervisor() -> None:
    """Otherwise outside clients with a copy of the CA, such as Nagios, would refuse new nodes."""
    permitted = inventory(load_site(EXAMPLE)).site_variables["tls_permitted"]
    assert permitted == [
        "cloud.example.org", "10.20.0.0/24", "10.30.0.0/16", "198.51.100.0/24", "2001:db8:40::/64",
        "control1", "control2",
    ]  # fmt: skip


# --- renewal -----------------------------------------------------------------------------------


def serve_one_renewal(ca: TlsHost) -> tuple[int, threading.Thread]:
    """Pass one connection to ``b2ct-tls answer``, as systemd would; return port and thread."""
    listener = socket.create_server(("127.0.0.1", 0))

    def answer() -> None:
        connection, _ = listener.accept()
        with connection, listener:
            subprocess.run(
                [*TLS_COMMAND, "answer"],
                stdin=connection, stdout=connection, check=True,
                env={**os.environ, **ca.environment},
            )  # fmt: skip

    thread = threading.Thread(target=answer, daemon=True)
    thread.start()
    return int(listener.getsockname()[1]), thread


def test_node_renews_its_certificate_from_the_ca_over_the_network(
    node: TlsHost, ca: TlsHost
) -> None:
    """A certificate of 20 days is due at once, as renewal starts 30 days before its end.

    The CA's record is changed to 397 days, so that the renewed one is not due again.
    """
    folder = issue_certificate(node, ca, days=20)
    old_certificate = (folder / "cert.pem").read_text()
    key = (folder / "key.pem").read_text()
    record = ca.ca / "requests/n1/web.json"
    record.write_text(json.dumps({**json.loads(record.read_text()), "days": 397}))
    assert ca.run_json("renew")["done"] == ["signed n1/web"]
    assert ca.run_json("renew")["done"] == []
    port, thread = serve_one_renewal(ca)
    node.service(port=port)
    assert node.run_json("renew")["done"] == ["renewed web"]
    thread.join(5)
    assert (folder / "cert.pem").read_text() != old_certificate
    assert (folder / "key.pem").read_text() == key
    assert node.run_json("renew") == {"changed": False, "done": []}


def test_renewal_times_out_on_an_endless_response(monkeypatch: pytest.MonkeyPatch) -> None:
    def send_endlessly() -> None:
        with contextlib.suppress(OSError), listener.accept()[0] as connection:
            while not ended.wait(0.02):
                connection.sendall(b"x")

    monkeypatch.setattr(renewal, "REPLY_TIMEOUT_S", 0.3)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ended = threading.Event()
        threading.Thread(target=send_endlessly, daemon=True).start()
        settings = {"host": "n1", "authority": "127.0.0.1", "port": listener.getsockname()[1]}
        with pytest.raises(renewal.TlsError, match="no whole answer within"):
            renewal.fetch_certificate("web", settings)
        ended.set()


def test_ca_host_signs_and_installs_its_own_renewal_in_one_run(tmp_path: Path) -> None:
    """A certificate of 5 days is due at once. The record is changed to renew it for 100."""
    ca_host = TlsHost(tmp_path / "m", tmp_path / "m/ca")
    (ca_host.services / "ca.pem").write_text(
        ca_host.run_json("authority", "--subject", "x")["certificate"]
    )
    folder = ca_host.service()
    issue_certificate(ca_host, ca_host, days=5)
    old_certificate = (folder / "cert.pem").read_text()
    record = ca_host.ca / "requests/n1/web.json"
    record.write_text(json.dumps({**json.loads(record.read_text()), "days": 100}))
    assert ca_host.run_json("renew")["done"] == ["signed n1/web", "renewed web"]
    assert (folder / "cert.pem").read_text() != old_certificate


def test_failed_renewal_reports_the_address_of_the_ca(node: TlsHost, ca: TlsHost) -> None:
    """A certificate of 20 days is due at once, and nothing listens on the configured port 1."""
    issue_certificate(node, ca, days=20)
    result = node.run("renew")
    assert result.returncode == 1
    assert "the site CA at 127.0.0.1 port 1: " in result.stderr


@pytest.mark.parametrize("line", ["n1 web extra", "../../etc passwd", "n1", "", "n1 ../../x"])
def test_renewal_port_answers_only_a_valid_host_and_service_request(
    ca: TlsHost, node: TlsHost, line: str
) -> None:
    issue_certificate(node, ca)
    result = ca.run("answer", stdin=line + "\n")
    assert (result.returncode, result.stdout) == (0, "")
    assert "BEGIN CERTIFICATE" in ca.run("answer", stdin="n1 web\n").stdout


# --- certificates that the admin supplies ---


def import_request(authority: trustme.CA, *names: str, **changes: str) -> str:
    """Return the JSON input for ``import``: a new certificate, its key and its chain."""
    leaf = authority.issue_cert(*names)
    fields = {
        "certificate": b"".join(blob.bytes() for blob in leaf.cert_chain_pems).decode(),
        "key": leaf.private_key_pem.bytes().decode(),
        "chain": authority.cert_pem.bytes().decode(),
        "owner": "root",
        "group": "root",
    }
    return json.dumps({**fields, "names": list(names), **changes})


def test_external_certificate_is_imported_once_and_never_renewed(node: TlsHost) -> None:
    """An empty ``authority`` setting means that the admin supplies the certificate."""
    folder = node.service(authority="")
    import_json = import_request(trustme.CA(), "front.example.org")
    assert node.run_json("--check", "import", "web", stdin=import_json) == {"changed": True}
    assert not (folder / "key.pem").exists()
    assert node.run_json("import", "web", stdin=import_json) == {"changed": True}
    assert node.run_json("import", "web", stdin=import_json) == {"changed": False}
    assert (folder / "fullchain.pem").read_text().count("BEGIN") >= 2
    assert node.run_json("renew") == {"changed": False, "done": []}


def test_imported_wildcard_certificate_covers_only_one_dns_label(node: TlsHost) -> None:
    node.service(authority="")
    fields = json.loads(import_request(trustme.CA(), "*.example.org"))
    assert node.run_json("import", "web", stdin=json.dumps({**fields, "names": ["a.example.org"]}))
    result = node.run("import", "web", stdin=json.dumps({**fields, "names": ["a.b.example.org"]}))
    assert "lacks DNS:a.b.example.org" in result.stderr


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"key": "rubbish"}, "is not a PEM key without a passphrase"),
        ({"certificate": "rubbish"}, "is not PEM text"),
        ({"key": trustme.CA().issue_cert("a.b").private_key_pem.bytes().decode()}, "another cert"),
    ],
)
def test_import_reports_an_invalid_or_mismatched_key_or_certificate(
    node: TlsHost, changes: dict[str, str], message: str
) -> None:
    node.service(authority="")
    import_json = import_request(trustme.CA(), "front.example.org", **changes)
    result = node.run("import", "web", stdin=import_json)
    assert result.returncode == 1
    assert message in result.stderr
    assert "PRIVATE" not in result.stderr
    assert not (node.services / "web/key.pem").exists()


# --- the checks of b2ct verify -----------------------------------------------------------------


def load_verify_checks() -> ModuleType:
    """Load a fresh copy of the TLS checks of ``b2ct verify``, which a test may modify."""
    path = Path(__file__).parents[3] / "b2ct/verify/checks/test_tls.py"
    spec = importlib.util.spec_from_file_location("checks_test_tls", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_verify_skips_instead_of_failing_for_an_unconstrained_ca(
    ca: TlsHost, tmp_path: Path
) -> None:
    module = load_verify_checks()
    host = testinfra.get_host("local://")
    module.TLS_FOLDER = str(ca.ca)  # type: ignore[attr-defined]
    with pytest.raises(pytest.skip.Exception, match="can sign for any name"):
        module.test_authority_is_limited(host)
    module.TLS_FOLDER = str(constrained_ca(tmp_path / "m", *PERMITTED).ca)  # type: ignore[attr-defined]
    module.test_authority_is_limited(host)


@pytest.mark.parametrize(
    ("server_option", "probed_version", "expected"),
    [
        ("-tls1", "0301", "accepted"),
        ("-tls1", "0302", "refused"),
        ("-tls1_1", "0302", "accepted"),
        ("-tls1_2", "0301", "refused"),
        ("-tls1_2", "0302", "refused"),
        ("-tls1_2", "0303", "accepted"),
    ],
)
def test_verify_probe_detects_which_tls_versions_a_server_accepts(
    tmp_path: Path, server_option: str, probed_version: str, expected: str
) -> None:
    """On the wire, 0301 is TLS 1.0, 0302 is TLS 1.1, and 0303 is TLS 1.2."""
    leaf = trustme.CA().issue_cert("localhost", key_type=trustme.KeyType.RSA)
    leaf.private_key_and_cert_chain_pem.write_to_path(str(tmp_path / "both.pem"))
    with socket.create_server(("127.0.0.1", 0)) as port_finder:
        port = port_finder.getsockname()[1]
    server = subprocess.Popen(
        ["openssl", "s_server", "-accept", str(port), "-cert", str(tmp_path / "both.pem"),
         "-cipher", "ALL:@SECLEVEL=0", server_option, "-quiet"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, stdin=subprocess.PIPE,
    )  # fmt: skip
    try:
        for _ in range(100):
            with socket.socket() as test_socket:
                if test_socket.connect_ex(("127.0.0.1", port)) == 0:
                    break
            threading.Event().wait(0.05)
        result = subprocess.run(  # noqa: PLW1510
            [sys.executable, "-c", load_verify_checks().PROBE, probed_version, "127.0.0.1",
             str(port)],
            capture_output=True, text=True, timeout=LONG_TIMEOUT_S,
        )  # fmt: skip
    finally:
        server.kill()
        server.wait()
    assert (result.stdout.strip(), result.stderr) == (expected, "")

"""Checks of the role ``tls``: valid certificates, timely renewal, and only modern protocols."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model import Rocci
from b2ct.model.paths import CA_FOLDER, CONFIGURATION, TLS_FOLDER
from b2ct.model.ports import HTTPS_PORT, STATUS_PAGE_PORT
from b2ct.shared.node.packing import script
from b2ct.verify.job import Job

GROUPS = ("all",)
UNITS = ("b2ct-tls-renew", "b2ct-tls-publish.socket")
#: The site CA needs an admin's attention when it expires within this many days.
CA_MIN_VALID_DAYS = 365
DAY_S = 86400
#: The ports on which nginx serves TLS: OpenNebula, the status page and rOCCI-server.
TLS_PORTS = (HTTPS_PORT, STATUS_PAGE_PORT, Rocci().port)

#: Tries one TLS version on a port, and prints "accepted" or "refused".
PROBE = script("probe_tls")


#: A certificate of the host: its service.json, as the role wrote it, plus ``name`` and ``folder``.
Service = Mapping[str, Any]


@pytest.fixture(scope="module")
def services(host: Host, variables: Mapping[str, Any]) -> tuple[Service, ...]:
    """Return the settings of each certificate on the host, including those of other roles.

    Each is the service's service.json plus ``name`` and ``folder``. The check fails if a
    certificate of ``tls_certificates`` is missing.
    """
    settings_files = host.run(f"ls -1 {TLS_FOLDER}/*/service.json").stdout.split()
    settings = []
    for path in settings_files:
        data = json.loads(host.file(path).content_string)
        name = path.split("/")[-2]
        settings.append({**data, "name": name, "folder": path.rpartition("/")[0]})
    expected = {entry["name"] for entry in variables.get("tls_certificates", ())}
    missing = expected - {service["name"] for service in settings}
    assert not missing, f"{', '.join(sorted(missing))}: not set up; run the stage base again"
    return tuple(settings)


def _expires_within(host: Host, path: str, days: int) -> bool:
    """Return whether the certificate at ``path`` expires within ``days`` days."""
    result = host.run("openssl x509 -noout -checkend %s -in %s", str(days * DAY_S), path)
    assert result.rc in (0, 1), f"{path} cannot be read: {result.stderr.strip()}"
    return bool(result.rc == 1)


def _tls_endpoints(host: Host) -> list[tuple[str, int]]:
    """Return the (address, port) pairs on which this node listens on one of the TLS ports.

    A wildcard address is returned as ``localhost``, so that a client can connect to it.
    """
    endpoints = set()
    for line in host.check_output("ss -Hltn").splitlines():
        address, _, port = line.split()[3].rpartition(":")
        if int(port) in TLS_PORTS:
            is_wildcard = address in ("0.0.0.0", "*", "[::]")  # noqa: S104 - it only reads
            endpoints.add(("localhost" if is_wildcard else address.strip("[]"), int(port)))
    return sorted(endpoints)


def test_authority_is_trusted(host: Host) -> None:
    """The site's certificate authority exists, and is valid for another year"""
    # One call is enough if the CA is fine; the calls after it only find out what is wrong.
    attime_option = f"-attime $(($(date +%%s) + {CA_MIN_VALID_DAYS * DAY_S}))"
    if host.run(f"openssl verify {attime_option} %s", f"{TLS_FOLDER}/ca.pem").rc == 0:
        return
    result = host.run(
        "openssl verify -CAfile %s %s",
        f"{TLS_FOLDER}/ca.pem",
        f"{TLS_FOLDER}/ca.pem",
    )
    assert result.rc == 0, f"{TLS_FOLDER}/ca.pem is not a valid CA: {result.stderr.strip()}"
    trusted = host.run("openssl verify %s", f"{TLS_FOLDER}/ca.pem")
    assert trusted.rc == 0, "the system does not trust the site CA"
    assert not _expires_within(host, f"{TLS_FOLDER}/ca.pem", CA_MIN_VALID_DAYS), (
        "the site CA expires within a year: plan for a new one"
        " (docs/guides/manage-secrets-and-certificates.md, Replace a key or the CA certificate)"
    )


@pytest.mark.usefixtures("advice")
def test_authority_is_limited(host: Host) -> None:
    """The site's certificate authority can sign for the site's own names only"""
    certificate = host.run("openssl x509 -noout -text -in %s", f"{TLS_FOLDER}/ca.pem")
    assert certificate.rc == 0, f"{TLS_FOLDER}/ca.pem cannot be read: {certificate.stderr.strip()}"
    # Skip instead of failing: a CA created by an older b2ct release still works.
    if "X509v3 Name Constraints" not in certificate.stdout:
        pytest.skip(
            "it can sign for any name; to limit it,"
            " see docs/guides/manage-secrets-and-certificates.md, Name constraints"
        )


def test_authority_key_is_where_it_belongs(
    host: Host, variables: Mapping[str, Any], job: Job
) -> None:
    """The CA's private key is on the first control node only, and only root can read it"""
    key = host.file(f"{CA_FOLDER}/key.pem")
    ca_node = variables.get("tls_authority") or job.target.name
    if ca_node != job.target.name:
        assert not key.exists, f"{key.path} is here, and belongs to {ca_node} alone"
        return
    assert key.exists, f"{key.path} is missing; restore it from a backup"
    assert (key.user, key.group, key.mode) == ("root", "root", 0o600)
    assert host.file(CA_FOLDER).mode == 0o700


def test_certificates_are_valid(host: Host, services: tuple[Service, ...]) -> None:
    """Each service's certificate is trusted, and matches its key"""
    for service in services:
        folder = service["folder"]
        result = host.run(
            "openssl verify -purpose sslserver -untrusted %s %s",
            f"{folder}/fullchain.pem",
            f"{folder}/cert.pem",
        )
        assert result.rc == 0, f"{service['name']}: {(result.stderr or result.stdout).strip()}"
        key_pubkey = host.run("openssl pkey -pubout -in %s", f"{folder}/key.pem")
        cert_pubkey = host.run("openssl x509 -noout -pubkey -in %s", f"{folder}/cert.pem")
        assert key_pubkey.rc == 0 == cert_pubkey.rc, f"{service['name']}: a file cannot be read"
        assert key_pubkey.stdout == cert_pubkey.stdout, (
            f"{service['name']}: the certificate does not belong to its key"
        )


def test_certificates_are_renewed_in_time(host: Host, services: tuple[Service, ...]) -> None:
    """No certificate expires soon, and the timer that renews them runs"""
    assert host.service("b2ct-tls-renew.timer").is_running, "b2ct-tls-renew.timer does not run"
    assert host.service("b2ct-tls-renew.timer").is_enabled, "b2ct-tls-renew.timer is not enabled"
    state = host.run("systemctl show -p Result --value b2ct-tls-renew.service").stdout.strip()
    assert state == "success", f"the last renewal failed ({state})"
    for service in services:
        # The timer runs daily, so allow a day of grace.
        margin_days = max(int(service["renew_days"]) - 2, 1)
        assert not _expires_within(host, f"{service['folder']}/cert.pem", margin_days), (
            f"{service['name']} expires within {margin_days} days: "
            + ("see journalctl -u b2ct-tls-renew" if service["authority"] else "get a new one")
        )


def test_certificates_are_in_use(host: Host, services: tuple[Service, ...]) -> None:
    """The front-end shows its present certificate"""
    frontend_services = [service for service in services if service["name"] == "opennebula"]
    endpoints = _tls_endpoints(host) if frontend_services else []
    if not endpoints:
        pytest.skip("no front-end on this node speaks TLS")
    installed_pem = host.check_output(
        "openssl x509 -in %s", f"{frontend_services[0]['folder']}/cert.pem"
    )
    for address, port in endpoints:
        endpoint = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        served_pem = host.run(
            "openssl s_client -connect %s </dev/null | openssl x509", endpoint
        ).stdout
        assert served_pem.strip() == installed_pem, (
            f"{endpoint} shows another one: systemctl reload nginx"
        )


def test_keys_are_private(host: Host) -> None:
    """No certificate's private key is readable by everyone"""
    readable = host.run(f"find {CONFIGURATION} -name '*key*.pem' -perm /0007").stdout.split()
    assert not readable, f"readable by everyone: {', '.join(readable)}"


@pytest.mark.parametrize(
    ("version", "title"), [("0301", "TLS 1.0"), ("0302", "TLS 1.1")], ids=["TLS 1.0", "TLS 1.1"]
)
def test_old_protocols_are_refused(
    host: Host, services: tuple[Service, ...], version: str, title: str
) -> None:
    """Services refuse protocols before TLS 1.2"""
    endpoints = _tls_endpoints(host) if services else []
    if not endpoints:
        pytest.skip("no service on this node speaks TLS")
    for address, port in endpoints:
        old_probe = host.run("python3 -c %s %s %s %s", PROBE, version, address, str(port))
        assert old_probe.rc == 0, (
            f"{address}:{port} gives no answer: {old_probe.stderr.strip()[-200:]}"
        )
        assert old_probe.stdout.strip() == "refused", f"{address}:{port} still speaks {title}"
        tls12_probe = host.run("python3 -c %s %s %s %s", PROBE, "0303", address, str(port))
        assert tls12_probe.stdout.strip() == "accepted", f"{address}:{port} does not speak TLS 1.2"

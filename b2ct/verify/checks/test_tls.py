"""Checks of the role ``tls``: good certificates, in time, and only modern protocols."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model import Rocci
from b2ct.model.paths import CA_FOLDER, CONFIGURATION, TLS_FOLDER
from b2ct.model.ports import HTTPS_PORT, STATUS_PAGE_PORT
from b2ct.node.packing import script
from b2ct.verify.job import Job

GROUPS = ("all",)
UNITS = ("b2ct-tls-renew", "b2ct-tls-publish.socket")
#: Days before its end at which the authority itself is worth an admin's attention.
AUTHORITY_DAYS = 365
DAY = 86400
#: Where nginx speaks TLS: the cloud, the status page, rOCCI-server.
PORTS = (HTTPS_PORT, STATUS_PAGE_PORT, Rocci().port)

#: Asks a port for one protocol version, and prints "accepted" or "refused".
PROBE = script("probe_tls")


#: A certificate of the host: what the role wrote down on the host itself, ``name`` and ``folder``.
Service = Mapping[str, Any]


@pytest.fixture(scope="module")
def services(host: Host, variables: Mapping[str, Any]) -> tuple[Service, ...]:
    """Return the certificates that the host has, those of other roles among them."""
    listed = host.run(f"ls -1 {TLS_FOLDER}/*/service.json").stdout.split()
    settings = []
    for path in listed:
        data = json.loads(host.file(path).content_string)
        name = path.split("/")[-2]
        settings.append({**data, "name": name, "folder": path.rpartition("/")[0]})
    expected = {entry["name"] for entry in variables.get("tls_certificates", ())}
    missing = expected - {service["name"] for service in settings}
    assert not missing, f"{', '.join(sorted(missing))}: not set up; run the stage base again"
    return tuple(settings)


def _is_within(host: Host, path: str, days: int) -> bool:
    done = host.run("openssl x509 -noout -checkend %s -in %s", str(days * DAY), path)
    assert done.rc in (0, 1), f"{path} cannot be read: {done.stderr.strip()}"
    return bool(done.rc == 1)


def _speaking(host: Host) -> list[tuple[str, int]]:
    """Return the addresses and ports on which this machine's services speak TLS."""
    places = set()
    for line in host.check_output("ss -Hltn").splitlines():
        address, _, port = line.split()[3].rpartition(":")
        if int(port) in PORTS:
            everywhere = address in ("0.0.0.0", "*", "[::]")  # noqa: S104 - it only reads
            places.add(("localhost" if everywhere else address.strip("[]"), int(port)))
    return sorted(places)


def test_authority_is_trusted(host: Host) -> None:
    """The site's certificate authority exists, and is valid for another year"""
    # One call tells that all is well; the others tell what is not.
    later = f"-attime $(($(date +%%s) + {AUTHORITY_DAYS * DAY}))"
    if host.run(f"openssl verify {later} %s", f"{TLS_FOLDER}/ca.pem").rc == 0:
        return
    done = host.run(
        "openssl verify -CAfile %s %s",
        f"{TLS_FOLDER}/ca.pem",
        f"{TLS_FOLDER}/ca.pem",
    )
    assert done.rc == 0, f"{TLS_FOLDER}/ca.pem is not a valid CA: {done.stderr.strip()}"
    trusted = host.run("openssl verify %s", f"{TLS_FOLDER}/ca.pem")
    assert trusted.rc == 0, "the system does not trust the site CA"
    assert not _is_within(host, f"{TLS_FOLDER}/ca.pem", AUTHORITY_DAYS), (
        "the site CA expires within a year: plan for a new one"
        " (docs/guides/manage-secrets-and-certificates.md, Replace a key or the CA certificate)"
    )


def test_authority_is_limited(host: Host, job: Job) -> None:
    """The site's certificate authority can sign for the site's own names only"""
    if not job.advice:
        pytest.skip("a deployment does not ask: this is advice, which no role can follow")
    certificate = host.run("openssl x509 -noout -text -in %s", f"{TLS_FOLDER}/ca.pem")
    assert certificate.rc == 0, f"{TLS_FOLDER}/ca.pem cannot be read: {certificate.stderr.strip()}"
    # Advice, not a failure: the authority of an older version of b2ct still works.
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
    holder = variables.get("tls_authority") or job.target.name
    if holder != job.target.name:
        assert not key.exists, f"{key.path} is here, and belongs to {holder} alone"
        return
    assert key.exists, f"{key.path} is missing; restore it from a backup"
    assert (key.user, key.group, key.mode) == ("root", "root", 0o600)
    assert host.file(CA_FOLDER).mode == 0o700


def test_certificates_are_valid(host: Host, services: tuple[Service, ...]) -> None:
    """Each service's certificate is trusted, and matches its key"""
    for service in services:
        folder = service["folder"]
        done = host.run(
            "openssl verify -purpose sslserver -untrusted %s %s",
            f"{folder}/fullchain.pem",
            f"{folder}/cert.pem",
        )
        assert done.rc == 0, f"{service['name']}: {(done.stderr or done.stdout).strip()}"
        of_key = host.run("openssl pkey -pubout -in %s", f"{folder}/key.pem")
        of_certificate = host.run("openssl x509 -noout -pubkey -in %s", f"{folder}/cert.pem")
        assert of_key.rc == 0 == of_certificate.rc, f"{service['name']}: a file cannot be read"
        assert of_key.stdout == of_certificate.stdout, (
            f"{service['name']}: the certificate does not belong to its key"
        )


def test_certificates_are_renewed_in_time(host: Host, services: tuple[Service, ...]) -> None:
    """No certificate expires soon, and the timer that renews them runs"""
    assert host.service("b2ct-tls-renew.timer").is_running, "b2ct-tls-renew.timer does not run"
    assert host.service("b2ct-tls-renew.timer").is_enabled, "b2ct-tls-renew.timer is not enabled"
    state = host.run("systemctl show -p Result --value b2ct-tls-renew.service").stdout.strip()
    assert state == "success", f"the last renewal failed ({state})"
    for service in services:
        # The timer runs daily: a day's grace.
        margin = max(int(service["renew_days"]) - 2, 1)
        assert not _is_within(host, f"{service['folder']}/cert.pem", margin), (
            f"{service['name']} expires within {margin} days: "
            + ("see journalctl -u b2ct-tls-renew" if service["authority"] else "get a new one")
        )


def test_certificates_are_in_use(host: Host, services: tuple[Service, ...]) -> None:
    """The front-end shows its present certificate"""
    front = [service for service in services if service["name"] == "opennebula"]
    places = _speaking(host) if front else []
    if not places:
        pytest.skip("no front-end on this node speaks TLS")
    present = host.check_output("openssl x509 -in %s", f"{front[0]['folder']}/cert.pem")
    for address, port in places:
        place = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        shown = host.run("openssl s_client -connect %s </dev/null | openssl x509", place).stdout
        assert shown.strip() == present, f"{place} shows another one: systemctl reload nginx"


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
    places = _speaking(host) if services else []
    if not places:
        pytest.skip("no service on this node speaks TLS")
    for address, port in places:
        old = host.run("python3 -c %s %s %s %s", PROBE, version, address, str(port))
        assert old.rc == 0, f"{address}:{port} gives no answer: {old.stderr.strip()[-200:]}"
        assert old.stdout.strip() == "refused", f"{address}:{port} still speaks {title}"
        new = host.run("python3 -c %s %s %s %s", PROBE, "0303", address, str(port))
        assert new.stdout.strip() == "accepted", f"{address}:{port} does not speak TLS 1.2"

"""Private keys do not leak: not in the log of a run with -vvv, in ps, or to other users."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import testinfra
import trustme
from testinfra.host import Host

from tests.containers import secrets
from tests.containers.places import SCENARIOS

SCENARIO = SCENARIOS / "tls"
NODES = ("control1", "control2")
CERT_FOLDER = "/etc/b2ct/tls/opennebula"


def pem_body_lines(key: str) -> list[str]:
    """Return the secret lines of a PEM text."""
    return [line for line in key.splitlines() if len(line) > 30 and "-----" not in line]


def converge(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"), *arguments,
         str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


def connect_to(name: str) -> Host:
    return testinfra.get_host(f"podman://{name}")


def find_leaks(
    result: subprocess.CompletedProcess[str], process_leaks: list[str], keys: list[str]
) -> list[str]:
    """Return all places in which a key is visible after a run."""
    leaks = [*secrets.printed(result, keys), *process_leaks]
    for name in NODES:
        leaks += secrets.journal(name, keys) + secrets.readable(name, keys)
    return leaks


def test_leak_search_finds_planted_secret() -> None:
    """Prove that the leak tests below can fail."""
    planted = "a-word-that-must-be-found"
    host = connect_to("control2")
    with secrets.processes([planted]) as process_leaks:
        host.check_output(
            f"echo {planted} >/run/open; logger {planted}; sh -c 'sleep 0.5' {planted};"
            " journalctl --sync"
        )
    assert process_leaks
    assert secrets.journal("control2", [planted])
    assert secrets.readable("control2", [planted]) == ["/run/open"]
    host.check_output("chmod 0640 /run/open")
    assert secrets.readable("control2", [planted]) == []
    host.check_output("rm /run/open")


def test_keys_generated_on_nodes_do_not_leak() -> None:
    """Delete the keys, so that a run with -vvv and --diff has to generate new ones."""
    for name in NODES:
        connect_to(name).check_output(f"rm {CERT_FOLDER}/key.pem {CERT_FOLDER}/cert.pem")
    # The new keys are unknown before the run, so search the process lists for the PEM header.
    with secrets.processes(["PRIVATE KEY"]) as process_leaks:
        result = converge("-vvv", "--diff")
    assert result.returncode == 0, result.stdout[-3000:]
    files = [f"{CERT_FOLDER}/key.pem", "/etc/b2ct/ca/key.pem", f"{CERT_FOLDER}/key.pem"]
    keys = [
        connect_to(name).file(file).content_string
        for name, file in zip(["control1", "control1", "control2"], files, strict=True)
    ]
    key_lines = [line for key in keys for line in pem_body_lines(key)]
    assert len(key_lines) >= len(keys)
    assert find_leaks(result, process_leaks, key_lines) == []
    assert "PRIVATE KEY" not in result.stdout


@pytest.fixture
def admin_certificate(tmp_path: Path) -> Iterator[tuple[trustme.LeafCert, Path]]:
    """Yield a certificate that an admin supplies, and an Ansible variables file with it."""
    certificate = trustme.CA().issue_cert("cloud.example.org")
    chain = "".join(blob.bytes().decode() for blob in certificate.cert_chain_pems)
    entry = {
        "name": "opennebula",
        "hosts": ["cloud.example.org"],
        "certificate": chain,
        "key": certificate.private_key_pem.bytes().decode(),
    }
    file = tmp_path / "variables.json"
    file.touch(mode=0o600)
    file.write_text(json.dumps({"tls_certificates": [entry]}))
    yield certificate, file
    # Go back to a certificate from the site's CA.
    result = converge("--limit=control2")
    assert result.returncode == 0, result.stdout[-3000:]
    connect_to("control2").check_output(f"openssl verify {CERT_FOLDER}/cert.pem")


def test_admin_supplied_key_is_validated_and_does_not_leak(
    admin_certificate: tuple[trustme.LeafCert, Path],
) -> None:
    certificate, file = admin_certificate
    host = connect_to("control2")
    old_key = host.file(f"{CERT_FOLDER}/key.pem").content_string
    key = certificate.private_key_pem.bytes().decode()
    arguments = ["--limit=control2", f"--extra-vars=@{file}", "--diff", "-vvv"]
    # The key of another certificate is refused, even in check mode, and the installed key stays.
    variables = json.loads(file.read_text())
    mismatched_key = trustme.CA().issue_cert("cloud.example.org").private_key_pem.bytes().decode()
    variables["tls_certificates"][0]["key"] = mismatched_key
    file.write_text(json.dumps(variables))
    refused = converge(*arguments, "--check")
    assert refused.returncode != 0
    assert "belongs to another certificate" in " ".join(refused.stdout.split())
    assert secrets.printed(refused, pem_body_lines(mismatched_key)) == []
    assert host.file(f"{CERT_FOLDER}/key.pem").content_string == old_key

    variables["tls_certificates"][0]["key"] = key
    file.write_text(json.dumps(variables))
    with secrets.processes(pem_body_lines(key)) as process_leaks:
        result = converge(*arguments)
    assert result.returncode == 0, result.stdout[-3000:]
    assert find_leaks(result, process_leaks, pem_body_lines(key)) == []
    assert host.file(f"{CERT_FOLDER}/key.pem").content_string == key
    assert host.file(f"{CERT_FOLDER}/key.pem").mode == 0o600

"""The real NetworkManager and systemd-networkd accept every line of the golden network files.

No devices are created from the files: the test hosts' kernels support neither bonds nor VLANs.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

GOLDEN = Path(__file__).parents[4] / "tests/golden/network"
#: networkd's folder for files that last until the next boot.
NETWORKD_RUN_DIR = "/run/systemd/network"
SHAPES = sorted(path.stem for path in GOLDEN.glob("*.el"))


def run_in_container(host: str, script: str, stdin: str | None = None) -> str:
    """Run a script in a container, and return its stdout."""
    result = subprocess.run(
        ["podman", "exec", "--interactive", host, "sh", "-c", script],
        input=stdin, capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert result.returncode == 0, f"{host}: {script}: {result.stdout}{result.stderr}"
    return result.stdout


def golden_files(shape: str, family: str) -> dict[str, str]:
    """Return the files of a golden network configuration, as contents by file name.

    ``shape`` names the configuration, and ``family`` is "el" or "debian". In the golden file, a
    line that starts with "==>" precedes each file.
    """
    text = (GOLDEN / f"{shape}.{family}").read_text()
    parts = re.split(r"^==> (\S+) \d+\n", text, flags=re.MULTILINE)[1:]
    return {Path(path).name: body for path, body in zip(parts[::2], parts[1::2], strict=True)}


def test_golden_network_files_are_found() -> None:
    """Without golden files, the tests that are parametrized by them would check nothing."""
    assert len(SHAPES) > 10


@pytest.mark.parametrize("shape", SHAPES)
def test_networkmanager_loads_every_golden_connection(shape: str) -> None:
    """The connections are loaded with autoconnect=false, so that no device comes up."""
    folder = "/etc/NetworkManager/system-connections"
    connections = {
        name: text for name, text in golden_files(shape, "el").items() if "nmconnection" in name
    }
    try:
        for name, text in connections.items():
            inactive_text = text.replace("[connection]\n", "[connection]\nautoconnect=false\n")
            run_in_container("node1", f"umask 077; cat >{folder}/shape-{name}", inactive_text)
            run_in_container("node1", f"nmcli connection load {folder}/shape-{name}")
        loaded = run_in_container("node1", "nmcli --terse --fields UUID,FILENAME connection show")
        for name, text in connections.items():
            uuid = re.search(r"^uuid=(.*)$", text, re.MULTILINE)
            assert uuid is not None
            assert f"{uuid[1]}:{folder}/shape-{name}" in loaded
            # nmcli must show the same values as the file has.
            details = run_in_container("node1", f"nmcli connection show {uuid[1]}")
            for key, value in re.findall(r"^(mtu|mode|id|stp|address1)=(.*)$", text, re.MULTILINE):
                expected = {"stp": "no", "id": value}.get(key, value)
                assert expected in details, f"{name}: {key}={value} is lost"
    finally:
        run_in_container("node1", f"rm -f {folder}/shape-*; nmcli connection reload")


#: Messages that do not indicate a bad file: progress reports, two files that match one device
#: (which happens only in this test), and a kernel parameter that a container may not set.
HARMLESS_MESSAGES = r": (?:Rec|C)onfiguring with /|already configured by|: Read-only file system$"


def networkd_warnings(since: str) -> list[str]:
    """Return networkd's warnings about configuration files since a timestamp.

    The tests' files start with "90-", so any message about them counts unless it is harmless.
    """
    read_journal = f"journalctl --unit=systemd-networkd --output=cat --since='{since}'"
    journal = run_in_container("control1", f"journalctl --sync && sleep 1 && {read_journal}")
    return [
        line
        for line in journal.splitlines()
        if re.search(r"unknown|ignoring|invalid|failed to parse|90-", line, re.IGNORECASE)
        and not re.search(HARMLESS_MESSAGES, line)
    ]


@pytest.mark.parametrize("shape", SHAPES)
def test_networkd_loads_golden_files_without_warnings(shape: str) -> None:
    """networkd ignores lines that it does not understand, and only logs a warning."""
    config_files = {
        name: text for name, text in golden_files(shape, "debian").items() if "b2ct" in name
    }
    since = run_in_container("control1", "date '+%Y-%m-%d %H:%M:%S'").strip()
    try:
        for name, text in config_files.items():
            # Rename the host's real devices in the file, so that it cannot affect them.
            renamed_text = re.sub(r"\b(br-service|br-private|eth0|eth1)\b", "shape0", text)
            run_in_container(
                "control1",
                f"mkdir -p {NETWORKD_RUN_DIR} && cat >{NETWORKD_RUN_DIR}/90-{name}",
                renamed_text,
            )
        run_in_container("control1", "networkctl reload")
        assert networkd_warnings(since) == []
    finally:
        run_in_container("control1", f"rm -f {NETWORKD_RUN_DIR}/90-* && networkctl reload")


def test_misspelled_networkd_key_is_detected_as_warning() -> None:
    """Prove that ``networkd_warnings`` finds a bad line, so the golden file test can fail."""
    text = "[Match]\nName=shape9\n\n[Network]\nAddresss=10.0.0.1/24\n"
    since = run_in_container("control1", "date '+%Y-%m-%d %H:%M:%S'").strip()
    run_in_container(
        "control1", f"mkdir -p {NETWORKD_RUN_DIR} && cat >{NETWORKD_RUN_DIR}/90-wrong.network", text
    )
    run_in_container("control1", f"networkctl reload; rm {NETWORKD_RUN_DIR}/90-wrong.network")
    assert any("'Addresss'" in line for line in networkd_warnings(since))

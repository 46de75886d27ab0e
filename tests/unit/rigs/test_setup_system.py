"""Tests of tools/setup-system, with the real apt in a temporary folder and with a fake dnf."""

import fcntl
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.waiting import until

TOOL = Path(__file__).parents[3] / "tools" / "setup-system"


@pytest.mark.slow
def test_setup_system_waits_for_apt_lock_held_by_another_process(tmp_path: Path) -> None:
    """Once the test releases the lock, apt goes on, and fails on the made-up package."""
    lists = tmp_path / "lists"
    (lists / "partial").mkdir(parents=True)
    status = tmp_path / "status"
    status.touch()
    apt_conf = tmp_path / "apt.conf"
    apt_conf.write_text(
        f'Dir::State::lists "{lists}";\nDir::State::status "{status}";\nDir::Cache "{tmp_path}";\n'
        'Dir::Etc::SourceList "/dev/null";\nDir::Etc::SourceParts "/dev/null";\n'
    )
    packages = tmp_path / "packages.txt"
    packages.write_text("b2ct-no-such-package  # comment\n")
    output = tmp_path / "output"
    with (lists / "lock").open("w") as lock, output.open("w") as file:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        process = subprocess.Popen(
            [TOOL, packages],
            env={**os.environ, "APT_CONFIG": str(apt_conf)},
            stdout=file,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            until("it says that it waits", lambda: "Waiting for another" in output.read_text())
            assert process.poll() is None
            fcntl.lockf(lock, fcntl.LOCK_UN)
            assert process.wait(600) == 1
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
    text = output.read_text()
    assert f"process {os.getpid()} " in text
    assert "Unable to locate package b2ct-no-such-package" in text


@pytest.fixture
def bin_folder(tmp_path: Path) -> Path:
    """Provide the PATH folder of a system with dnf, without apt, and with mtools."""
    folder = tmp_path / "bin"
    folder.mkdir()
    for name in ("sh", "sed", "dirname", "basename", "id"):
        (folder / name).symlink_to(shutil.which(name))
    for name, script in {
        "rpm": '[ "$4" = mtools ]',
        "dnf": 'echo "dnf $*"',
        "sudo": '"$@"',
    }.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    return folder


def run_setup_system(bin_folder: Path, package_list: str) -> subprocess.CompletedProcess[str]:
    """Run the tool on a package list in tools/, with only ``bin_folder`` in PATH."""
    argv = [bin_folder / "sh", TOOL, TOOL.parent / package_list]
    return subprocess.run(
        argv, env={"PATH": str(bin_folder)}, capture_output=True, text=True, check=False
    )


def test_dnf_installs_only_missing_packages(bin_folder: Path) -> None:
    """The fake rpm reports only mtools as installed, and the fake dnf prints its arguments."""
    result = run_setup_system(bin_folder, "apt-run.txt")
    assert result.returncode == 0, result.stderr
    assert "dnf --quiet --assumeyes install dosfstools gnupg2 openssh-clients" in result.stdout
    assert "mtools" not in result.stdout


def test_installing_test_packages_fails_on_dnf_system(bin_folder: Path) -> None:
    """The list apt-test.txt has no counterpart for dnf."""
    result = run_setup_system(bin_folder, "apt-test.txt")
    assert result.returncode == 1
    assert "dnf-test.txt does not exist: the packages are not available" in result.stderr


def test_fedora_with_apt_still_uses_dnf(bin_folder: Path) -> None:
    (bin_folder / "apt-get").symlink_to(shutil.which("false"))
    result = run_setup_system(bin_folder, "apt-run.txt")
    assert result.returncode == 0, result.stderr
    assert "dnf --quiet" in result.stdout
    assert "need a Debian workstation" in result.stdout


def test_without_apt_or_dnf_runtime_list_warns_and_test_list_fails(bin_folder: Path) -> None:
    """apt-run.txt lists the packages for running b2ct, and apt-test.txt those for its tests."""
    (bin_folder / "dnf").unlink()
    result = run_setup_system(bin_folder, "apt-run.txt")
    assert result.returncode == 0
    assert "note: without apt or dnf" in result.stderr
    refused = run_setup_system(bin_folder, "apt-test.txt")
    assert refused.returncode == 1
    assert "run it on Debian" in refused.stderr

"""tools/setup-system, with apt's files in a folder of the test's own, and with dnf."""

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
def test_it_waits_for_another_program_that_installs_packages(tmp_path: Path) -> None:
    lists = tmp_path / "lists"
    (lists / "partial").mkdir(parents=True)
    status = tmp_path / "status"
    status.touch()
    settings = tmp_path / "apt.conf"
    settings.write_text(
        f'Dir::State::lists "{lists}";\nDir::State::status "{status}";\nDir::Cache "{tmp_path}";\n'
        'Dir::Etc::SourceList "/dev/null";\nDir::Etc::SourceParts "/dev/null";\n'
    )
    packages = tmp_path / "packages.txt"
    packages.write_text("b2ct-no-such-package  # comment\n")
    output = tmp_path / "output"
    with (lists / "lock").open("w") as lock, output.open("w") as file:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        tool = subprocess.Popen(
            [TOOL, packages],
            env={**os.environ, "APT_CONFIG": str(settings)},
            stdout=file,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            until("it says that it waits", lambda: "Waiting for another" in output.read_text())
            assert tool.poll() is None
            fcntl.lockf(lock, fcntl.LOCK_UN)
            assert tool.wait(600) == 1
        finally:
            if tool.poll() is None:
                os.killpg(tool.pid, signal.SIGKILL)
                tool.wait()
    text = output.read_text()
    assert f"process {os.getpid()} " in text
    assert "Unable to locate package b2ct-no-such-package" in text


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    """Make a folder with what a system without apt has; the package mtools is installed."""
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


def setup_system(programs: Path, packages: str) -> subprocess.CompletedProcess[str]:
    argv = [programs / "sh", TOOL, TOOL.parent / packages]
    return subprocess.run(
        argv, env={"PATH": str(programs)}, capture_output=True, text=True, check=False
    )


def test_dnf_installs_what_is_missing(programs: Path) -> None:
    done = setup_system(programs, "apt-run.txt")
    assert done.returncode == 0, done.stderr
    assert "dnf --quiet --assumeyes install dosfstools gnupg2 openssh-clients" in done.stdout
    assert "mtools" not in done.stdout


def test_the_tests_need_debian(programs: Path) -> None:
    done = setup_system(programs, "apt-test.txt")
    assert done.returncode == 1
    assert "dnf-test.txt does not exist: the packages are not available" in done.stderr


def test_fedora_with_apt_still_uses_dnf(programs: Path) -> None:
    (programs / "apt-get").symlink_to(shutil.which("false"))
    done = setup_system(programs, "apt-run.txt")
    assert done.returncode == 0, done.stderr
    assert "dnf --quiet" in done.stdout
    assert "need a Debian workstation" in done.stdout


def test_without_apt_and_dnf_only_the_setup_goes_on(programs: Path) -> None:
    (programs / "dnf").unlink()
    done = setup_system(programs, "apt-run.txt")
    assert done.returncode == 0
    assert "note: without apt or dnf" in done.stderr
    refused = setup_system(programs, "apt-test.txt")
    assert refused.returncode == 1
    assert "run it on Debian" in refused.stderr

"""Tests of verify's check of the transfer drivers' SSH logins, with real sshd and ssh-agent."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.verify.checks import test_opennebula_frontend as checks
from b2ct.verify.clients import TRANSFER
from tests.support.doubles.ssh_vms import (
    _ROOT_SSHD_SCRIPT,
    _SSHD_CONFIG,
    find_or_unpack_sshd,
    passwd_with_sshd_user,
)
from tests.support.opennebula.front import free_ports, serving

pytestmark = pytest.mark.slow


@pytest.fixture
def ssh_folder(tmp_path: Path) -> Iterator[Path]:
    """Run the SSH servers ``front`` and ``kvm1``, and provide the folder with their files.

    Both accept ``key``, which clients can get only from the agent. The host ``off`` is down.
    """
    for name in ("host_key", "key"):
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / name)]
        subprocess.run(keygen, check=True)
    (tmp_path / "passwd").write_text(passwd_with_sshd_user())
    (tmp_path / "known").write_text(f"server {(tmp_path / 'host_key.pub').read_text()}")
    (tmp_path / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F {tmp_path}/config "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    ports = dict(zip(("front", "kvm1", "off"), free_ports(1, 2, 3).values(), strict=True))
    (tmp_path / "config").write_text(
        f"HostName 127.0.0.1\nHostKeyAlias server\nUserKnownHostsFile {tmp_path}/known\n"
        "IdentityFile none\n" + "".join(f"Host {name}\nPort {ports[name]}\n" for name in ports)
    )
    sshd = find_or_unpack_sshd(tmp_path)
    with contextlib.ExitStack() as stack:
        for name in ("front", "kvm1"):
            shutil.copy(tmp_path / "key.pub", tmp_path / f"{name}.keys")
            server_settings = {"address": "127.0.0.1", "port": ports[name], "folder": tmp_path}
            text = _SSHD_CONFIG.format(**server_settings, number=name)
            (tmp_path / name).write_text(f"{text}SetEnv PATH={tmp_path}:/usr/bin:/bin\n")
            argv = [str(sshd), "-D", "-e", "-f", str(tmp_path / name)]
            if os.getuid() == 0:
                script = _ROOT_SSHD_SCRIPT.format(folder=tmp_path, command=" ".join(argv))
                argv = ["unshare", "--mount", "sh", "-c", script]
            stack.enter_context(serving(argv, ports[name]))
        yield tmp_path


def failed_logins(folder: Path, *hosts: str) -> list[str]:
    """Run verify's login script for these hosts, and return the logins that fail."""
    script = f"ssh-add -q {folder}/key\n{TRANSFER}"
    result = subprocess.run(
        ["ssh-agent", "sh", "-c", script, "sh", "front", *hosts],
        env={"PATH": f"{folder}:/usr/bin:/bin"},
        capture_output=True,
        text=True,
        check=True,
    )
    return sorted(line.partition(":")[0] for line in result.stdout.splitlines())


def test_check_tries_every_login_that_an_image_transfer_needs(ssh_folder: Path) -> None:
    """The host ``off`` is down. Emptying front.keys makes the front-end refuse all logins."""
    assert failed_logins(ssh_folder, "kvm1") == []
    assert failed_logins(ssh_folder, "off", "kvm1") == ["to off"]
    (ssh_folder / "front.keys").write_text("")
    assert failed_logins(ssh_folder, "kvm1") == [
        "from kvm1 to front",
        "from the front-end to itself",
    ]


def test_check_tries_host_to_host_login_that_a_migration_needs(ssh_folder: Path) -> None:
    config = ssh_folder / "config"
    config.write_text(config.read_text().replace("Host kvm1", "Host kvm1 kvm2"))
    assert failed_logins(ssh_folder, "kvm1", "kvm2") == []
    # Only the front-end knows the host key of kvm2.
    remote_only_config = (
        'Match originalhost kvm2 exec "printenv SSH_CONNECTION"\nHostKeyAlias unknown\n'
    )
    config.write_text(f"{remote_only_config}Match all\n{config.read_text()}")
    assert failed_logins(ssh_folder, "kvm1", "kvm2") == ["from kvm1 to kvm2"]


def test_hosts_are_checked_in_batches_below_sshd_maxstartups() -> None:
    """Every batch reports the same failed login, which the check's message must list once."""
    batches = []

    def check_output(command: str, *args: str) -> str:
        if not command.startswith("runuser"):
            return "front"
        batches.append(args[args.index("front") + 1 :])
        return "from the front-end to itself: denied"

    host_names = tuple(f"kvm{index}" for index in range(49))
    site = SimpleNamespace(opennebula=SimpleNamespace(hosts={}), with_role=lambda _: host_names)
    with pytest.raises(AssertionError) as caught:
        checks.test_drivers_log_in(
            SimpleNamespace(check_output=check_output), SimpleNamespace(site=site), None
        )
    assert str(caught.value).partition("assert")[0].count("denied") == 1
    assert sorted(sum(batches, ())) == sorted(host_names)
    assert min(map(len, batches)) > 1, "one alone tries no migration"
    # MaxStartups is 10:30:100, and the front-end logs in to itself, too.
    assert max(map(len, batches)) + 1 < 10

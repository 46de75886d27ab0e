"""The logins of the transfer drivers as verify tries them, with real ssh servers and an agent."""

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
def folder(tmp_path: Path) -> Iterator[Path]:
    """Run the servers ``front`` and ``kvm1``; both accept ``key``, which no client has as file."""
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
            where = {"address": "127.0.0.1", "port": ports[name], "folder": tmp_path}
            text = _SSHD_CONFIG.format(**where, number=name)
            (tmp_path / name).write_text(f"{text}SetEnv PATH={tmp_path}:/usr/bin:/bin\n")
            argv = [str(sshd), "-D", "-e", "-f", str(tmp_path / name)]
            if os.getuid() == 0:
                script = _ROOT_SSHD_SCRIPT.format(folder=tmp_path, command=" ".join(argv))
                argv = ["unshare", "--mount", "sh", "-c", script]
            stack.enter_context(serving(argv, ports[name]))
        yield tmp_path


def failed(folder: Path, *hosts: str) -> list[str]:
    """Return the logins that fail."""
    script = f"ssh-add -q {folder}/key\n{TRANSFER}"
    done = subprocess.run(
        ["ssh-agent", "sh", "-c", script, "sh", "front", *hosts],
        env={"PATH": f"{folder}:/usr/bin:/bin"},
        capture_output=True,
        text=True,
        check=True,
    )
    return sorted(line.partition(":")[0] for line in done.stdout.splitlines())


def test_each_way_of_an_image_is_tried(folder: Path) -> None:
    assert failed(folder, "kvm1") == []
    assert failed(folder, "off", "kvm1") == ["to off"]
    (folder / "front.keys").write_text("")
    assert failed(folder, "kvm1") == ["from kvm1 to front", "from the front-end to itself"]


def test_the_way_of_a_migration_is_tried(folder: Path) -> None:
    config = folder / "config"
    config.write_text(config.read_text().replace("Host kvm1", "Host kvm1 kvm2"))
    assert failed(folder, "kvm1", "kvm2") == []
    # Only the front-end knows the host key of kvm2.
    remote = 'Match originalhost kvm2 exec "printenv SSH_CONNECTION"\nHostKeyAlias unknown\n'
    config.write_text(f"{remote}Match all\n{config.read_text()}")
    assert failed(folder, "kvm1", "kvm2") == ["from kvm1 to kvm2"]


def test_fewer_hypervisors_log_in_at_once_than_sshd_takes() -> None:
    calls = []

    def check_output(command: str, *words: str) -> str:
        if not command.startswith("runuser"):
            return "front"
        calls.append(words[words.index("front") + 1 :])
        return "from the front-end to itself: denied"

    names = tuple(f"kvm{number}" for number in range(49))
    site = SimpleNamespace(opennebula=SimpleNamespace(hosts={}), with_role=lambda _: names)
    with pytest.raises(AssertionError) as caught:
        checks.test_drivers_log_in(
            SimpleNamespace(check_output=check_output), SimpleNamespace(site=site), None
        )
    assert str(caught.value).partition("assert")[0].count("denied") == 1
    assert sorted(sum(calls, ())) == sorted(names)
    assert min(map(len, calls)) > 1, "one alone tries no migration"
    # MaxStartups is 10:30:100, and the front-end logs in to itself, too.
    assert max(map(len, calls)) + 1 < 10

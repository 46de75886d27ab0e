"""A node with the real sshd and sudo on this host's loopback, and a site that consists of it."""

from __future__ import annotations

import json
import shutil
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from passlib.hash import sha512_crypt

from tests.support.deploy.fixtures import EXAMPLE, b2ct, scratch, stages  # noqa: F401 - fixtures
from tests.support.doubles.ssh_vms import find_or_unpack_sshd
from tests.support.sites.site_texts import HEAD
from tests.support.waiting import until

#: Tests that leading and trailing spaces, quotes and template syntax all reach sudo unchanged.
SUDO_PASSWORD = " it's {{ pä$$ }} "
SITE = f"""{HEAD}networks:
  service: {{purpose: service, ipv4: {{subnet: 192.0.2.0/24, gateway: 192.0.2.1}}}}
install: {{release: debian-12}}
hardware:
  box:
    nics: [eno1]
    attach: {{service: {{device: eno1}}}}
    disk: {{rule: {{min_size: 400GB}}}}
    volumes: {{root: {{size: 200GiB, mount: /}}}}
nodes:
  node1:
    roles: [control, hypervisor]
    hardware: box
    serial: SN0001
    addresses: {{service: 192.0.2.11}}
opennebula: {{version: "7.4"}}
"""
_ACCOUNTS = """\
root:x:0:0::/root:/bin/sh
sshd:x:999:65534::/run/sshd:/usr/sbin/nologin
ada:x:4001:65534::/run/home/ada:/bin/sh
bob:x:4002:65534::/run/home/bob:/bin/sh
"""
_SUDOERS = "Defaults !fqdn, !syslog\nada ALL=(ALL) ALL\nbob ALL=(ALL) NOPASSWD: ALL\n"
_SSHD_CONFIG = """\
ListenAddress 127.0.0.1:{port}
HostKey {folder}/host
AuthorizedKeysFile /run/authorized_keys
AcceptEnv LANG LC_*
PidFile none
UsePAM no
PasswordAuthentication no
KbdInteractiveAuthentication no
Subsystem sftp internal-sftp
"""


@dataclass(frozen=True)
class Node:
    """A running sshd on loopback: its folder of keys and configuration, and its port."""

    folder: Path
    port: int

    @property
    def key(self) -> Path:
        """The private ssh key that the site uses to log in."""
        return self.folder / "site key"

    def ssh_config(self, file: Path, first_lines: str = "") -> Path:
        """Write an ssh config that knows the node's host key and uses none of this host's keys."""
        file.write_text(
            f"{first_lines}\nHost *\nUserKnownHostsFile {self.folder}/known_hosts\nSendEnv LANG"
            " LC_*\n"
            f"IdentityAgent none\nIdentityFile {self.folder}/other0\nBatchMode yes\n"
        )
        return file


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Yield a real sshd on loopback, with two admins: ada needs a sudo password, and bob does not.

    It runs in its own mount namespace. The keys other0 to other6 are spare ones for ssh
    configurations.
    """
    folder = tmp_path_factory.mktemp("node")
    for name in ("host", "site key", *(f"other{index}" for index in range(7))):
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name]
        subprocess.run(keygen, check=True)
    with socket.create_server(("127.0.0.1", 0)) as port_finder:
        port = port_finder.getsockname()[1]
    password_hash = sha512_crypt.using(rounds=1000).hash(SUDO_PASSWORD)
    for name, text in {
        "passwd": _ACCOUNTS,
        "shadow": f"root:*:20000::::::\nada:{password_hash}:20000::::::\nbob:*:20000::::::\n",
        "sudoers": _SUDOERS,
        "sshd_config": _SSHD_CONFIG.format(port=port, folder=folder),
        "known_hosts": f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}",
    }.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o644)
    script = Path(__file__).with_name("node.sh")
    argv = ["unshare", "--mount", "--uts", script, find_or_unpack_sshd(folder), folder]
    log = folder / "log"
    with log.open("w") as log_file, subprocess.Popen(argv, stderr=log_file) as sshd:
        try:
            until("sshd listens", lambda: "listening" in log.read_text() or sshd.poll() is not None)
            assert sshd.poll() is None, log.read_text()
            yield Node(folder, port)
        finally:
            sshd.terminate()


@pytest.fixture
def site(tmp_path: Path, scratch: Path, node: Node) -> Path:  # noqa: F811 - a fixture
    """Return the folder of a one-node site that reaches the loopback sshd."""
    folder = tmp_path / "my site"
    (folder / "host_vars/node1").mkdir(parents=True)
    (folder / "site.yml").write_text(SITE)
    shutil.copy(EXAMPLE / "vault.yml", folder)
    variables = {
        "ansible_host": "127.0.0.1",
        "ansible_port": node.port,
        "ansible_user": "somebody-else",
        "ansible_private_key_file": str(node.key),
        "ansible_python_interpreter": "/usr/bin/python3",
        "ansible_ssh_args": f"-F {node.ssh_config(tmp_path / 'ssh_config')}",
        "scratch": str(scratch),
    }
    (folder / "host_vars/node1/login.yml").write_text(json.dumps(variables))
    return folder

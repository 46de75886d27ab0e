"""The double of oned with a real ssh server for each virtual machine, at the machine's address.

The addresses are those of this host's loopback: the virtual network has some of 127.0.0.0/8.
"""

from __future__ import annotations

import contextlib
import getpass
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from b2ct.load import load_site
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.connection import Connection, socket_folder
from b2ct.remote.hosts import RemoteHosts
from tests.support.debs import unpack
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned import attributes as at

USER = getpass.getuser()
_CONFIGURATION = """
ListenAddress {address}:{port}
HostKey {folder}/host_key
AuthorizedKeysFile {folder}/{number}.keys
PidFile none
StrictModes no
UsePAM no
PasswordAuthentication no
PermitRootLogin prohibit-password
"""
#: As root, sshd needs a user and a folder that its package makes: it gets them for itself alone.
_AS_ROOT = """
set -e
mount --bind {folder}/passwd /etc/passwd
mount -t tmpfs none /run
mkdir -m 755 /run/sshd
exec {command}
"""


def ssh_server(folder: Path) -> Path:
    """Return the installed ssh server; unpack one if there is none."""
    installed = Path("/usr/sbin/sshd")
    if installed.exists():
        return installed
    return unpack(folder, "openssh-server") / "usr/sbin/sshd"


def users_with_sshd() -> str:
    """Return this host's users and the one that sshd wants."""
    users = Path("/etc/passwd").read_text()
    return f"{users}sshd:x:999:65534::/run/sshd:/usr/sbin/nologin\n"


def sshd_command(sshd: Path, configuration: Path) -> list[str]:
    """Return the command for a server; :func:`users_with_sshd` is in ``passwd`` beside its file."""
    argv = [str(sshd), "-D", "-e", "-f", str(configuration)]
    script = _AS_ROOT.format(folder=configuration.parent, command=" ".join(argv))
    return ["unshare", "--mount", "sh", "-c", script] if os.getuid() == 0 else argv


class SshMachines:
    """Start and stop the ssh servers as the machines do; use it in a ``with``."""

    def __init__(self, oned: Oned, sshd: Path, folder: Path) -> None:
        self._sshd = sshd
        self._folder = folder
        self._servers: dict[int, subprocess.Popen[bytes]] = {}
        #: Whether a machine lets in the keys of its context.
        self.take_keys = True
        with socket.socket() as trial:
            trial.bind(("127.0.0.1", 0))
            self.port: int = trial.getsockname()[1]
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / "host_key")]
        subprocess.run(keygen, check=True)
        (folder / "passwd").write_text(users_with_sshd())
        oned.entered = self.entered

    @property
    def running(self) -> list[int]:
        """The numbers of the machines whose ssh server runs."""
        return [number for number, one in self._servers.items() if one.poll() is None]

    def entered(self, machine: dict[str, Any]) -> None:
        """Follow a machine to its new state."""
        if (machine["state"], machine["lcm"]) == (3, 3):
            self._start(machine)
        elif machine["id"] in self._servers:
            self._stop(machine["id"])

    def _start(self, machine: dict[str, Any]) -> None:
        number = machine["id"]
        keys = at.get(machine["machine"], "CONTEXT")["SSH_PUBLIC_KEY"]
        (self._folder / f"{number}.keys").write_text(f"{keys}\n" if self.take_keys else "")
        address = at.get(machine["machine"], "NIC")["IP"]
        file = self._folder / f"{number}.conf"
        where = {"address": address, "port": self.port, "folder": self._folder, "number": number}
        file.write_text(_CONFIGURATION.format(**where))
        with (self._folder / f"{number}.log").open("w") as log:
            self._servers[number] = subprocess.Popen(sshd_command(self._sshd, file), stderr=log)

    def _stop(self, number: int) -> None:
        server = self._servers.pop(number)
        server.terminate()
        server.wait()

    def __enter__(self) -> SshMachines:
        return self

    def __exit__(self, *_: object) -> None:
        for number in list(self._servers):
            self._stop(number)


EXAMPLE = Path(__file__).parents[3] / "inventories/example"
NETWORK = """NAME="vms"
VN_MAD="bridge"
BRIDGE="br0"
AR=[TYPE="IP4",IP="127.0.7.1",SIZE="9"]
"""
TEMPLATE = f"""NAME="small"
CPU="0.1"
MEMORY="128"
DISK=[IMAGE="debian"]
NIC=[NETWORK="vms"]
CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]",USERNAME="{USER}",
  MOTD="it's \\"mine\\""]
"""


class Cloud:
    """A double of oned with the template ``small``; this host is its front-end."""

    def __init__(self, oned: Oned, ssh: SshMachines, hosts: RemoteHosts, auth_file: Path) -> None:
        self.oned = oned
        self.ssh = ssh
        self.hosts = hosts
        self.auth_file = auth_file
        self.frontend = Frontend("front", oned.endpoint, str(auth_file), "")

    @property
    def machines(self) -> list[dict[str, Any]]:
        """The machines that are still there."""
        return self.oned.world.live_vms()

    def call(self, method: str, *arguments: Any) -> None:
        """Do a call that must succeed."""
        answer = self.oned.call(method, [self.auth_file.read_text().strip(), *arguments])
        assert "<boolean>1</boolean>" in answer, answer


@contextlib.contextmanager
def small_cloud(sshd: Path, folder: Path) -> Iterator[Cloud]:
    """Run a double with a host, an image, a network and a template."""
    auth_file = folder / "one_auth"
    auth_file.write_text("oneadmin:correct-horse\n")
    here = Connection("front", local=True, become=False)
    with (
        Oned(auth_file) as oned,
        SshMachines(oned, sshd, folder) as ssh,
        socket_folder() as sockets,
    ):
        one = Cloud(oned, ssh, RemoteHosts(load_site(EXAMPLE), {"front": here}, sockets), auth_file)
        one.call("one.host.allocate", "node1", "kvm", "kvm", -1)
        one.call("one.image.allocate", 'NAME="debian"\nSIZE="10"', 1)
        one.call("one.vn.allocate", NETWORK, -1)
        one.call("one.template.allocate", TEMPLATE)
        yield one

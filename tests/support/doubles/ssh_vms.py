"""The fake oned with a real sshd for each VM, listening on the VM's address.

The virtual network uses addresses in 127.0.0.0/8, so they are on this host's loopback.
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
from tests.support.doubles.oned import attributes as attrs

USER = getpass.getuser()
_SSHD_CONFIG = """
ListenAddress {address}:{port}
HostKey {folder}/host_key
AuthorizedKeysFile {folder}/{number}.keys
PidFile none
StrictModes no
UsePAM no
PasswordAuthentication no
PermitRootLogin prohibit-password
"""
#: Run as root, sshd needs a user and a folder that its package creates. This script provides them
#: in a private mount namespace.
_ROOT_SSHD_SCRIPT = """
set -e
mount --bind {folder}/passwd /etc/passwd
mount -t tmpfs none /run
mkdir -m 755 /run/sshd
exec {command}
"""


def find_or_unpack_sshd(folder: Path) -> Path:
    """Return the path of the installed sshd, or else unpack its package into ``folder``."""
    installed = Path("/usr/sbin/sshd")
    if installed.exists():
        return installed
    return unpack(folder, "openssh-server") / "usr/sbin/sshd"


def passwd_with_sshd_user() -> str:
    """Return this host's /etc/passwd with the ``sshd`` user added."""
    users = Path("/etc/passwd").read_text()
    return f"{users}sshd:x:999:65534::/run/sshd:/usr/sbin/nologin\n"


def sshd_command(sshd: Path, configuration: Path) -> list[str]:
    """Return the command that runs sshd in the foreground with a configuration file.

    For root, a ``passwd`` file from :func:`passwd_with_sshd_user` must be next to that file.
    """
    argv = [str(sshd), "-D", "-e", "-f", str(configuration)]
    script = _ROOT_SSHD_SCRIPT.format(folder=configuration.parent, command=" ".join(argv))
    return ["unshare", "--mount", "sh", "-c", script] if os.getuid() == 0 else argv


class VmSshServers:
    """Starts and stops an sshd for each VM as the VM starts and stops; use it in a ``with``."""

    def __init__(self, oned: Oned, sshd: Path, folder: Path) -> None:
        self._sshd = sshd
        self._folder = folder
        self._servers: dict[int, subprocess.Popen[bytes]] = {}
        #: Whether a VM authorises the SSH keys in its context.
        self.take_keys = True
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port: int = probe.getsockname()[1]
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / "host_key")]
        subprocess.run(keygen, check=True)
        (folder / "passwd").write_text(passwd_with_sshd_user())
        oned.entered = self.entered

    @property
    def running(self) -> list[int]:
        """The IDs of the VMs whose sshd is running."""
        return [vm_id for vm_id, process in self._servers.items() if process.poll() is None]

    def entered(self, vm: dict[str, Any]) -> None:
        """Start a VM's sshd when the VM enters RUNNING, and stop it in any other state."""
        if (vm["state"], vm["lcm"]) == (3, 3):
            self._start(vm)
        elif vm["id"] in self._servers:
            self._stop(vm["id"])

    def _start(self, vm: dict[str, Any]) -> None:
        """Start an sshd on the VM's IP address that accepts the SSH keys of its CONTEXT."""
        vm_id = vm["id"]
        keys = attrs.get(vm["machine"], "CONTEXT")["SSH_PUBLIC_KEY"]
        (self._folder / f"{vm_id}.keys").write_text(f"{keys}\n" if self.take_keys else "")
        address = attrs.get(vm["machine"], "NIC")["IP"]
        config_file = self._folder / f"{vm_id}.conf"
        settings = {"address": address, "port": self.port, "folder": self._folder, "number": vm_id}
        config_file.write_text(_SSHD_CONFIG.format(**settings))
        with (self._folder / f"{vm_id}.log").open("w") as log:
            self._servers[vm_id] = subprocess.Popen(
                sshd_command(self._sshd, config_file), stderr=log
            )

    def _stop(self, vm_id: int) -> None:
        server = self._servers.pop(vm_id)
        server.terminate()
        server.wait()

    def __enter__(self) -> VmSshServers:
        return self

    def __exit__(self, *_: object) -> None:
        for vm_id in list(self._servers):
            self._stop(vm_id)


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


class SmallCloud:
    """A fake oned with the template ``small``, whose front-end is this host."""

    def __init__(self, oned: Oned, ssh: VmSshServers, hosts: RemoteHosts, auth_file: Path) -> None:
        self.oned = oned
        self.ssh = ssh
        self.hosts = hosts
        self.auth_file = auth_file
        self.frontend = Frontend("front", oned.endpoint, str(auth_file), "")

    @property
    def vms(self) -> list[dict[str, Any]]:
        """The VMs that are not terminated."""
        return self.oned.world.live_vms()

    def call(self, method: str, *arguments: Any) -> None:
        """Call an oned method as oneadmin, and assert that it succeeds."""
        answer = self.oned.call(method, [self.auth_file.read_text().strip(), *arguments])
        assert "<boolean>1</boolean>" in answer, answer


@contextlib.contextmanager
def small_cloud(sshd: Path, folder: Path) -> Iterator[SmallCloud]:
    """Run a fake oned with a host, an image, a network and a template."""
    auth_file = folder / "one_auth"
    auth_file.write_text("oneadmin:correct-horse\n")
    local_connection = Connection("front", local=True, become=False)
    with (
        Oned(auth_file) as oned,
        VmSshServers(oned, sshd, folder) as ssh,
        socket_folder() as sockets,
    ):
        cloud = SmallCloud(
            oned,
            ssh,
            RemoteHosts(load_site(EXAMPLE), {"front": local_connection}, sockets),
            auth_file,
        )
        cloud.call("one.host.allocate", "node1", "kvm", "kvm", -1)
        cloud.call("one.image.allocate", 'NAME="debian"\nSIZE="10"', 1)
        cloud.call("one.vn.allocate", NETWORK, -1)
        cloud.call("one.template.allocate", TEMPLATE)
        yield cloud

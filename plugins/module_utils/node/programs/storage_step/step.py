"""A call of a driver's script."""

import os
import subprocess
import sys
from pathlib import Path
from xml.etree.ElementTree import Element

from ...client import DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT, Client
from ...user_text import text_of
from ...vms import Vm, read_vm
from .hosts import StepError
from .notes import Notes

#: The scripts of the driver lvm that need lvm_fixes.rb. They are written in Ruby.
_FIXED_LVM_ACTIONS = ("cp", "clone", "mkfs", "cpds", "mvds", "delete")


class Step:
    """A script such as ``…/remotes/tm/qcow2/delete``, with its arguments."""

    def __init__(self, script: str, arguments: "list[str]") -> None:
        path = Path(script)
        self.script = script
        self.arguments = arguments
        self.action = path.stem
        self.driver = path.parent.name
        self.is_of_datastore = path.parent.parent.name == "datastore"
        #: The ``ssh`` of ``mvds.ssh``: the disk is a copy on a host's own storage.
        self.mode = path.suffix[1:]
        self._vm: Vm | None = None  # novermin

    @property
    def vm(self) -> Vm:
        """The VM of a transfer step, whose last arguments are its ID and a datastore's."""
        if self._vm is None:
            self._vm = read_vm(oned(), int(self.arguments[-2]))
        return self._vm

    @property
    def notes(self) -> Notes:
        """The notes on that VM. Oned's folder ``vms`` lies beside ``remotes``."""
        return Notes(Path(self.script).parents[3] / "vms" / str(int(self.arguments[-2])))

    def disk(self, path: Path) -> Element:
        """Return the VM's disk with the path ``…/disk.NUMBER``."""
        for disk in self.vm.element.findall("TEMPLATE/DISK"):
            if text_of(disk, "DISK_ID") == path.suffix[1:]:
                return disk
        raise StepError(f"the VM has no {path.name}")

    def run(
        self,
        *,
        host: str = "",
        feed: "bytes | None" = None,
        bridge: str = "",
        staging: str = "",
        commands: "dict[str, str] | None" = None,
    ) -> int:
        """Run the script, and return its exit code.

        :param host: replaces the host in the first argument, ``HOST:PATH``.
        :param feed: its standard input, if this program has read that.
        :param bridge: the host that the driver lvm uses in place of a random one.
        :param staging: the folder that the driver lvm uses in place of /var/tmp.
        :param commands: replace those that scripts_common.sh names, such as ``LVCREATE``.
        """
        arguments = list(self.arguments)
        if host:
            arguments[0] = f"{host}:{location(arguments[0])[1]}"
        command = [self.script, *arguments]
        if self.driver == "lvm" and self.action in _FIXED_LVM_ACTIONS:
            fixes = ["lvm_fixes.rb", "lvm_staging.rb"] if staging else ["lvm_fixes.rb"]
            options = [f"-r{Path(sys.argv[0]).with_name(file)}" for file in fixes]
            command = ["ruby", *options, *command]
        environment = dict(os.environ, B2CT_BRIDGE=bridge, B2CT_STAGING=staging)
        environment.update(commands or {})
        return subprocess.run(command, input=feed, env=environment, check=False).returncode


def location(argument: str) -> "tuple[str, Path]":
    """Return the host and the path of an argument ``HOST:PATH``."""
    host, _, path = argument.partition(":/")
    return host, Path("/", path)


def oned() -> Client:
    """Return a client with the login that the drivers' scripts use."""
    endpoint = os.environ.get("ONE_XMLRPC", DEFAULT_ENDPOINT)
    return Client(endpoint, os.environ.get("ONE_AUTH", DEFAULT_AUTH_FILE))

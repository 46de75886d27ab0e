"""One invocation of a storage driver's script, and helpers to parse its arguments."""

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

#: The Ruby scripts of the ``lvm`` driver that need lvm_fixes.rb.
_FIXED_LVM_ACTIONS = ("cp", "clone", "mkfs", "cpds", "mvds", "delete")


class Step:
    """A script such as ``…/remotes/tm/qcow2/delete``, with its arguments."""

    def __init__(self, script: str, arguments: "list[str]") -> None:
        path = Path(script)
        self.script = script
        self.arguments = arguments
        self.action = path.stem
        self.driver = path.parent.name
        self.is_datastore_action = path.parent.parent.name == "datastore"
        #: The script's suffix, or "". ``ssh``, as in ``mvds.ssh``, means that the disk is a copy on
        #: the host's local storage.
        self.mode = path.suffix[1:]
        self._vm: Vm | None = None  # novermin

    @property
    def vm(self) -> Vm:
        """The VM of a transfer step. Except in a restore, its ID is the second-to-last argument."""
        if self._vm is None:
            vm_id = self.arguments[1 if self.action == "restore" else -2]
            self._vm = read_vm(oned_client(), int(vm_id))
        return self._vm

    @property
    def notes(self) -> Notes:
        """The on-disk key-value store that keeps the VM's state between storage steps.

        It is in oned's folder ``vms/<ID>``, which lies next to ``remotes``. The VM ID is the
        script's second-to-last argument.
        """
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
        stdin: "bytes | None" = None,
        bridge: str = "",
        staging: str = "",
        commands: "dict[str, str] | None" = None,
    ) -> int:
        """Run the driver's script, and return its exit code.

        :param host: replaces the host in the first argument, ``HOST:PATH``.

        :param stdin: the script's standard input, if this program has already consumed it.

        :param bridge: the host that the ``lvm`` driver uses instead of a random one.

        :param staging: the folder that the ``lvm`` driver uses instead of /var/tmp.

        :param commands: overrides for the command variables of scripts_common.sh, such as
        ``LVCREATE``.
        """
        arguments = list(self.arguments)
        if host:
            arguments[0] = f"{host}:{split_location(arguments[0])[1]}"
        command = [self.script, *arguments]
        if self.driver == "lvm" and self.action in _FIXED_LVM_ACTIONS:
            patch_files = ["lvm_fixes.rb", "lvm_staging.rb"] if staging else ["lvm_fixes.rb"]
            ruby_options = [f"-r{Path(sys.argv[0]).with_name(file)}" for file in patch_files]
            command = ["ruby", *ruby_options, *command]
        environment = dict(os.environ, B2CT_BRIDGE=bridge, B2CT_STAGING=staging)
        environment.update(commands or {})
        return subprocess.run(command, input=stdin, env=environment, check=False).returncode


def split_location(argument: str) -> "tuple[str, Path]":
    """Return the host and the path of an argument ``HOST:PATH``."""
    host, _, path = argument.partition(":/")
    return host, Path("/", path)


def oned_client() -> Client:
    """Return an XML-RPC client with the endpoint and credentials of the drivers' scripts."""
    endpoint = os.environ.get("ONE_XMLRPC", DEFAULT_ENDPOINT)
    return Client(endpoint, os.environ.get("ONE_AUTH", DEFAULT_AUTH_FILE))

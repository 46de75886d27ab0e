"""Runs on a hypervisor: puts files into a guest's RAM disk, unless they are already there.

The files travel only on standard input. With virsh they would be in the process list or its
history, with ``one.vm.exec`` in the database, and ``guest-file-write`` would let all users of the
guest read them. The guest's output is never passed on, because it may quote the files.
"""

import base64
import importlib
import io
import json
import sys
import tarfile
import time
from collections.abc import Callable
from typing import Any

_CHECK_SCRIPT = """set -e; cd /run/secrets; test "$(cat .ready)" = "$0"
for name; do test -f "./$name"; done"""
#: Unlike a tmpfs, a ramfs is never swapped out.
_INSTALL_SCRIPT = """set -e; umask 077; mkdir -p /run/secrets
grep -q ' /run/secrets ramfs ' /proc/mounts || mount -t ramfs -o mode=0700 secrets /run/secrets
cd /run/secrets; rm -rf .ready ./*; tar -xmf -; echo "$0" >.new; mv .new .ready"""
_TIMEOUT_S = 10


def deliver(agent: "Callable[[str, dict[str, Any]], Any]", version: str, files: str) -> bool:
    """Install a base64 tar archive in the guest, unless the guest has this version.

    Return whether the files had to be sent.

    :param agent: runs a command of the guest agent, and returns its result.
    """
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(files))) as archive:
        arguments = [version, *archive.getnames()]

    def succeeds(script: str, stdin_option: "dict[str, str]") -> bool:
        """Run a shell script in the guest, and return whether it exits with 0."""
        process = agent(
            "guest-exec", {"path": "/bin/sh", "arg": ["-c", script, *arguments], **stdin_option}
        )
        deadline = time.monotonic() + _TIMEOUT_S
        while time.monotonic() < deadline:
            status = agent("guest-exec-status", {"pid": process["pid"]})
            if status["exited"]:
                return bool(status.get("exitcode") == 0)
            time.sleep(0.1)
        sys.exit("a command in the guest does not end")

    if succeeds(_CHECK_SCRIPT, {}):
        return False
    if not succeeds(_INSTALL_SCRIPT, {"input-data": files}):
        sys.exit("the guest cannot mount a ramfs at /run/secrets, or has no tar")
    return True


def main() -> None:
    """Handle the JSON request on standard input; print ``sent`` if the files were sent."""
    request = json.load(sys.stdin)
    libvirt, qemu = map(importlib.import_module, ("libvirt", "libvirt_qemu"))
    libvirt.registerErrorHandler(lambda *_: None, None)

    def agent(command: str, arguments: "dict[str, Any]") -> Any:  # noqa: ANN401 - JSON
        """Run a QEMU guest agent command in the domain, and return its result."""
        text = json.dumps({"execute": command, "arguments": arguments})
        return json.loads(qemu.qemuAgentCommand(domain, text, 5, 0))["return"]

    try:
        domain = libvirt.open("qemu:///system").lookupByName(request["domain"])
        if deliver(agent, request["version"], request["files"]):
            print("sent")
    except (libvirt.libvirtError, ValueError, LookupError, TypeError):
        sys.exit("the guest's qemu-guest-agent does not answer, or refuses guest-exec")

"""Runs on a hypervisor: puts files into the RAM disk of a guest, unless they are there.

The files are only ever on a standard input. With virsh they would be in the process list or its
history, with ``one.vm.exec`` in the database, and ``guest-file-write`` would let all users of the
guest read them. Nothing that the guest prints is passed on, because it may quote them.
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

_HAS = """set -e; cd /run/secrets; test "$(cat .ready)" = "$0"
for name; do test -f "./$name"; done"""
#: Unlike a tmpfs, a ramfs is never swapped out.
_TAKE = """set -e; umask 077; mkdir -p /run/secrets
grep -q ' /run/secrets ramfs ' /proc/mounts || mount -t ramfs -o mode=0700 secrets /run/secrets
cd /run/secrets; rm -rf .ready ./*; tar -xmf -; echo "$0" >.new; mv .new .ready"""
_LIMIT_S = 10


def deliver(agent: "Callable[[str, dict[str, Any]], Any]", version: str, files: str) -> bool:
    """Return whether the files had to be sent.

    :param agent: runs a command of the guest agent, and returns its result.
    """
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(files))) as archive:
        arguments = [version, *archive.getnames()]

    def succeeds(script: str, feed: "dict[str, str]") -> bool:
        begun = agent("guest-exec", {"path": "/bin/sh", "arg": ["-c", script, *arguments], **feed})
        end = time.monotonic() + _LIMIT_S
        while time.monotonic() < end:
            status = agent("guest-exec-status", {"pid": begun["pid"]})
            if status["exited"]:
                return bool(status.get("exitcode") == 0)
            time.sleep(0.1)
        sys.exit("a command in the guest does not end")

    if succeeds(_HAS, {}):
        return False
    if not succeeds(_TAKE, {"input-data": files}):
        sys.exit("the guest cannot mount a ramfs at /run/secrets, or has no tar")
    return True


def main() -> None:
    """Do the request on the standard input; print a word if the files were sent."""
    request = json.load(sys.stdin)
    libvirt, qemu = map(importlib.import_module, ("libvirt", "libvirt_qemu"))
    libvirt.registerErrorHandler(lambda *_: None, None)

    def agent(command: str, arguments: "dict[str, Any]") -> Any:  # noqa: ANN401 - JSON
        text = json.dumps({"execute": command, "arguments": arguments})
        return json.loads(qemu.qemuAgentCommand(domain, text, 5, 0))["return"]

    try:
        domain = libvirt.open("qemu:///system").lookupByName(request["domain"])
        if deliver(agent, request["version"], request["files"]):
            print("sent")
    except (libvirt.libvirtError, ValueError, LookupError, TypeError):
        sys.exit("the guest's qemu-guest-agent does not answer, or refuses guest-exec")


if __name__ == "__main__":
    main()

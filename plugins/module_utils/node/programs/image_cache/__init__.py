"""Copy an image to a virtual machine through the cache of its hypervisor, or fill the caches.

    clone.b2ct FRONTEND:IMAGE HOST:DISK MACHINE DATASTORE
    clone.b2ct stage [FRONTEND]:IMAGE FOLDER_OF_DATASTORES HOST...

OpenNebula's transfer manager runs the first in place of the driver's script clone. With
CACHE_ENABLE that script would use the same cache, and fail the start whenever the cache fails.
"""

import inspect
import json
import os
import shlex
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from ...user_text import printable
from . import on_host

SETTINGS = "/etc/b2ct/image-cache.json"
_AGENT = "/var/run/one/ssh-agent.sock"
#: An image is not cached if its size is so many times that of its data.
_MOST_HOLES = 5
#: So many hypervisors are filled at a time.
_AT_ONCE = 4
#: As the drivers call it: the hypervisor fetches the image with oneadmin's agent.
_SSH = ("ssh", "-o", "ControlMaster=no", "-o", "ControlPath=none", "-o", "ForwardAgent=yes")
_PATIENT = ("-o", "BatchMode=yes", "-o", "ServerAliveInterval=30")


class CacheError(Exception):
    """A hypervisor's cache does not have the image."""


def _ask(host: str, datastores: str, **request: object) -> str:
    """Run :mod:`on_host` on a hypervisor, and return its answer."""
    words = json.dumps(dict(request, host=host, datastores=datastores))
    done = subprocess.run(
        [*_SSH, *_PATIENT, "--", host, f"python3 -I - {shlex.quote(words)}"],
        input=inspect.getsource(on_host),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    if done.returncode:
        raise CacheError(printable(done.stderr.strip().rpartition("\n")[2] or "no answer", 300))
    return done.stdout.strip().rpartition("\n")[2]


def cached(source: str, host: str, datastores: str) -> str:
    """Bring an image into the cache of a hypervisor, and return its path there.

    :return: nothing for the hypervisor that is the front-end.
    """
    frontend, _, path = source.partition(":")
    if host.partition(".")[0] == socket.gethostname().partition(".")[0]:
        return ""
    try:
        percent = json.loads(Path(SETTINGS).read_text(encoding="utf-8"))["percent"]
        if Path(f"{path}.snap").exists():
            raise CacheError("the image consists of several files")
        file = Path(path).stat()
        # scp would send the holes, too.
        if file.st_blocks * 512 < file.st_size // _MOST_HOLES:
            raise CacheError("the image is mostly holes; convert it to qcow2")
        # A persistent image that becomes a common one again keeps its name.
        version = f"{file.st_mtime_ns}-{file.st_size}"
        image = {"frontend": frontend, "path": path, "size": file.st_size, "version": version}
        image["sparse"] = file.st_blocks * 512 < file.st_size
        return _ask(host, datastores, percent=percent, image=image)
    except (OSError, ValueError, KeyError) as error:
        raise CacheError(str(error)) from None


def clone(source: str, disk: str, *others: str) -> int:
    """Run the driver's script: with the copy in the cache, and else with the image itself."""
    script = str(Path(sys.argv[0]).with_name("clone"))
    host, _, path = disk.partition(":")
    datastores = str(Path(path).parents[2])
    try:
        copy = cached(source, host, datastores)
        if copy:
            # Oned would show the errors of this attempt as those of the machine.
            argv = [script, f"{host}:{copy}", disk, *others]
            if not subprocess.call(argv, stderr=subprocess.DEVNULL):
                return 0
            raise CacheError("the copy from it has failed")
    except CacheError as error:
        print(f"INFO: the cache of {host} is not used: {error}", file=sys.stderr)
    code = subprocess.call([script, source, disk, *others])
    try:
        # The disk may lack just the room that the cache takes.
        image = Path(source.partition(":")[2])
        was_emptied = code and _ask(host, datastores, needed=image.stat().st_size) != "0"
    except (CacheError, OSError):
        return code
    return subprocess.call([script, source, disk, *others]) if was_emptied else code


def stage(source: str, datastores: str, *hosts: str) -> int:
    """Fill the caches; print a line of JSON for each host when it is done."""
    os.environ["SSH_AUTH_SOCK"] = _AGENT
    if source.startswith(":"):  # as oned does without HOSTNAME
        found = socket.getaddrinfo(socket.gethostname(), 0, flags=socket.AI_CANONNAME)
        source = found[0][3] + source
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        names = {pool.submit(cached, source, host, datastores): host for host in hosts}
        for done in as_completed(names):
            print(json.dumps({"node": names[done], "problem": str(done.exception() or "")}))
    return 0


def main() -> int:
    """Run the program, and return the exit code."""
    return stage(*sys.argv[2:]) if sys.argv[1:2] == ["stage"] else clone(*sys.argv[1:])

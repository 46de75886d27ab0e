"""Copy an image to a VM through its hypervisor's image cache, or fill the caches in advance.

clone.b2ct FRONTEND:IMAGE HOST:DISK VM DATASTORE
clone.b2ct stage [FRONTEND]:IMAGE FOLDER_OF_DATASTORES HOST...

OpenNebula's transfer manager runs the first in place of the driver's script clone. With
CACHE_ENABLE that script would use the same cache, and fail the start whenever the cache fails.
"""

import json
import os
import shlex
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from ..commands import capture
from ..packing import script_of
from ..user_text import printable
from . import image_cache_hypervisor

SETTINGS = "/etc/b2ct/image-cache.json"
_SSH_AGENT_SOCKET = "/var/run/one/ssh-agent.sock"
#: An image is not cached if its apparent size exceeds its allocated size by this factor.
_MAX_SPARSE_RATIO = 5
#: How many hypervisors are filled in parallel.
_MAX_PARALLEL_HOSTS = 4
#: The same ssh options as the drivers: the hypervisor fetches the image with oneadmin's agent.
_SSH = ("ssh", "-o", "ControlMaster=no", "-o", "ControlPath=none", "-o", "ForwardAgent=yes")
_SSH_UNATTENDED = ("-o", "BatchMode=yes", "-o", "ServerAliveInterval=30")


class CacheError(Exception):
    """A hypervisor's cache cannot provide the image."""


def _run_on_host(host: str, datastores: str, **request: object) -> str:
    """Run :mod:`image_cache_hypervisor` with a request, and return its last output line."""
    request_json = json.dumps(dict(request, host=host, datastores=datastores))
    result = capture(
        [*_SSH, *_SSH_UNATTENDED, "--", host, f"python3 -I - {shlex.quote(request_json)}"],
        input=script_of(Path(image_cache_hypervisor.__file__)),
    )
    if result.returncode:
        raise CacheError(printable(result.stderr.strip().rpartition("\n")[2] or "no answer", 300))
    return result.stdout.strip().rpartition("\n")[2]


def ensure_cached(source: str, host: str, datastores: str) -> str:
    """Fetch an image into a hypervisor's cache if necessary, and return its path there.

    ``source`` is ``FRONTEND:PATH``. Raise CacheError if the image cannot be cached.

    :return: an empty string if the hypervisor is the front-end itself.
    """
    frontend, _, path = source.partition(":")
    if host.partition(".")[0] == socket.gethostname().partition(".")[0]:
        return ""
    try:
        percent = json.loads(Path(SETTINGS).read_text(encoding="utf-8"))["percent"]
        if Path(f"{path}.snap").exists():
            raise CacheError("the image consists of several files")
        stat = Path(path).stat()
        # scp would transfer the holes of a sparse file, too.
        if stat.st_blocks * 512 < stat.st_size // _MAX_SPARSE_RATIO:
            raise CacheError("the image is mostly holes; convert it to qcow2")
        # The name is no version: an image that was persistent for a while has changed, but keeps
        # its name.
        version = f"{stat.st_mtime_ns}-{stat.st_size}"
        image = {"frontend": frontend, "path": path, "size": stat.st_size, "version": version}
        image["sparse"] = stat.st_blocks * 512 < stat.st_size
        return _run_on_host(host, datastores, percent=percent, image=image)
    except (OSError, ValueError, KeyError) as error:
        raise CacheError(str(error)) from None


def clone(source: str, disk: str, *driver_args: str) -> int:
    """Copy an image to a VM's disk with the driver's clone script; return the exit code.

    The hypervisor's cached copy is tried first, then the original image. ``source`` and ``disk``
    are ``HOST:PATH``.
    """
    script = str(Path(sys.argv[0]).with_name("clone"))
    host, _, path = disk.partition(":")
    datastores = str(Path(path).parents[2])
    try:
        cached_path = ensure_cached(source, host, datastores)
        if cached_path:
            # Hide this attempt's errors, or oned would show them as errors of the VM.
            argv = [script, f"{host}:{cached_path}", disk, *driver_args]
            if not subprocess.call(argv, stderr=subprocess.DEVNULL):
                return 0
            raise CacheError("the copy from it has failed")
    except CacheError as error:
        print(f"INFO: the cache of {host} is not used: {error}", file=sys.stderr)
    exit_code = subprocess.call([script, source, disk, *driver_args])
    try:
        # The clone may have failed for lack of the space that the cache uses: empty it and retry.
        image = Path(source.partition(":")[2])
        was_emptied = (
            exit_code and _run_on_host(host, datastores, needed=image.stat().st_size) != "0"
        )
    except (CacheError, OSError):
        return exit_code
    return subprocess.call([script, source, disk, *driver_args]) if was_emptied else exit_code


def stage(source: str, datastores: str, *hosts: str) -> int:
    """Copy an image into the hosts' caches in advance; print a JSON line as each finishes.

    ``source`` is ``FRONTEND:PATH``. Without the front-end's name, this node's canonical name is
    used.
    """
    os.environ["SSH_AUTH_SOCK"] = _SSH_AGENT_SOCKET
    if source.startswith(":"):  # as oned does without HOSTNAME
        addresses = socket.getaddrinfo(socket.gethostname(), 0, flags=socket.AI_CANONNAME)
        source = addresses[0][3] + source
    with ThreadPoolExecutor(_MAX_PARALLEL_HOSTS) as pool:
        hosts_by_future = {
            pool.submit(ensure_cached, source, host, datastores): host for host in hosts
        }
        for future in as_completed(hosts_by_future):
            print(
                json.dumps(
                    {"node": hosts_by_future[future], "problem": str(future.exception() or "")}
                )
            )
    return 0


def main() -> int:
    """Copy an image through a hypervisor's cache, or fill the caches; return the exit code."""
    return stage(*sys.argv[2:]) if sys.argv[1:2] == ["stage"] else clone(*sys.argv[1:])

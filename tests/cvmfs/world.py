"""A site's cache and workers, and the world outside, in a network without a way out.

Every name there leads to one origin, which stands for all stratum-1 servers and for the backup
proxies of CERN and Fermilab. So it counts each byte that leaves the site, whichever way it takes.
"""

from __future__ import annotations

import ctypes
import itertools
import json
import os
import shlex
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

import yaml

from b2ct.derived.stratum_ones import CONFIG_REPOSITORY
from b2ct.image.workers import cvmfs
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.node.packing import script
from b2ct.system.process import tied
from tests.containers.vendor import File, run
from tests.cvmfs import real
from tests.support.ansible.proxy_templates import template
from tests.support.debs import unpack_with_dependencies
from tests.support.waiting import LONG_TIMEOUT_S, until

EXAMPLE = Path(__file__).resolve().parents[2] / "inventories/example"
CACHE = "10.20.0.31"
NAME_SERVER = "192.0.2.53"
ORIGIN = "203.0.113.1"
BACKUP_PORT = 3126
_CLONE_NEWNET = 0x40000000
_NETWORK = f"""
ip link set lo up
ip link add site type bridge
for one in 10.20.0.1/24 10.30.0.1/16 {NAME_SERVER} {ORIGIN}; do ip address add $one dev site; done
ip link set site address 02:00:00:00:00:01 up
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
#: This machine's system, below a layer in memory that takes all changes.
_BOX = """
mount -t tmpfs box "$0"; cd "$0"; mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work box root
mount -t proc proc root/proc; mount --rbind /dev root/dev
mount -t tmpfs shm root/dev/shm; mount -t tmpfs run root/run
exec chroot root sh -c 'echo ready; exec sleep infinity'
"""


class Box:
    """A machine of the site: namespaces, which end with the ``with`` block."""

    def __init__(self, folder: Path, address: str, gateway: str) -> None:
        self.address = address.partition("/")[0]
        own = ["unshare", "--mount", "--net", "--pid", "--ipc", "--kill-child"]
        argv = tied([*own, "sh", "-ec", _BOX, str(folder)])
        self._holder = subprocess.Popen(argv, stdout=subprocess.PIPE)
        assert self._holder.stdout.readline() == b"ready\n"
        pid = self._holder.pid
        self._pid = Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()
        self.root = Path(f"/proc/{self._pid}/root")
        card = f"ip link add v{pid} up master site type veth peer name eth0 netns {self._pid}"
        # An earlier machine may have had this address.
        run("sh", "-ec", f"{card}; ip neighbour flush dev site")
        self.run(
            f"ip link set lo up; ip link set eth0 up; ip address add {address} dev eth0\n"
            f"ip route add default via {gateway}\n"
            f"rm -f /etc/resolv.conf; echo nameserver {NAME_SERVER} >/etc/resolv.conf"
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # Connections that are still closing keep the namespace, and with it the address, in use.
        run("ip", "link", "delete", f"v{self._holder.pid}")
        self._holder.kill()
        self._holder.communicate()

    def write(self, files: Mapping[str, File]) -> None:
        for name, file in files.items():
            path = self.root / name[1:]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(file.text.encode() if isinstance(file.text, str) else file.text)
            path.chmod(file.mode)

    def run(self, text: str) -> str:
        """Run a shell script as root; return its output."""
        argv = ["nsenter", "--target", self._pid, "--all", "--root", "--wd", "sh", "-e"]
        done = subprocess.run(
            argv, input=text, env={"PATH": "/usr/sbin:/usr/bin"},
            capture_output=True, text=True, timeout=LONG_TIMEOUT_S, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{text[-300:]}\n{done.stdout}{done.stderr}"
        return done.stdout


class _Origin(BaseHTTPRequestHandler):
    """With the times of expiry that cvmfs_server_apache.sh and cvmfs_api.py give."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        world = self.server.world
        path = urlsplit(self.path).path
        file = world.storage / path.removeprefix("/cvmfs/").lstrip("/")
        status = 200
        seconds = 259200 if "/data/" in path else 61
        if "/api/v1.0/geo/" in path:
            names = path.rpartition("/")[2].split(",")
            order = sorted(range(len(names)), key=names.__getitem__)
            body = ",".join(str(one + 1) for one in order).encode() + b"\n"
            seconds = 300
        elif file.is_file():
            body = file.read_bytes()
        else:
            status = 404
            body = b""
        self.send_response(status)
        self.send_header("Cache-Control", f"max-age={seconds}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        backup = self.server.server_port == BACKUP_PORT
        way = "cache" if self.client_address[0] == CACHE else "backup" if backup else "direct"
        if body and self.command == "GET":
            with world.lock:
                world.sent[way] += len(body)
            self.wfile.write(body)

    do_HEAD = do_GET  # noqa: N815 - the library's name

    def log_message(self, *_: object) -> None:
        """Say nothing."""


class _Server(ThreadingHTTPServer):
    request_queue_size = 256

    def handle_error(self, *_: object) -> None:
        """Machines are switched off in the middle of their connections."""


class World:
    """``sent`` counts the origin's bytes by their way: cache, backup (proxy) or direct."""

    def __init__(self, folder: Path, site: Path = EXAMPLE) -> None:
        self.folder = folder
        self.site = load_site(site)
        self.storage = real.published()
        self._debs = folder / "debs"
        self._mounts = folder / "box"
        self._debs.mkdir()
        self._mounts.mkdir()
        unpack_with_dependencies(self._debs, "squid", "squid-common", "squid-langpack")
        self.sent = Counter()
        self.lock = threading.Lock()
        # By default the client wants more open files than a container may have.
        few = {"/etc/cvmfs/default.d/10-tests.conf": File("CVMFS_NFILES=4096\n")}
        self._client = real.client_files() | few
        self._numbers = itertools.count()
        self._settings = {}

    @contextmanager
    def entered(self) -> Iterator[Self]:
        """Move this thread, and all that it starts, into the world's network."""
        libc = ctypes.CDLL(None, use_errno=True)
        with ExitStack() as stack:
            former = stack.enter_context(Path("/proc/thread-self/ns/net").open())
            assert libc.unshare(_CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
            stack.callback(libc.setns, former.fileno(), _CLONE_NEWNET)
            run("sh", "-ec", _NETWORK)
            names = ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]
            names += ["--local=/#/", f"--address=/#/{ORIGIN}", "--local-ttl=600"]
            server = subprocess.Popen(tied(names), stderr=subprocess.DEVNULL)
            stack.enter_context(server)
            stack.callback(server.kill)
            for port in (80, 8000, 8080, BACKUP_PORT):
                origin = stack.enter_context(_Server((ORIGIN, port), _Origin))
                origin.world = self
                threading.Thread(target=origin.serve_forever, daemon=True).start()
                stack.callback(origin.shutdown)
            yield self

    @contextmanager
    def cache(self, site: Site | None = None) -> Iterator[Box]:
        """Start Debian's squid with the role's configuration and an empty cache."""
        with Box(self._mounts, f"{CACHE}/24", "10.20.0.1") as box:
            for part in ("usr", "etc"):
                run("cp", "-a", "--remove-destination", str(self._debs / part), f"{box.root}/")
            box.write({"/etc/squid/squid.conf": File(self._squid_settings(site or self.site))})
            box.run(
                "rm -rf /var/spool/squid /var/log/squid\n"
                "install -d -o proxy -g proxy /var/spool/squid /var/log/squid\n"
                "squid --foreground -z; squid"
            )
            until("squid listens", lambda: ":3128" in box.run("ss -Hltn"), pause_s=0.2)
            self.sent.clear()
            yield box

    def _squid_settings(self, site: Site) -> str:
        found = inventory(site).site_variables
        variables = {key: value for key, value in found.items() if key.startswith("squid_")}
        if (key := repr(variables)) not in self._settings:
            paths = {"user": "proxy", "cache": "/var/spool/squid", "logs": "/var/log/squid"}
            variables |= {"__squid_size": 1 << 30, "__squid_chosen": paths}
            self._settings[key] = template(
                self.folder, "squid", "etc/squid/squid.conf.j2", variables
            )
        return self._settings[key]

    def worker(self, site: Site | None = None, *, dirac: bool) -> Box:
        """Start a machine with the client and the image's settings, and then maybe DIRAC's."""
        high, low = divmod(next(self._numbers), 250)
        box = Box(self._mounts, f"10.30.{high + 1}.{low + 1}/16", "10.30.0.1")
        own = {
            one.path: File("\n".join(one.lines) + "\n")
            for one in cvmfs.config_files(site or self.site)
        }
        shutil.rmtree(box.root / "etc/cvmfs", ignore_errors=True)
        box.write(self._client | own)
        if dirac:
            box.write({"/etc/cvmfs/default.local": File(dirac_settings())})
        box.run("mkdir -p /cvmfs /var/lib/cvmfs; id cvmfs || useradd --system --user-group cvmfs")
        return box


def cache_log(cache: Box, *addresses: str) -> dict:
    """Return what ``b2ct status`` and ``b2ct workers check`` learn from a cache's log."""
    words = ["python3", "-Ic", script("cache_log"), "7200", *addresses]
    return json.loads(cache.run(shlex.join(words)))


def dirac_settings() -> str:
    """Return what DIRAC's user data writes to ``default.local``."""
    files = yaml.safe_load(real.given("DIRAC_TEMPLATE").read_text())["write_files"]
    return next(one["content"] for one in files if one["path"] == "/etc/cvmfs/default.local")


def mounting(*names: str) -> str:
    """Return the script that does the work of autofs, which containers' kernels often lack."""
    return "".join(
        f"mkdir /cvmfs/{name}; mount -t cvmfs {name} /cvmfs/{name} >&2\n"
        for name in (CONFIG_REPOSITORY, *names)
    )

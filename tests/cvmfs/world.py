"""An isolated network with a site's Squid cache, its workers and a simulated internet.

Every DNS name resolves to a single origin server, which acts as all stratum-1 servers and as the
backup proxies of CERN and Fermilab. It can therefore count each byte that the site downloads, by
any route.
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
from b2ct.shared.node.packing import script
from b2ct.system.process import tied
from tests.containers.vendor import File, run
from tests.cvmfs import real
from tests.support.ansible.proxy_templates import template
from tests.support.debs import unpack_with_dependencies
from tests.support.waiting import LONG_TIMEOUT_S, until

EXAMPLE = Path(__file__).resolve().parents[2] / "inventories/example"
CACHE_ADDRESS = "10.20.0.31"
NAME_SERVER = "192.0.2.53"
ORIGIN_ADDRESS = "203.0.113.1"
BACKUP_PORT = 3126
_CLONE_NEWNET = 0x40000000
_NETWORK_SCRIPT = f"""
ip link set lo up
ip link add site type bridge
for one in 10.20.0.1/24 10.30.0.1/16 {NAME_SERVER} {ORIGIN_ADDRESS}; \
do ip address add $one dev site; done
ip link set site address 02:00:00:00:00:01 up
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
#: Runs the test host's root file system under a tmpfs overlay that takes all writes.
_SANDBOX_SCRIPT = """
mount -t tmpfs box "$0"; cd "$0"; mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work box root
mount -t proc proc root/proc; mount --rbind /dev root/dev
mount -t tmpfs shm root/dev/shm; mount -t tmpfs run root/run
exec chroot root sh -c 'echo ready; exec sleep infinity'
"""


class SandboxHost:
    """A simulated host: a set of namespaces that ends with the ``with`` block."""

    def __init__(self, folder: Path, address: str, gateway: str) -> None:
        """Start the host's namespaces, and connect it to the bridge ``site`` with this address.

        ``folder`` is the mount point for its overlay root file system.
        """
        self.address = address.partition("/")[0]
        unshare = ["unshare", "--mount", "--net", "--pid", "--ipc", "--kill-child"]
        argv = tied([*unshare, "sh", "-ec", _SANDBOX_SCRIPT, str(folder)])
        self._holder = subprocess.Popen(argv, stdout=subprocess.PIPE)
        assert self._holder.stdout.readline() == b"ready\n"
        pid = self._holder.pid
        self._pid = Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()
        self.root = Path(f"/proc/{self._pid}/root")
        add_veth = f"ip link add v{pid} up master site type veth peer name eth0 netns {self._pid}"
        # An earlier host may have had this address, so flush the ARP cache.
        run("sh", "-ec", f"{add_veth}; ip neighbour flush dev site")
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
        """Write files into the host's file system, by absolute path."""
        for name, file in files.items():
            path = self.root / name[1:]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(file.text.encode() if isinstance(file.text, str) else file.text)
            path.chmod(file.mode)

    def run(self, shell_script: str) -> str:
        """Run a shell script as root; return its output."""
        argv = ["nsenter", "--target", self._pid, "--all", "--root", "--wd", "sh", "-e"]
        result = subprocess.run(
            argv, input=shell_script, env={"PATH": "/usr/sbin:/usr/bin"},
            capture_output=True, text=True, timeout=LONG_TIMEOUT_S, check=False,
        )  # fmt: skip
        assert result.returncode == 0, f"{shell_script[-300:]}\n{result.stdout}{result.stderr}"
        return result.stdout


class _OriginHandler(BaseHTTPRequestHandler):
    """Serve CVMFS files with the expiry times of cvmfs_server_apache.sh and cvmfs_api.py."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        """Serve a file or a Geo API reply, and count the bytes by the route of the request.

        The Geo API ranks the servers listed in the URL; here their order is alphabetical.
        """
        rig = self.server.world
        path = urlsplit(self.path).path
        file = rig.storage / path.removeprefix("/cvmfs/").lstrip("/")
        status = 200
        max_age_s = 259200 if "/data/" in path else 61
        if "/api/v1.0/geo/" in path:
            names = path.rpartition("/")[2].split(",")
            order = sorted(range(len(names)), key=names.__getitem__)
            body = ",".join(str(index + 1) for index in order).encode() + b"\n"
            max_age_s = 300
        elif file.is_file():
            body = file.read_bytes()
        else:
            status = 404
            body = b""
        self.send_response(status)
        self.send_header("Cache-Control", f"max-age={max_age_s}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        is_backup_proxy = self.server.server_port == BACKUP_PORT
        route = (
            "cache"
            if self.client_address[0] == CACHE_ADDRESS
            else "backup"
            if is_backup_proxy
            else "direct"
        )
        if body and self.command == "GET":
            with rig.lock:
                rig.sent[route] += len(body)
            self.wfile.write(body)

    do_HEAD = do_GET  # noqa: N815 - the library's name

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


class _OriginServer(ThreadingHTTPServer):
    request_queue_size = 256

    def handle_error(self, *_: object) -> None:
        """Ignore errors: hosts are stopped in the middle of their connections."""


class CvmfsRig:
    """The test network; ``sent`` counts the origin's bytes by route: cache, backup or direct."""

    def __init__(self, folder: Path, site: Path = EXAMPLE) -> None:
        self.folder = folder
        self.site = load_site(site)
        self.storage = real.published_repositories()
        self._debs = folder / "debs"
        self._mounts = folder / "box"
        self._debs.mkdir()
        self._mounts.mkdir()
        unpack_with_dependencies(self._debs, "squid", "squid-common", "squid-langpack")
        self.sent = Counter()
        self.lock = threading.Lock()
        # By default the client wants more open files than a container may have.
        nfiles_limit = {"/etc/cvmfs/default.d/10-tests.conf": File("CVMFS_NFILES=4096\n")}
        self._client_files = real.client_files() | nfiles_limit
        self._worker_counter = itertools.count()
        self._squid_conf_cache = {}

    @contextmanager
    def entered(self) -> Iterator[Self]:
        """Move this thread and its children into a new network namespace with DNS and origin."""
        libc = ctypes.CDLL(None, use_errno=True)
        with ExitStack() as stack:
            former_netns = stack.enter_context(Path("/proc/thread-self/ns/net").open())
            assert libc.unshare(_CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
            stack.callback(libc.setns, former_netns.fileno(), _CLONE_NEWNET)
            run("sh", "-ec", _NETWORK_SCRIPT)
            dnsmasq_argv = [
                "dnsmasq",
                "--no-daemon",
                "--conf-file=/dev/null",
                "--no-resolv",
                "--no-hosts",
            ]
            dnsmasq_argv += ["--local=/#/", f"--address=/#/{ORIGIN_ADDRESS}", "--local-ttl=600"]
            dnsmasq = subprocess.Popen(tied(dnsmasq_argv), stderr=subprocess.DEVNULL)
            stack.enter_context(dnsmasq)
            stack.callback(dnsmasq.kill)
            for port in (80, 8000, 8080, BACKUP_PORT):
                origin = stack.enter_context(_OriginServer((ORIGIN_ADDRESS, port), _OriginHandler))
                origin.world = self
                threading.Thread(target=origin.serve_forever, daemon=True).start()
                stack.callback(origin.shutdown)
            yield self

    @contextmanager
    def cache(self, site: Site | None = None) -> Iterator[SandboxHost]:
        """Start Debian's squid with the role's configuration and an empty cache."""
        with SandboxHost(self._mounts, f"{CACHE_ADDRESS}/24", "10.20.0.1") as host:
            for part in ("usr", "etc"):
                run("cp", "-a", "--remove-destination", str(self._debs / part), f"{host.root}/")
            host.write({"/etc/squid/squid.conf": File(self._squid_conf(site or self.site))})
            host.run(
                "rm -rf /var/spool/squid /var/log/squid\n"
                "install -d -o proxy -g proxy /var/spool/squid /var/log/squid\n"
                "squid --foreground -z; squid"
            )
            until("squid listens", lambda: ":3128" in host.run("ss -Hltn"), pause_s=0.2)
            self.sent.clear()
            yield host

    def _squid_conf(self, site: Site) -> str:
        """Return squid.conf as the role renders it for a site; the result is cached."""
        site_variables = inventory(site).site_variables
        variables = {
            key: value for key, value in site_variables.items() if key.startswith("squid_")
        }
        if (key := repr(variables)) not in self._squid_conf_cache:
            paths = {"user": "proxy", "cache": "/var/spool/squid", "logs": "/var/log/squid"}
            variables |= {"__squid_size": 1 << 30, "__squid_chosen": paths}
            self._squid_conf_cache[key] = template(
                self.folder, "squid", "etc/squid/squid.conf.j2", variables
            )
        return self._squid_conf_cache[key]

    def worker(self, site: Site | None = None, *, dirac: bool) -> SandboxHost:
        """Start a host with the client and the image's settings, plus DIRAC's if ``dirac``."""
        high, low = divmod(next(self._worker_counter), 250)
        host = SandboxHost(self._mounts, f"10.30.{high + 1}.{low + 1}/16", "10.30.0.1")
        image_files = {
            file.path: File("\n".join(file.lines) + "\n")
            for file in cvmfs.config_files(site or self.site)
        }
        shutil.rmtree(host.root / "etc/cvmfs", ignore_errors=True)
        host.write(self._client_files | image_files)
        if dirac:
            host.write({"/etc/cvmfs/default.local": File(dirac_settings())})
        host.run("mkdir -p /cvmfs /var/lib/cvmfs; id cvmfs || useradd --system --user-group cvmfs")
        return host


def cache_log(cache: SandboxHost, *addresses: str) -> dict:
    """Return the summary of a cache's log that ``b2ct status`` and ``workers check`` use.

    It covers the last two hours, and only the clients at ``addresses`` if any are given.
    """
    argv = ["python3", "-Ic", script("cache_log"), "7200", *addresses]
    return json.loads(cache.run(shlex.join(argv)))


def dirac_settings() -> str:
    """Return what DIRAC's user data writes to ``default.local``."""
    files = yaml.safe_load(real.path_from_env("DIRAC_TEMPLATE").read_text())["write_files"]
    return next(file["content"] for file in files if file["path"] == "/etc/cvmfs/default.local")


def mount_script(*names: str) -> str:
    """Return a script that mounts these repositories, as container kernels often lack autofs."""
    return "".join(
        f"mkdir /cvmfs/{name}; mount -t cvmfs {name} /cvmfs/{name} >&2\n"
        for name in (CONFIG_REPOSITORY, *names)
    )

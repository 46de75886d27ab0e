"""A front-end on free ports: a real nginx with the role's configuration, and fake services."""

from __future__ import annotations

import contextlib
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml
from jinja2 import Environment

from b2ct.model.opennebula.lines import line_of
from tests.support.doubles.oned import Oned
from tests.support.node.filter_calls import running_filter
from tests.support.waiting import LONG_TIMEOUT_S, until

ROOT = Path(__file__).parents[3]
ROLE = ROOT / "roles" / "opennebula_frontend"
FRONTEND_NAME = "cloud.example.org"
PASSWORD = "correct-horse-battery"
_SERVICE_BY_PORT = {2474: "OneFlow", 5030: "OneGate", 2616: "FireEdge", 9869: "Sunstone"}
_NGINX_CONF = """\
pid {folder}/pid;
events {{}}
http {{
    access_log {folder}/access.log;
    {temporary}
    map $http_upgrade $b2ct_connection {{ default upgrade; "" ""; }}
    include {folder}/front.conf;
}}
"""


@dataclass(frozen=True)
class NginxFrontend:
    """A running front-end. ``home`` is oneadmin's; ``ports`` maps real ports to the test's."""

    version: str
    home: Path
    oned: Oned
    ports: dict[int, int]

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.ports[443]}"


def free_ports(*real_ports: int) -> dict[int, int]:
    """Map each real port to a different free port on loopback."""
    with contextlib.ExitStack() as stack:
        sockets = {port: stack.enter_context(socket.socket()) for port in real_ports}
        for sock in sockets.values():
            sock.bind(("127.0.0.1", 0))
        return {port: sock.getsockname()[1] for port, sock in sockets.items()}


@contextlib.contextmanager
def serving(argv: list[str], port: int) -> Iterator[None]:
    """Start a server and wait until it listens on ``port``; stop it when the block ends."""

    def is_listening() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    process = subprocess.Popen(argv)
    try:
        until(f"{argv[0]} answers", lambda: process.poll() is not None or is_listening())
        assert process.poll() is None
        yield
    finally:
        process.terminate()
        process.wait(LONG_TIMEOUT_S)


def _render_nginx_servers(home: Path, version: str) -> str:
    """Render the role's nginx configuration for a version, with the certificate in ``home``."""
    environment = Environment(trim_blocks=True)
    environment.filters["comment"] = "# {}".format
    environment.tests["search"] = lambda text, pattern: bool(re.search(pattern, text))
    template = ROLE / "templates/etc/nginx/conf.d/b2ct-opennebula.conf.j2"
    return environment.from_string(template.read_text()).render(
        yaml.safe_load((ROLE / "defaults/main.yml").read_text()),
        ansible_managed="managed",
        opennebula_frontend_certificate=str(home),
        __opennebula_frontend_line=line_of(version),
    )


@contextlib.contextmanager
def running_nginx_frontend(
    nginx: Path,
    home: Path,
    version: str,
    edit_config: Callable[[str], str] = str,
    console_url: str = f"https://{FRONTEND_NAME}",
) -> Iterator[NginxFrontend]:
    """Run nginx, the guard's XML-RPC filter, the fake oned and fake services during a block.

    Each real port, such as oned's 2633 and the filter's 262, is replaced by a free port on
    loopback. ``edit_config`` alters nginx's configuration; ``console_url`` is Sunstone's public
    FireEdge endpoint.
    """
    (home / ".one").mkdir()
    (home / ".one/one_auth").write_text(f"oneadmin:{PASSWORD}\n")
    with contextlib.ExitStack() as stack:
        oned = stack.enter_context(Oned(home / ".one/one_auth", auth_folder=home / ".one"))
        filter_port = stack.enter_context(running_filter(oned.endpoint))
        ports = {2633: oned.port, 262: filter_port, **free_ports(80, 443, *_SERVICE_BY_PORT)}
        for service in line_of(version).services:
            port = ports[service.port]
            indent = "  " if service.section else ""
            (home / service.file).write_text(
                f":one_xmlrpc: {oned.endpoint}\n:public_fireedge_endpoint: {console_url}\n"
                f"{indent}{service.key}: 127.0.0.1\n{indent}:port: {port}\n"
            )
            argv = [sys.executable, str(ROOT / "tests/opennebula/files/service.py")]
            argv += [_SERVICE_BY_PORT[service.port], str(home / service.file), version, str(home)]
            stack.enter_context(serving(argv, port))
        servers = re.sub(r"listen \[::\].*", "", edit_config(_render_nginx_servers(home, version)))
        servers = servers.replace("/var/log/nginx", str(home))
        servers = re.sub(
            r"(listen | http://)(?:127\.0\.0\.1:)?(\d+)",
            lambda match: f"{match[1]}127.0.0.1:{ports[int(match[2])]}",
            servers,
        )
        stack.enter_context(serving_nginx(nginx, home, servers, ports[443]))
        yield NginxFrontend(version, home, oned, ports)


def serving_nginx(
    nginx: Path, home: Path, servers: str, port: int
) -> contextlib.AbstractContextManager[object]:
    """Run nginx with these ``server`` blocks, and a new self-signed certificate in ``home``."""
    openssl = [
        "openssl",
        "req",
        "-x509",
        "-nodes",
        "-newkey",
        "ec",
        "-subj",
        f"/CN={FRONTEND_NAME}",
    ]
    openssl += [
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-addext",
        f"subjectAltName=DNS:{FRONTEND_NAME}",
    ]
    openssl += ["-keyout", str(home / "key.pem"), "-out", str(home / "fullchain.pem")]
    subprocess.run(openssl, check=True, capture_output=True)
    (home / "front.conf").write_text(servers)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temp_paths = "".join(f"{kind}_temp_path {home}/{kind};" for kind in kinds)
    (home / "nginx.conf").write_text(_NGINX_CONF.format(folder=home, temporary=temp_paths))
    options = ["-p", str(home), "-c", str(home / "nginx.conf"), "-e", "stderr"]
    return serving([str(nginx), *options, "-g", "daemon off;"], port)

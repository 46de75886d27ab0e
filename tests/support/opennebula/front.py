"""A front-end on free ports: the role's configuration in a real nginx, and stand-ins behind it."""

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
from tests.support.node.filter_calls import filter_before
from tests.support.waiting import FAR_S, until

ROOT = Path(__file__).parents[3]
ROLE = ROOT / "roles" / "opennebula_frontend"
NAME = "cloud.example.org"
PASSWORD = "correct-horse-battery"
_TITLES = {2474: "OneFlow", 5030: "OneGate", 2616: "FireEdge", 9869: "Sunstone"}
_MAIN = """\
pid {folder}/pid;
events {{}}
http {{
    access_log off;
    {temporary}
    map $http_upgrade $b2ct_connection {{ default upgrade; "" ""; }}
    include {folder}/front.conf;
}}
"""


@dataclass(frozen=True)
class Front:
    """``home`` is oneadmin's; ``ports`` has the port that stands for each real one."""

    version: str
    home: Path
    oned: Oned
    ports: dict[int, int]

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.ports[443]}"


def free_ports(*real: int) -> dict[int, int]:
    with contextlib.ExitStack() as stack:
        sockets = {port: stack.enter_context(socket.socket()) for port in real}
        for one in sockets.values():
            one.bind(("127.0.0.1", 0))
        return {port: one.getsockname()[1] for port, one in sockets.items()}


@contextlib.contextmanager
def serving(argv: list[str], port: int) -> Iterator[None]:
    """Run a server until the end of the block, which begins when it listens."""

    def answers() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    running = subprocess.Popen(argv)
    try:
        until(f"{argv[0]} answers", lambda: running.poll() is not None or answers())
        assert running.poll() is None
        yield
    finally:
        running.terminate()
        running.wait(FAR_S)


def _servers(home: Path, version: str) -> str:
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
def front(
    nginx: Path,
    home: Path,
    version: str,
    change: Callable[[str], str] = str,
    consoles: str = f"https://{NAME}",
) -> Iterator[Front]:
    """Run it; ``change`` alters nginx's configuration, ``consoles`` is a setting of Sunstone."""
    (home / ".one").mkdir()
    (home / ".one/one_auth").write_text(f"oneadmin:{PASSWORD}\n")
    with contextlib.ExitStack() as stack:
        oned = stack.enter_context(Oned(home / ".one/one_auth", auth_folder=home / ".one"))
        filter_port = stack.enter_context(filter_before(oned.endpoint))
        ports = {2633: oned.port, 262: filter_port, **free_ports(80, 443, *_TITLES)}
        for service in line_of(version).services:
            port = ports[service.port]
            indent = "  " if service.section else ""
            (home / service.file).write_text(
                f":one_xmlrpc: {oned.endpoint}\n:public_fireedge_endpoint: {consoles}\n"
                f"{indent}{service.key}: 127.0.0.1\n{indent}:port: {port}\n"
            )
            argv = [sys.executable, str(ROOT / "tests/opennebula/files/service.py")]
            argv += [_TITLES[service.port], str(home / service.file), version, str(home)]
            stack.enter_context(serving(argv, port))
        text = re.sub(r"listen \[::\].*", "", change(_servers(home, version)))
        text = re.sub(
            r"(listen |proxy_pass http://)(?:127\.0\.0\.1:)?(\d+)",
            lambda found: f"{found[1]}127.0.0.1:{ports[int(found[2])]}",
            text,
        )
        stack.enter_context(serving_nginx(nginx, home, text, ports[443]))
        yield Front(version, home, oned, ports)


def serving_nginx(
    nginx: Path, home: Path, text: str, port: int
) -> contextlib.AbstractContextManager[object]:
    """Run nginx with the servers in ``text``, and a new certificate in ``home``."""
    make = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-subj", f"/CN={NAME}"]
    make += ["-pkeyopt", "ec_paramgen_curve:P-256", "-addext", f"subjectAltName=DNS:{NAME}"]
    make += ["-keyout", str(home / "key.pem"), "-out", str(home / "fullchain.pem")]
    subprocess.run(make, check=True, capture_output=True)
    (home / "front.conf").write_text(text)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temporary = "".join(f"{kind}_temp_path {home}/{kind};" for kind in kinds)
    (home / "nginx.conf").write_text(_MAIN.format(folder=home, temporary=temporary))
    options = ["-p", str(home), "-c", str(home / "nginx.conf"), "-e", "stderr"]
    return serving([str(nginx), *options, "-g", "daemon off;"], port)

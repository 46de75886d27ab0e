"""The web front with a real nginx, which is unpacked and not installed: it would take port 80."""

from __future__ import annotations

import re
import socket
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import requests
from jinja2 import Environment

from b2ct.model.lines import line_of
from tests.debs import unpack
from tests.waiting import FAR_S, until

ROLE = Path(__file__).parents[3] / "roles" / "opennebula_frontend"
TEMPLATE = ROLE / "templates/etc/nginx/conf.d/b2ct-opennebula.conf.j2"
MAIN = """\
pid {folder}/pid;
events {{}}
http {{
    access_log off;
    {temporary}
    map $http_upgrade $b2ct_connection {{ default upgrade; "" ""; }}
    include {folder}/front.conf;
}}
"""


class Behind(BaseHTTPRequestHandler):
    """Any service behind nginx: whatever is asked is well."""

    def answer(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def __getattr__(self, name: str) -> object:
        if name.startswith("do_"):
            return self.answer
        raise AttributeError(name)

    def log_message(self, format: str, *args: object) -> None:
        """Say nothing."""


@pytest.fixture(scope="module")
def nginx(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("nginx"), "nginx") / "usr/sbin/nginx"


@pytest.fixture
def front(nginx: Path, tmp_path: Path) -> Iterator[str]:
    """Run the role's configuration on free ports of this machine; return its address."""
    behind = ThreadingHTTPServer(("127.0.0.1", 0), Behind)
    threading.Thread(target=behind.serve_forever, daemon=True).start()
    with socket.socket() as one, socket.socket() as two:
        one.bind(("127.0.0.1", 0))
        two.bind(("127.0.0.1", 0))
        ports = {"80": one.getsockname()[1], "443": two.getsockname()[1]}
    certificate = ["-keyout", str(tmp_path / "key.pem"), "-out", str(tmp_path / "fullchain.pem")]
    make = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=front"]
    subprocess.run([*make, *certificate], check=True, capture_output=True)
    environment = Environment(trim_blocks=True)
    environment.filters["comment"] = "# {}".format
    environment.tests["search"] = lambda text, pattern: bool(re.search(pattern, text))
    text = environment.from_string(TEMPLATE.read_text()).render(
        ansible_managed="managed",
        opennebula_frontend_names=[],
        opennebula_frontend_certificate=str(tmp_path),
        opennebula_frontend_logins_per_minute=20,
        opennebula_frontend_calls_per_second=20,
        __opennebula_frontend_line=line_of("7.4"),
    )
    text = re.sub(r"listen \[::\].*", "", text)
    text = re.sub(r"listen (\d+)", lambda found: f"listen 127.0.0.1:{ports[found[1]]}", text)
    text = re.sub(r"(proxy_pass http://127\.0\.0\.1):\d+", rf"\1:{behind.server_port}", text)
    (tmp_path / "front.conf").write_text(text)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temporary = "".join(f"{kind}_temp_path {tmp_path}/{kind};" for kind in kinds)
    (tmp_path / "nginx.conf").write_text(MAIN.format(folder=tmp_path, temporary=temporary))
    options = ["-p", str(tmp_path), "-c", str(tmp_path / "nginx.conf"), "-e", "stderr"]
    running = subprocess.Popen([str(nginx), *options, "-g", "daemon off;"])
    try:
        until("nginx answers", lambda: running.poll() is not None or answers(ports["443"]))
        assert running.poll() is None
        yield f"https://127.0.0.1:{ports['443']}"
    finally:
        running.terminate()
        running.wait(FAR_S)
        behind.shutdown()
        behind.server_close()


def answers(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")
def test_passwords_cannot_be_guessed_at_any_speed(front: str) -> None:
    with requests.Session() as client:
        client.verify = client.trust_env = False

        def codes(method: str, path: str, number: int) -> list[int]:
            return [client.request(method, front + path).status_code for _ in range(number)]

        assert set(codes("GET", "/fireedge/sunstone", 100)) == {200}
        assert codes("POST", "/fireedge/api/auth/", 20) == [200] * 20
        assert 429 in codes("POST", "/fireedge/api/auth/", 50)
        # Express takes capital letters for small ones.
        assert 429 in codes("POST", "/fireedge/API/Auth", 50)
        assert codes("GET", "/fireedge/api/vmpool/info", 50) == [200] * 50
        # A program with many calls is slowed down, not turned away.
        assert codes("POST", "/RPC2", 60) == [200] * 60

"""The front-end downloads any address for a user, so nothing on its loopback may tell secrets.

The scenario ``monitoring`` has the real Prometheus and Alertmanager.
"""

from __future__ import annotations

import base64
import grp
import json
import os
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import bcrypt
import pytest

from b2ct.node.programs import status

ROOT = Path(__file__).parents[3]
TEMPLATES = ROOT / "roles/monitoring/templates/etc"


def password(file: Path, *, check: bool = False) -> dict[str, Any]:
    group = grp.getgrgid(os.getgid()).gr_name
    given = {"path": str(file), "group": group, "_ansible_check_mode": check}
    done = subprocess.run(
        [sys.executable, ROOT / "plugins/modules/web_password.py"],
        input=json.dumps({"ANSIBLE_MODULE_ARGS": given}),
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert not file.exists() or file.read_text() not in done.stdout
    return json.loads(done.stdout)


def test_a_password_is_made_once_on_the_node(tmp_path: Path) -> None:
    file = tmp_path / "password"
    assert password(file, check=True)["changed"] and not file.exists()
    first = password(file)
    again = password(file)
    assert (first["changed"], again["changed"], again["hash"]) == (True, False, first["hash"])
    assert bcrypt.checkpw(file.read_bytes(), first["hash"].encode())
    assert file.stat().st_mode & 0o777 == 0o640
    assert password(tmp_path / "other")["hash"] != first["hash"]


@pytest.mark.parametrize("unit", ["prometheus", "prometheus-alertmanager"])
def test_the_servers_ask_for_it(unit: str) -> None:
    assert "--web.config.file=" in (TEMPLATES / f"systemd/system/{unit}.service.j2").read_text()


def test_the_status_page_and_nagios_give_it(tmp_path: Path) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            login = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic "))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"status": "success", "data": login.decode()}).encode())

    (tmp_path / "password").write_text("secret\n")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        client = status.Prometheus(f"http://127.0.0.1:{server.server_port}", tmp_path / "password")
        assert client.get("alerts") == "b2ct:secret"


def test_squid_shows_only_its_counters() -> None:
    text = (ROOT / "roles/squid/templates/etc/squid/squid.conf.j2").read_text()
    assert re.findall(r"(?m)^cachemgr_passwd (.*)", text) == ["none counters info", "disable all"]

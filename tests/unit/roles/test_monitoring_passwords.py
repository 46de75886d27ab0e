"""Tests that monitoring services on the front-end's loopback interface reveal no secrets.

This matters because the front-end downloads any URL on behalf of a user. The scenario
``monitoring`` uses the real Prometheus and Alertmanager.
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

from b2ct.shared.node.programs import status

ROOT = Path(__file__).parents[3]
TEMPLATES = ROOT / "roles/monitoring/templates/etc"


def run_web_password(file: Path, *, check: bool = False) -> dict[str, Any]:
    """Run the web_password module and return its result, which must lack the password."""
    group = grp.getgrgid(os.getgid()).gr_name
    module_args = {"path": str(file), "group": group, "_ansible_check_mode": check}
    result = subprocess.run(
        [sys.executable, "-P", ROOT / "plugins/modules/web_password.py"],
        input=json.dumps({"ANSIBLE_MODULE_ARGS": module_args}),
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert not file.exists() or file.read_text() not in result.stdout
    return json.loads(result.stdout)


def test_web_password_is_generated_once_and_only_its_hash_is_returned(tmp_path: Path) -> None:
    file = tmp_path / "password"
    assert run_web_password(file, check=True)["changed"] and not file.exists()
    first = run_web_password(file)
    second = run_web_password(file)
    assert (first["changed"], second["changed"], second["hash"]) == (True, False, first["hash"])
    assert bcrypt.checkpw(file.read_bytes(), first["hash"].encode())
    assert file.stat().st_mode & 0o777 == 0o640
    assert run_web_password(tmp_path / "other")["hash"] != first["hash"]


@pytest.mark.parametrize("unit", ["prometheus", "prometheus-alertmanager"])
def test_prometheus_and_alertmanager_units_load_web_auth_config(unit: str) -> None:
    assert "--web.config.file=" in (TEMPLATES / f"systemd/system/{unit}.service.j2").read_text()


def test_status_program_sends_password_to_prometheus(tmp_path: Path) -> None:
    """The status page and the Nagios check share this client. The server echoes the login."""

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


def test_squid_cache_manager_exposes_only_counters_and_info() -> None:
    text = (ROOT / "roles/squid/templates/etc/squid/squid.conf.j2").read_text()
    assert re.findall(r"(?m)^cachemgr_passwd (.*)", text) == ["none counters info", "disable all"]

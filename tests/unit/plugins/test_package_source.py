"""Repositories on a node: modules, the role base, and a real apt against a server with login."""

from __future__ import annotations

import base64
import json
import os
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from configparser import ConfigParser
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import trustme
import yaml
from ansible_collections.b2ct.cloud.plugins.modules import precheck

from tests.support.doubles.web_server import serve
from tests.support.keys import Key, KeyMaker

pytestmark = pytest.mark.integration

PASSWORD = "not-a-real:token#1"
LOGIN = f"ada:{PASSWORD}"
ROLES = Path(__file__).parents[3] / "roles"
RELEASE = b"""\
Suite: stable
Components: main
Architectures: amd64
Date: Wed, 01 Jan 2020 00:00:00 UTC
SHA256:
 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855 0 main/binary-amd64/Packages
"""


class Guarded(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.headers["Authorization"] == f"Basic {base64.b64encode(LOGIN.encode()).decode()}":
            super().do_GET()
        else:
            self.send_error(401)

    def log_message(self, *_: object) -> None:
        pass


@dataclass
class Node:
    """The folder /etc of a node, and the address of a repository that needs a login."""

    etc: Path
    url: str
    key: Key

    @property
    def sources(self) -> Path:
        return self.etc / "apt/sources.list.d/own.sources"

    def run(self, module: str = "package_source", **arguments: Any) -> dict[str, Any]:
        done = subprocess.run(
            [sys.executable, "-m", f"ansible_collections.b2ct.cloud.plugins.modules.{module}"],
            input=json.dumps({"ANSIBLE_MODULE_ARGS": arguments}, default=str),
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert done.stdout, done.stderr
        shown = json.loads(done.stdout)
        shown.pop("_ansible_new_secrets", None)  # since 2.22, for the controller to mask
        assert "not-a-real" not in f"{shown}{done.stderr}"
        return json.loads(done.stdout)

    def apt_update(self) -> subprocess.CompletedProcess[str]:
        lists = self.etc.parent / "lists"
        (lists / "partial").mkdir(parents=True, exist_ok=True)
        (self.etc / "apt.conf").write_text(
            f'Dir::Etc "{self.etc}/apt"; Dir::State::lists "{lists}"; Dir::Cache "{lists}";'
            f'Dir::State::status "/dev/null"; Acquire::https::CaInfo "{self.etc}/ca.pem";'
            'Acquire::https::Proxy "DIRECT"; APT::Sandbox::User "root"; Acquire::Retries "0";\n'
        )
        return subprocess.run(
            ["apt-get", "update", "--error-on=any"], capture_output=True, text=True, check=False,
            env={**os.environ, "APT_CONFIG": str(self.etc / "apt.conf")},
        )  # fmt: skip


@pytest.fixture(scope="module")
def signed(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Key]:
    folder = tmp_path_factory.mktemp("served")
    suite = folder / "repo/dists/stable"
    (suite / "main/binary-amd64").mkdir(parents=True)
    (suite / "main/binary-amd64/Packages").touch()
    (suite / "Release").write_bytes(RELEASE)
    maker = KeyMaker()
    try:
        key = maker.make("vendor@example.org")
        signature = maker.gpg("--armor", "--detach-sign", "--output", "-", str(suite / "Release"))
        (suite / "Release.gpg").write_bytes(signature)
        (folder / "repo/key.asc").write_bytes(key.public)
        (folder / "repo/key.bin").write_bytes(maker.gpg("--export", key.fingerprint))
    finally:
        maker.close()
    return folder, key


@pytest.fixture
def node(
    signed: tuple[Path, Key], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Node]:
    etc = tmp_path / "etc"
    for folder in ("apt/sources.list.d", "yum.repos.d"):
        (etc / folder).mkdir(parents=True)
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(etc / "ca.pem"))
    monkeypatch.setenv("SSL_CERT_FILE", str(etc / "ca.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("localhost").configure_cert(context)
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Guarded, directory=signed[0])) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield Node(etc, f"https://localhost:{server.server_port}/repo", signed[1])
        server.shutdown()


def readable_secrets(node: Node) -> list[Path]:
    files = [path for path in node.etc.rglob("*") if path.is_file()]
    return [
        path for path in files if b"not-a-real" in path.read_bytes() and path.stat().st_mode & 0o77
    ]


def test_apt_reads_a_repository_with_a_login(node: Node) -> None:
    source = {"dest": node.sources, "url": node.url, "gpg_key": f"{node.url}/key.asc"}
    assert "401" in node.run(**source)["msg"]
    assert node.run(**source, login=LOGIN, _ansible_check_mode=True)["changed"]
    assert not node.sources.exists()
    assert node.run(**source, login=LOGIN)["changed"]
    assert not node.run(**source, login=LOGIN)["changed"]
    assert readable_secrets(node) == []
    assert (done := node.apt_update()).returncode == 0, done.stderr
    assert node.run(**source | {"gpg_key": f"{node.url}/key.bin"}, login=LOGIN)["changed"]
    assert [path.name for path in (node.etc / "apt/keyrings").iterdir()] == ["own.gpg"]
    assert (done := node.apt_update()).returncode == 0, done.stderr
    assert not node.run(remove_outdated=node.sources, url=node.url, login=LOGIN)["changed"]
    assert node.run(remove_outdated=node.sources, url=node.url, login="ada:another")["changed"]
    assert not any(path.is_file() for path in (node.etc / "apt").glob("*.d/*"))


def test_a_login_in_the_address_becomes_private(node: Node) -> None:
    file = node.etc / "yum.repos.d/own.repo"
    url = "https://ada:not-a-real%24token@ee.example.org/repo"
    file.write_text(f"[own]\nbaseurl={url}\n")
    assert node.run(dest=file, url=url, gpg_key="/etc/key")["changed"]
    parsed = ConfigParser()
    parsed.read(file)
    assert [parsed["own"][key] for key in ("baseurl", "username", "password", "gpgkey")] == [
        "https://ee.example.org/repo", "ada", "not-a-real$token", "file:///etc/key",
    ]  # fmt: skip
    assert readable_secrets(node) == []
    assert not node.run(remove_outdated=file, url=url)["changed"]


def test_the_precheck_demands_the_index(node: Node) -> None:
    index = f"{node.url}/dists/stable/Release"
    assert precheck.repository_error(index, 60, LOGIN) == ""
    assert precheck.repository_error(index, 60) == "it answers with HTTP 401"
    assert precheck.repository_error(index, 60, "ada:wrong") == "it answers with HTTP 401"
    assert precheck.repository_error(f"{node.url}/repodata/repomd.xml", 60, LOGIN).endswith(
        "HTTP 404"
    )
    with serve() as server:
        server.put("/dists/stable/InRelease", RELEASE)
        assert precheck.repository_error(f"{server.url}/dists/stable/Release", 60) == ""
        for path in ("/folder/", "/repodata/repomd.xml", "/metalink"):
            server.put(path, b"", statuses=[403])
        assert precheck.repository_error(f"{server.url}/folder/", 60) == ""
        assert precheck.repository_error(f"{server.url}/metalink", 60).endswith("HTTP 403")
        assert precheck.repository_error(f"{server.url}/repodata/repomd.xml", 60).endswith(
            "HTTP 403"
        )


def test_another_server_gets_no_login(node: Node) -> None:
    with serve() as other:
        other.put("/index", b"", redirect=f"{node.url}/dists/stable/Release")
        assert precheck.repository_error(f"{other.url}/index", 60, LOGIN).endswith("HTTP 401")
    key = {"url": f"{node.url}/key.asc", "fingerprint": node.key.fingerprint, "login": LOGIN}
    key["dest"] = str(node.etc / "key.asc")
    assert "401" in node.run("openpgp_key", **key, repository="https://ee.example.org")["msg"]
    assert node.run("openpgp_key", **key, repository=node.url)["changed"]


def test_a_key_is_imported_into_rpm_once(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    (node.etc / ".rpmmacros").write_text(f"%_dbpath {node.etc}/rpmdb\n")
    monkeypatch.setenv("HOME", str(node.etc))
    (node.etc / "key").write_bytes(node.key.public)
    key = {"url": node.url, "fingerprint": node.key.fingerprint, "dest": node.etc / "key"}
    node.run("openpgp_key", **key)
    assert node.run("openpgp_key", **key, rpm=True, _ansible_check_mode=True)["changed"]
    assert node.run("openpgp_key", **key, rpm=True)["changed"]
    assert not node.run("openpgp_key", **key, rpm=True)["changed"]
    known = subprocess.run(["rpm", "-q", "gpg-pubkey"], capture_output=True, text=True, check=True)
    assert node.key.fingerprint[-8:].lower() in known.stdout


@pytest.mark.slow
def test_base_repairs_the_sources_of_a_node(node: Node, tmp_path: Path) -> None:
    right = "https://downloads.opennebula.io/repo/7.0/AlmaLinux/9/x86_64"
    own = {"name": "own", "url": node.url, "gpg_key": f"{node.url}/key.asc"}
    #: Variables, the address on the node, and whether its file stays.
    cases = {
        "wrong": ({"opennebula_node_repository": right}, right.removesuffix("/x86_64"), False),
        "right": ({"opennebula_frontend_repository": right}, right, True),
        # A medium trusted every key of the vendor's file.
        "medium": ({"opennebula_frontend_repository": right}, right, False),
        "cache": ({"base_remove_opennebula_repository": True}, right, False),
        "other_means": ({"opennebula_node_repository": ""}, "https://m.example.org", True),
    }
    hosts = {}
    for name, (variables, address, _) in cases.items():
        (tmp_path / name).mkdir()
        head = "" if name in ("medium", "other_means") else "# Ansible managed\n"
        text = f"{head}[opennebula]\nbaseurl={address}\n"
        (tmp_path / name / "opennebula.repo").write_text(text)
        hosts[name] = {**variables, "__base_source_file": f"{tmp_path}/{name}/%s.repo"}
    hosts["cache"] |= {"base_repositories": [own], "base_repository_logins": {"own": LOGIN}}
    local = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"all": {"hosts": hosts, "vars": local}}))
    role = {"name": "b2ct.cloud.base", "tasks_from": "repositories"}
    play = {"hosts": "all", "gather_facts": False, "tasks": [{"import_role": role}]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    done = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts.yml", "play.yml", "-vvv", "-D"],
        cwd=tmp_path, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout
    assert "not-a-real" not in done.stdout + done.stderr
    for name, (_, _, stays) in cases.items():
        assert (tmp_path / name / "opennebula.repo").exists() == stays, name
    assert f"password={PASSWORD}\n" in (tmp_path / "cache/own.repo").read_text()
    tasks = yaml.safe_load((ROLES / "base/tasks/main.yml").read_text())
    steps = [task.get("ansible.builtin.import_tasks") for task in tasks]
    earlier = steps[: steps.index("repositories.yml")]
    assert earlier == ["distribution.yml", "protect.yml", "access.yml"], "none calls apt or dnf"


@pytest.mark.parametrize("url_type", ["metalink", "mirrorlist"])
def test_a_list_of_mirrors_has_its_own_option_and_no_login(node: Node, url_type: str) -> None:
    file = node.etc / "yum.repos.d/own.repo"
    url = f"{node.url}/list?repo=a&arch=x86_64"
    source = {"dest": file, "url": url, "url_type": url_type, "gpg_key": "/etc/key"}
    assert "every mirror" in node.run(**source, login=LOGIN)["msg"] and not file.exists()
    assert node.run(**source)["changed"]
    assert f"\n{url_type}={url}\n" in file.read_text() and "baseurl" not in file.read_text()

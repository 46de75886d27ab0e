"""Package repositories: the modules, the ``base`` role, and a real apt with HTTP credentials."""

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
CREDENTIALS = f"ada:{PASSWORD}"
ROLES = Path(__file__).parents[3] / "roles"
RELEASE_FILE = b"""\
Suite: stable
Components: main
Architectures: amd64
Date: Wed, 01 Jan 2020 00:00:00 UTC
SHA256:
 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855 0 main/binary-amd64/Packages
"""


class BasicAuthHandler(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        if (
            self.headers["Authorization"]
            == f"Basic {base64.b64encode(CREDENTIALS.encode()).decode()}"
        ):
            super().do_GET()
        else:
            self.send_error(401)

    def log_message(self, *_: object) -> None:
        pass


@dataclass
class RepositoryNode:
    """A node's /etc folder, and the URL and signing key of a password-protected repository."""

    etc: Path
    url: str
    key: Key

    @property
    def sources(self) -> Path:
        return self.etc / "apt/sources.list.d/own.sources"

    def run(self, module: str = "package_source", **arguments: Any) -> dict[str, Any]:
        """Run a module, assert that it shows no password, and return its result."""
        process = subprocess.run(
            [sys.executable, "-m", f"ansible_collections.b2ct.cloud.plugins.modules.{module}"],
            input=json.dumps({"ANSIBLE_MODULE_ARGS": arguments}, default=str),
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert process.stdout, process.stderr
        visible_result = json.loads(process.stdout)
        visible_result.pop("_ansible_new_secrets", None)  # since 2.22, for the controller to mask
        assert "not-a-real" not in f"{visible_result}{process.stderr}"
        return json.loads(process.stdout)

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
def signed_repository(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Key]:
    """Return a folder with an empty, signed apt repository, and its signing key."""
    folder = tmp_path_factory.mktemp("served")
    suite = folder / "repo/dists/stable"
    (suite / "main/binary-amd64").mkdir(parents=True)
    (suite / "main/binary-amd64/Packages").touch()
    (suite / "Release").write_bytes(RELEASE_FILE)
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
    signed_repository: tuple[Path, Key], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[RepositoryNode]:
    etc = tmp_path / "etc"
    for folder in ("apt/sources.list.d", "yum.repos.d"):
        (etc / folder).mkdir(parents=True)
    ca = trustme.CA()
    ca.cert_pem.write_to_path(str(etc / "ca.pem"))
    monkeypatch.setenv("SSL_CERT_FILE", str(etc / "ca.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(BasicAuthHandler, directory=signed_repository[0])
    ) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield RepositoryNode(
            etc, f"https://localhost:{server.server_port}/repo", signed_repository[1]
        )
        server.shutdown()


def exposed_secret_files(node: RepositoryNode) -> list[Path]:
    """Return the files with the password that the group or others can access."""
    files = [path for path in node.etc.rglob("*") if path.is_file()]
    return [
        path for path in files if b"not-a-real" in path.read_bytes() and path.stat().st_mode & 0o77
    ]


def test_apt_can_update_from_a_repository_that_needs_credentials(node: RepositoryNode) -> None:
    """apt must work with an armored and with a binary signing key.

    ``remove_outdated`` then removes the source and its credentials, but only if the login has
    changed.
    """
    source = {"dest": node.sources, "url": node.url, "gpg_key": f"{node.url}/key.asc"}
    assert "401" in node.run(**source)["msg"]
    assert node.run(**source, login=CREDENTIALS, _ansible_check_mode=True)["changed"]
    assert not node.sources.exists()
    assert node.run(**source, login=CREDENTIALS)["changed"]
    assert not node.run(**source, login=CREDENTIALS)["changed"]
    assert exposed_secret_files(node) == []
    assert (process := node.apt_update()).returncode == 0, process.stderr
    assert node.run(**source | {"gpg_key": f"{node.url}/key.bin"}, login=CREDENTIALS)["changed"]
    assert [path.name for path in (node.etc / "apt/keyrings").iterdir()] == ["own.gpg"]
    assert (process := node.apt_update()).returncode == 0, process.stderr
    assert not node.run(remove_outdated=node.sources, url=node.url, login=CREDENTIALS)["changed"]
    assert node.run(remove_outdated=node.sources, url=node.url, login="ada:another")["changed"]
    assert not any(path.is_file() for path in (node.etc / "apt").glob("*.d/*"))


def test_credentials_in_the_url_move_to_options_of_a_private_repo_file(
    node: RepositoryNode,
) -> None:
    file = node.etc / "yum.repos.d/own.repo"
    url = "https://ada:not-a-real%24token@ee.example.org/repo"
    file.write_text(f"[own]\nbaseurl={url}\n")
    assert node.run(dest=file, url=url, gpg_key="/etc/key")["changed"]
    parsed = ConfigParser()
    parsed.read(file)
    assert [parsed["own"][key] for key in ("baseurl", "username", "password", "gpgkey")] == [
        "https://ee.example.org/repo", "ada", "not-a-real$token", "file:///etc/key",
    ]  # fmt: skip
    assert exposed_secret_files(node) == []
    assert not node.run(remove_outdated=file, url=url)["changed"]


def test_precheck_fetch_requires_the_repository_index_to_be_downloadable(
    node: RepositoryNode,
) -> None:
    """``InRelease`` may stand in for ``Release``. A 403 is accepted only for a bare folder."""
    index = f"{node.url}/dists/stable/Release"
    assert precheck.repository_error(index, 60, CREDENTIALS) == ""
    assert precheck.repository_error(index, 60) == "it answers with HTTP 401"
    assert precheck.repository_error(index, 60, "ada:wrong") == "it answers with HTTP 401"
    assert precheck.repository_error(f"{node.url}/repodata/repomd.xml", 60, CREDENTIALS).endswith(
        "HTTP 404"
    )
    with serve() as server:
        server.put("/dists/stable/InRelease", RELEASE_FILE)
        assert precheck.repository_error(f"{server.url}/dists/stable/Release", 60) == ""
        for path in ("/folder/", "/repodata/repomd.xml", "/metalink"):
            server.put(path, b"", statuses=[403])
        assert precheck.repository_error(f"{server.url}/folder/", 60) == ""
        assert precheck.repository_error(f"{server.url}/metalink", 60).endswith("HTTP 403")
        assert precheck.repository_error(f"{server.url}/repodata/repomd.xml", 60).endswith(
            "HTTP 403"
        )


def test_credentials_are_not_sent_to_another_server(node: RepositoryNode) -> None:
    """A 401 shows that they were withheld: after a redirect, and for a key on another host."""
    with serve() as redirecting_server:
        redirecting_server.put("/index", b"", redirect=f"{node.url}/dists/stable/Release")
        assert precheck.repository_error(
            f"{redirecting_server.url}/index", 60, CREDENTIALS
        ).endswith("HTTP 401")
    key_arguments = {
        "url": f"{node.url}/key.asc",
        "fingerprint": node.key.fingerprint,
        "login": CREDENTIALS,
    }
    key_arguments["dest"] = str(node.etc / "key.asc")
    assert (
        "401"
        in node.run("openpgp_key", **key_arguments, repository="https://ee.example.org")["msg"]
    )
    assert node.run("openpgp_key", **key_arguments, repository=node.url)["changed"]


def test_a_key_is_imported_into_rpm_once(
    node: RepositoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    (node.etc / ".rpmmacros").write_text(f"%_dbpath {node.etc}/rpmdb\n")
    monkeypatch.setenv("HOME", str(node.etc))
    (node.etc / "key").write_bytes(node.key.public)
    key_arguments = {"url": node.url, "fingerprint": node.key.fingerprint, "dest": node.etc / "key"}
    node.run("openpgp_key", **key_arguments)
    assert node.run("openpgp_key", **key_arguments, rpm=True, _ansible_check_mode=True)["changed"]
    assert node.run("openpgp_key", **key_arguments, rpm=True)["changed"]
    assert not node.run("openpgp_key", **key_arguments, rpm=True)["changed"]
    rpm_query = subprocess.run(
        ["rpm", "-q", "gpg-pubkey"], capture_output=True, text=True, check=True
    )
    assert node.key.fingerprint[-8:].lower() in rpm_query.stdout


@pytest.mark.slow
def test_base_role_removes_outdated_repo_files_before_any_package_task(
    node: RepositoryNode, tmp_path: Path
) -> None:
    correct_url = "https://downloads.opennebula.io/repo/7.0/AlmaLinux/9/x86_64"
    own_repository = {"name": "own", "url": node.url, "gpg_key": f"{node.url}/key.asc"}
    #: Per host: its variables, the URL in its repo file, and whether that file is kept.
    cases = {
        "wrong": (
            {"opennebula_node_repository": correct_url},
            correct_url.removesuffix("/x86_64"),
            False,
        ),
        "right": ({"opennebula_frontend_repository": correct_url}, correct_url, True),
        # The installer ISO trusted every key in OpenNebula's key file.
        "medium": ({"opennebula_frontend_repository": correct_url}, correct_url, False),
        "cache": ({"base_remove_opennebula_repository": True}, correct_url, False),
        "other_means": ({"opennebula_node_repository": ""}, "https://m.example.org", True),
    }
    hosts = {}
    for name, (variables, url_on_node, _) in cases.items():
        (tmp_path / name).mkdir()
        header = "" if name in ("medium", "other_means") else "# Ansible managed\n"
        text = f"{header}[opennebula]\nbaseurl={url_on_node}\n"
        (tmp_path / name / "opennebula.repo").write_text(text)
        hosts[name] = {**variables, "__base_source_file": f"{tmp_path}/{name}/%s.repo"}
    hosts["cache"] |= {
        "base_repositories": [own_repository],
        "base_repository_logins": {"own": CREDENTIALS},
    }
    local_connection = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    (tmp_path / "hosts.yml").write_text(
        yaml.safe_dump({"all": {"hosts": hosts, "vars": local_connection}})
    )
    role = {"name": "b2ct.cloud.base", "tasks_from": "repositories"}
    play = {"hosts": "all", "gather_facts": False, "tasks": [{"import_role": role}]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    process = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts.yml", "play.yml", "-vvv", "-D"],
        cwd=tmp_path, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    assert process.returncode == 0, process.stdout
    assert "not-a-real" not in process.stdout + process.stderr
    for name, (_, _, stays) in cases.items():
        assert (tmp_path / name / "opennebula.repo").exists() == stays, name
    assert f"password={PASSWORD}\n" in (tmp_path / "cache/own.repo").read_text()
    tasks = yaml.safe_load((ROLES / "base/tasks/main.yml").read_text())
    steps = [
        task.get("ansible.builtin.import_tasks") or task.get("ansible.builtin.include_tasks")
        for task in tasks
    ]
    earlier_steps = steps[: steps.index("repositories.yml")]
    assert earlier_steps == ["distribution.yml", "protect.yml", "selinux.yml", "access.yml"], (
        "none calls apt or dnf"
    )


@pytest.mark.parametrize("url_type", ["metalink", "mirrorlist"])
def test_metalink_or_mirrorlist_replaces_baseurl_and_refuses_credentials(
    node: RepositoryNode, url_type: str
) -> None:
    file = node.etc / "yum.repos.d/own.repo"
    url = f"{node.url}/list?repo=a&arch=x86_64"
    source = {"dest": file, "url": url, "url_type": url_type, "gpg_key": "/etc/key"}
    assert "every mirror" in node.run(**source, login=CREDENTIALS)["msg"] and not file.exists()
    assert node.run(**source)["changed"]
    assert f"\n{url_type}={url}\n" in file.read_text() and "baseurl" not in file.read_text()

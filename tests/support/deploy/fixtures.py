"""Fixtures for a site on localhost, whose stages are test roles that write to a scratch folder."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.data import collection_folder
from b2ct.declarations import roles
from b2ct.declarations.stages import STAGES
from b2ct.deploy import profiles, receipts, recorder
from b2ct.image.workers import cvmfs  # noqa: F401 - it reads a real role, before stages hides them
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "inventories" / "example"
PASSWORD = str(EXAMPLE / "vault-password.example")
SECRET = "example-root-7f3kq9wz"

#: The playbooks of the test stages. Their roles are in ROLES.
PLAYBOOKS = {
    "base": "- {name: Base, hosts: all, gather_facts: false, roles: [writer]}\n",
    "network": "- {name: Network, hosts: all, gather_facts: false, roles: [maker]}\n",
}
EMPTY_PLAYBOOK = "- {name: Nothing, hosts: cache, gather_facts: false, roles: [idler]}\n"
ROLES = {
    "writer/handlers": """\
- name: Restart the thing
  ansible.builtin.service: {name: b2ct-thing, state: restarted}
  when: never is defined
""",
    "writer/tasks": """\
- name: Write the file
  ansible.builtin.copy:
    content: "one\\ntwo\\n{{ vault_root_password }}\\n"
    dest: "{{ scratch }}/{{ inventory_hostname }}.conf"
    mode: "0600"
  notify: Restart the thing
- name: Count the runs
  ansible.builtin.lineinfile:
    path: "{{ scratch }}/runs"
    line: "{{ inventory_hostname }}"
    create: true
    mode: "0600"
  tags: [risk_data]
  throttle: 1
""",
    "maker/tasks": """\
- name: Demand the flag
  ansible.builtin.command: {argv: [test, -e, "{{ scratch }}/flag"]}
  changed_when: false
  check_mode: false
  when: inventory_hostname == 'node1'
- name: Say the password aloud
  ansible.builtin.debug: {msg: "it is {{ vault_root_password }}"}
- name: Make the folder
  ansible.builtin.file: {path: "{{ scratch }}/done", state: directory, mode: "0700"}
""",
    "idler/tasks": "[]\n",
}


@pytest.fixture
def scratch(tmp_path: Path) -> Path:
    folder = tmp_path / "scratch"
    folder.mkdir()
    return folder


@pytest.fixture
def site(tmp_path: Path, scratch: Path) -> Path:
    """Return the folder of a minimal site whose nodes all use Ansible's local connection."""
    folder = tmp_path / "site"
    folder.mkdir()
    (folder / "site.yml").write_text(BASE)
    shutil.copy(EXAMPLE / "vault.yml", folder)
    (folder / "group_vars").mkdir()
    (folder / "group_vars" / "all.yml").write_text(
        f"ansible_connection: local\nansible_python_interpreter: {sys.executable}\n"
        f"scratch: {scratch}\n"
    )
    return folder


Run = Callable[..., Result]


def clear_role_caches() -> None:
    """Clear b2ct's caches, so that it reads the roles and plugins again."""
    for cached in (profiles.role_profile, profiles.release_fingerprint, *vars(roles).values()):
        if hasattr(cached, "cache_clear"):
            cached.cache_clear()


@pytest.fixture
def stages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Replace the real playbooks and roles with harmless ones, and yield the playbooks' folder.

    The tests deploy to localhost, so all state, locks and receipts are redirected to ``tmp_path``
    too. Receipts are the records on a node of which roles have run there.
    """
    folder = tmp_path / "playbooks"
    folder.mkdir()
    for stage in STAGES:
        (folder / f"{stage}.yml").write_text(PLAYBOOKS.get(stage, EMPTY_PLAYBOOK))
    for role_folder, text in ROLES.items():
        (tmp_path / "roles" / role_folder).mkdir(parents=True)
        (tmp_path / "roles" / role_folder / "main.yml").write_text(text)
    for role in (tmp_path / "roles").iterdir():
        (role / "meta").mkdir()
        (role / "meta" / "b2ct.yml").write_text("hosts: alone\n")

    def run_each(
        hosts: RemoteHosts, commands: Mapping[str, str], timeout_s: float = ANSWER_S
    ) -> dict[str, CommandResult]:
        """Give each host its own receipts file, because all hosts are localhost."""
        redirected = {
            name: command.replace(receipts.RECEIPTS_FILE, str(tmp_path / "receipts" / name))
            for name, command in commands.items()
        }
        return original(hosts, redirected, timeout_s)

    original = RemoteHosts.run_each
    monkeypatch.setattr(RemoteHosts, "run_each", run_each)
    monkeypatch.setattr(recorder, "WATCHED_DIRS", (str(tmp_path / "scratch"),))
    for module in ("deploy.profiles", "declarations.roles", "declarations.stages"):
        monkeypatch.setattr(
            f"b2ct.{module}.collection_folder",
            lambda name: tmp_path / name if (tmp_path / name).is_dir() else collection_folder(name),
        )
    monkeypatch.setenv("ANSIBLE_ROLES_PATH", str(tmp_path / "roles"))
    monkeypatch.setenv("ANSIBLE_STRATEGY", "linear")  # test_mitogen.py tests the default strategy
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_LOCK_FILE", str(tmp_path / "lock"))
    clear_role_caches()
    yield folder
    clear_role_caches()


@pytest.fixture
def b2ct(site: Path, stages: Path) -> Run:
    """Return a function that runs a b2ct command on the test site, in this process."""

    def run(command: str, *options: str) -> Result:
        arguments = [command, str(site), "--vault-password-file", PASSWORD, *options]
        return CliRunner().invoke(main, arguments)

    return run

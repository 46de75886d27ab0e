"""Mitogen is the default, gives the results of plain ssh, and is left if it does not work."""

from __future__ import annotations

import json
import re
import sys

import pytest
import yaml

from tests.support.deploy.fixtures import SECRET

pytestmark = pytest.mark.slow

TWO = ("--stage", "base", "--stage", "network")
NOTE = "note: plain ssh is used, because Mitogen fails"
#: Tells how it was run, and has a secret that the vault does not know.
MAKER = """\
- name: Note the program that runs the modules
  ansible.builtin.shell: cat /proc/$PPID/cmdline >{{ scratch }}/{{ inventory_hostname }}.by
  check_mode: false
  changed_when: false
- name: Keep a secret of the node
  ansible.builtin.command: {argv: [cat], stdin: "{{ 'made-on' ~ '-the-node' }}"}
  no_log: true
  changed_when: false
- name: Count the processes of Ansible
  ansible.builtin.set_fact: {stages: "{{ stages | default(0) | int + 1 }}"}
- name: Tell the count
  ansible.builtin.debug: {msg: "stage {{ stages }} of this Ansible"}
  changed_when: moves | default(false)
  tags: [risk_network]
"""


@pytest.fixture(autouse=True)
def library(stages, site, tmp_path, monkeypatch):
    """Give the hosts a Python that has apt's library, as on a real node."""
    monkeypatch.setenv("ANSIBLE_STRATEGY", "")  # so that it is restored after --plain-ssh
    monkeypatch.delenv("ANSIBLE_STRATEGY")
    (site / "group_vars/control.yml").write_text("ansible_become: false\n")
    (site / "group_vars/hypervisor.yml").write_text("ansible_become: false\n")
    (tmp_path / "library").mkdir()
    (tmp_path / "library/apt.py").touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "library"), prepend=":")
    (tmp_path / "roles/maker/tasks/main.yml").write_text(MAKER)
    return tmp_path / "library/apt.py"


def used_mitogen(scratch):
    return "mitogen" in (scratch / "node1.by").read_text()


def last_log(tmp_path):
    return max((tmp_path / "state").rglob("*.log"), key=lambda log: log.stat().st_mtime).read_text()


@pytest.mark.ansible_release
def test_a_plan_is_the_same_with_and_without_it(b2ct, scratch):
    fast = b2ct("plan", *TWO, "--json")
    assert used_mitogen(scratch), fast.output
    plain = b2ct("plan", *TWO, "--json", "--plain-ssh")
    assert not used_mitogen(scratch)
    assert "node1.conf" in fast.stdout
    assert json.loads(fast.stdout) | {"log": ""} == json.loads(plain.stdout) | {"log": ""}


def test_it_is_tried_once_and_only_where_there_is_work(b2ct, scratch, stages, site, tmp_path):
    play = {"name": "Any", "hosts": "all", "gather_facts": False, "roles": ["maker"]}
    (stages / "precheck.yml").write_text(yaml.safe_dump([play | {"strategy": "linear"}]))
    (stages / "network.yml").write_text((stages / "cache.yml").read_text())

    def deploy():
        done = b2ct("deploy")
        assert done.exit_code == 0, done.output
        return re.findall(r"Find the library.*?\n(.*?)\n\n", last_log(tmp_path), re.DOTALL)

    assert len(deploy()) == 1
    assert used_mitogen(scratch), "the precheck needs no logins of its own"
    assert deploy() == []
    assert "ansible-playbook" not in last_log(tmp_path)
    (scratch / "node1.conf").unlink()
    assert deploy() == ["ok: [node1]"]


@pytest.mark.ansible_release
def test_its_log_has_no_secret(b2ct, scratch, tmp_path, monkeypatch):
    monkeypatch.setenv("MITOGEN_LOG_LEVEL", "debug")
    done = b2ct("deploy", *TWO, "-vvvv")
    assert done.exit_code == 0, done.output
    assert used_mitogen(scratch)
    for secret in (SECRET, "made-on-the-node"):
        assert secret not in last_log(tmp_path) + done.output


@pytest.mark.parametrize("fault", ["no library", "no Mitogen"])
@pytest.mark.ansible_release
def test_the_run_goes_on_with_plain_ssh(b2ct, scratch, library, fault, monkeypatch):
    if fault == "no library":
        library.unlink()
    else:
        monkeypatch.setattr(
            "b2ct.deploy.mitogen.mitogen_environment", lambda: {"ANSIBLE_STRATEGY": "broken"}
        )
    done = b2ct("deploy", *TWO)
    assert done.exit_code == 0, done.output
    assert done.stderr.count(NOTE) == 1
    assert (f"{sys.executable} lacks" if fault == "no library" else "broken") in done.stderr
    assert "FAILED" not in done.output
    assert not used_mitogen(scratch)


@pytest.mark.parametrize(("moves", "count"), [(False, 2), (True, 1)])
def test_stages_share_their_connections_until_the_network_changes(
    b2ct, stages, tmp_path, moves, count
):
    play = {"name": "Any", "hosts": "node1", "gather_facts": False, "roles": ["maker"]}
    (stages / "network.yml").write_text(yaml.safe_dump([play | {"vars": {"moves": moves}}]))
    (stages / "cache.yml").write_text(yaml.safe_dump([play]))
    done = b2ct("deploy", "--stage", "network", "--stage", "cache")
    assert done.exit_code == 0, done.output
    assert f"stage {count} of this Ansible" in last_log(tmp_path).rpartition("PLAY [Any]")[2]


def test_a_wrong_playbook_after_a_good_one_is_reported(b2ct, stages):
    (stages / "network.yml").write_text("- {name: Wrong, hosts: all, no_such_key: 1}\n")
    done = b2ct("deploy", *TWO, "--plain-ssh")
    assert done.exit_code == 1, done.output
    assert "no_such_key" in done.output


@pytest.mark.ansible_release
def test_a_plan_names_skipped_commands_but_no_wait_and_no_warning(b2ct, tmp_path):
    (tmp_path / "roles/writer/tasks/main.yml").write_text(
        "- {name: Wait, ansible.builtin.wait_for_connection: {}}\n"
        "- {name: Look, b2ct.cloud.pair_active: {address: 127.0.0.1}}\n"
        "- {name: Act, ansible.builtin.command: 'true'}\n"
        "- {name: Wipe, command: 'true', loop: [1, 2, 3], when: item > 1, tags: [risk_data]}\n"
        "- {name: Never, command: 'true', loop: [1], when: item > 1}\n"
    )
    done = b2ct("plan", "--stage", "base", "--limit", "node1")
    assert re.findall(r"may run: (.*)", done.stdout) == ["act", "wipe  [data]"], done.output
    assert "note:" not in done.output


@pytest.mark.ansible_release
def test_filters_are_preloaded_without_a_warning(b2ct, tmp_path):
    done = b2ct("deploy", "--stage", "base", "-vvvv")
    assert done.exit_code == 0, done.output
    assert "Loading callback plugin b2ct.cloud.preload" in last_log(tmp_path)
    assert "v2_playbook_on_play_start" not in last_log(tmp_path)

"""Mitogen is the default and gives the same results as plain SSH, which is the fallback."""

from __future__ import annotations

import json
import re
import sys

import pytest
import yaml

from tests.support.deploy.fixtures import SECRET

pytestmark = pytest.mark.slow

TWO_STAGES = ("--stage", "base", "--stage", "network")
FALLBACK_NOTE = "note: plain ssh is used, because Mitogen fails"
#: Tasks that record which program runs the modules, and use a secret that is not in the vault.
MAKER_TASKS = """\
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
def apt_library(stages, site, tmp_path, monkeypatch):
    """Give the hosts a fake ``apt`` Python module, as real nodes have; return its file."""
    monkeypatch.setenv("ANSIBLE_STRATEGY", "")  # so that it is restored after --plain-ssh
    monkeypatch.delenv("ANSIBLE_STRATEGY")
    (site / "group_vars/control.yml").write_text("ansible_become: false\n")
    (site / "group_vars/hypervisor.yml").write_text("ansible_become: false\n")
    (tmp_path / "library").mkdir()
    (tmp_path / "library/apt.py").touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "library"), prepend=":")
    (tmp_path / "roles/maker/tasks/main.yml").write_text(MAKER_TASKS)
    return tmp_path / "library/apt.py"


def used_mitogen(scratch):
    """Return whether Mitogen ran the last modules on node1."""
    return "mitogen" in (scratch / "node1.by").read_text()


def last_log(tmp_path):
    return max((tmp_path / "state").rglob("*.log"), key=lambda log: log.stat().st_mtime).read_text()


@pytest.mark.ansible_release
def test_plan_is_identical_with_mitogen_and_plain_ssh(b2ct, scratch):
    with_mitogen = b2ct("plan", *TWO_STAGES, "--json")
    assert used_mitogen(scratch), with_mitogen.output
    plain = b2ct("plan", *TWO_STAGES, "--json", "--plain-ssh")
    assert not used_mitogen(scratch)
    assert "node1.conf" in with_mitogen.stdout
    assert json.loads(with_mitogen.stdout) | {"log": ""} == json.loads(plain.stdout) | {"log": ""}


def test_mitogen_is_probed_once_and_only_on_nodes_with_work(b2ct, scratch, stages, site, tmp_path):
    """The probe is a playbook that tests Mitogen on the nodes before a run relies on it.

    Deploy three times: at first, without a change, and after deleting a file on node1.
    """
    play = {"name": "Any", "hosts": "all", "gather_facts": False, "roles": ["maker"]}
    (stages / "precheck.yml").write_text(yaml.safe_dump([play | {"strategy": "linear"}]))
    (stages / "network.yml").write_text((stages / "cache.yml").read_text())

    def deploy():
        """Deploy; return the logged results of each Mitogen probe."""
        result = b2ct("deploy")
        assert result.exit_code == 0, result.output
        return re.findall(r"Find the library.*?\n(.*?)\n\n", last_log(tmp_path), re.DOTALL)

    assert len(deploy()) == 1
    assert used_mitogen(scratch), "the precheck needs no logins of its own"
    assert deploy() == []
    assert "ansible-playbook" not in last_log(tmp_path)
    (scratch / "node1.conf").unlink()
    assert deploy() == ["ok: [node1]"]


@pytest.mark.ansible_release
def test_mitogen_debug_log_contains_no_secret(b2ct, scratch, tmp_path, monkeypatch):
    monkeypatch.setenv("MITOGEN_LOG_LEVEL", "debug")
    result = b2ct("deploy", *TWO_STAGES, "-vvvv")
    assert result.exit_code == 0, result.output
    assert used_mitogen(scratch)
    for secret in (SECRET, "made-on-the-node"):
        assert secret not in last_log(tmp_path) + result.output


@pytest.mark.parametrize("fault", ["no library", "no Mitogen"])
@pytest.mark.ansible_release
def test_deploy_falls_back_to_plain_ssh_if_mitogen_fails(
    b2ct, scratch, apt_library, fault, monkeypatch
):
    """Either the nodes' Python lacks the apt library, or the Mitogen strategy cannot load."""
    if fault == "no library":
        apt_library.unlink()
    else:
        monkeypatch.setattr(
            "b2ct.deploy.mitogen.mitogen_environment", lambda: {"ANSIBLE_STRATEGY": "broken"}
        )
    result = b2ct("deploy", *TWO_STAGES)
    assert result.exit_code == 0, result.output
    assert result.stderr.count(FALLBACK_NOTE) == 1
    assert (f"{sys.executable} lacks" if fault == "no library" else "broken") in result.stderr
    assert "FAILED" not in result.output
    assert not used_mitogen(scratch)


@pytest.mark.parametrize(("network_changes", "stages_per_process"), [(False, 2), (True, 1)])
def test_stages_share_their_connections_until_the_network_changes(
    b2ct, stages, tmp_path, network_changes, stages_per_process
):
    """A change to the network makes b2ct start a new Ansible process, with new connections.

    The role counts the stages that its process has run. With ``moves``, it reports a change that is
    tagged as a network risk.
    """
    play = {"name": "Any", "hosts": "node1", "gather_facts": False, "roles": ["maker"]}
    (stages / "network.yml").write_text(
        yaml.safe_dump([play | {"vars": {"moves": network_changes}}])
    )
    (stages / "cache.yml").write_text(yaml.safe_dump([play]))
    result = b2ct("deploy", "--stage", "network", "--stage", "cache")
    assert result.exit_code == 0, result.output
    assert (
        f"stage {stages_per_process} of this Ansible"
        in last_log(tmp_path).rpartition("PLAY [Any]")[2]
    )


def test_invalid_playbook_in_second_stage_is_reported(b2ct, stages):
    (stages / "network.yml").write_text("- {name: Wrong, hosts: all, no_such_key: 1}\n")
    result = b2ct("deploy", *TWO_STAGES, "--plain-ssh")
    assert result.exit_code == 1, result.output
    assert "no_such_key" in result.output


@pytest.mark.ansible_release
def test_plan_lists_commands_that_may_run_but_no_waits_or_warnings(b2ct, tmp_path):
    """Check mode skips commands, so the plan lists them, unless ``when`` rules out all items."""
    (tmp_path / "roles/writer/tasks/main.yml").write_text(
        "- {name: Wait, ansible.builtin.wait_for_connection: {}}\n"
        "- {name: Look, b2ct.cloud.pair_active: {address: 127.0.0.1}}\n"
        "- {name: Act, ansible.builtin.command: 'true'}\n"
        "- {name: Wipe, command: 'true', loop: [1, 2, 3], when: item > 1, tags: [risk_data]}\n"
        "- {name: Never, command: 'true', loop: [1], when: item > 1}\n"
    )
    result = b2ct("plan", "--stage", "base", "node1")
    assert re.findall(r"may run: (.*)", result.stdout) == ["act", "wipe  [data]"], result.output
    assert "note:" not in result.output


@pytest.mark.ansible_release
def test_filters_are_preloaded_without_a_warning(b2ct, tmp_path):
    """Ansible names a callback method in the log only if that method has failed."""
    result = b2ct("deploy", "--stage", "base", "-vvvv")
    assert result.exit_code == 0, result.output
    assert "Loading callback plugin b2ct.cloud.preload" in last_log(tmp_path)
    assert "v2_playbook_on_play_start" not in last_log(tmp_path)
    assert "v2_playbook_on_task_start" not in last_log(tmp_path)

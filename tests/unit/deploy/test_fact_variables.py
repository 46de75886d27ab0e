"""Facts are injected as top-level variables only for sites that may read them that way."""

from __future__ import annotations

import pytest

from b2ct.load import VaultOptions
from b2ct.remote.fleet import fleet
from tests.support.deploy.fixtures import PASSWORD

PLAY = "- {name: Base, hosts: node1, become: false, gather_subset: [min], roles: [writer]}\n"
TASKS = """\
- name: Write the setting
  ansible.builtin.copy:
    content: "{{ setting }} {{ ansible_facts.system }} {{ ansible_system is defined }}"
    dest: "{{ scratch }}/setting"
    mode: "0600"
"""


def set_variable(site, value):
    """Set the Ansible variable ``setting`` for the hypervisors."""
    (site / "group_vars/hypervisor.yml").write_text(f'setting: "{value}"\n')


@pytest.mark.parametrize(
    ("value", "reads_facts"),
    [
        ("ansible_hostname", False),
        ("{{ vault_root_password }}", False),
        ("{{ ansible_hostname }}", True),
        ("{{ ansible_default_ipv4.address | default('') }}", True),
        ("{% if ansible_processor_vcpus > 8 %}large{% endif %}", True),
        ("{{ lookup('ansible.builtin.template', 'motd.j2') }}", True),
        ("{{ lookup('vars', name) }}", True),
    ],
)
def test_host_variable_that_may_read_a_fact_is_detected(site, value, reads_facts):
    """Only node1 gets the variable. A template or ``vars`` lookup could read any fact."""
    set_variable(site, value)
    targets = fleet(site / "site.yml", (), VaultOptions(password_files=(PASSWORD,))).targets
    assert [target.name for target in targets if target.reads_facts] == ["node1"] * reads_facts


@pytest.mark.slow
@pytest.mark.ansible_release
@pytest.mark.parametrize(
    ("value", "expected"),
    [("plain", "plain Linux False"), ("{{ ansible_system }}", "Linux Linux True")],
)
def test_a_deployment_injects_facts_if_the_site_reads_them(
    b2ct, site, stages, scratch, tmp_path, value, expected
):
    """The task writes the setting, a fact, and whether ``ansible_system`` is a variable."""
    set_variable(site, value)
    (stages / "base.yml").write_text(PLAY)
    (tmp_path / "roles/writer/tasks/main.yml").write_text(TASKS)
    result = b2ct("deploy", "--stage", "base")
    assert result.exit_code == 0, result.output
    assert (scratch / "setting").read_text() == expected

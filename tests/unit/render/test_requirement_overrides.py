"""Tests that installers and precheck share hardware requirements, also when overridden."""

from __future__ import annotations

import re

import pytest

from b2ct.lab.servers import as_rehearsed
from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node
from tests.support.sites.variable_files import example_site_with, variable_by_node, vault_encrypted


def installer_requirements(site: Site, name: str) -> tuple[int, bool]:
    """Return what the node's installer requires: (memory in MB, virtualization needed)."""
    text = render_node(site, site.resolved[name], Secrets("site")).text
    memory, virtualization = re.findall(r"NEED_MEMORY_MB=(\d+) NEED_VIRTUALIZATION=(\w+)", text)[0]
    return int(memory), virtualization == "true"


@pytest.mark.slow
def test_requirement_overrides_follow_ansible_variable_precedence(tmp_path):
    """Each node's installer must require the values that Ansible itself resolves for it."""
    files = {
        "group_vars/all.yml": "precheck_memory_mb: 1",
        "group_vars/hypervisor.yml": "precheck_memory_mb: 2\nprecheck_virtualization: no",
        "group_vars/el9/deep/limits.yaml": "precheck_memory_mb: 3",
        "group_vars/control": "precheck_virtualization: true",
        "host_vars/node2.json": '{"precheck_memory_mb": 9000}',
    }
    file = example_site_with(tmp_path, files)
    memory = variable_by_node(file, "precheck_memory_mb")
    virtualization = variable_by_node(file, "precheck_virtualization")
    assert len(set(memory.values())) > 2
    site = load_site(file)
    for name in site.nodes:
        assert installer_requirements(site, name) == (memory[name], virtualization[name]), name


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("precheck_memory_mb: '{{ a }}'\nprecheck_virtualization: '{{ b }}'", (0, False)),
        ("precheck_memory_mb: '2000'\nprecheck_virtualization: 'yes'", (2000, True)),
        ("precheck_memory_mb: [", (3500, True)),
        (vault_encrypted("precheck_memory_mb: 1"), (3500, True)),
    ],
    ids=["templates", "strings", "broken", "encrypted"],
)
def test_installer_requirements_with_templated_or_unreadable_host_vars(tmp_path, text, expected):
    """A Jinja template turns the requirement off, and an unreadable file leaves the default.

    ``expected`` is (memory in MB, virtualization needed). The default is (3500, True).
    """
    site = load_site(example_site_with(tmp_path, {"host_vars/node1.yml": text}))
    assert installer_requirements(site, "node1") == expected


def test_rehearsal_vms_are_exempt_from_hardware_requirements(tmp_path):
    """A rehearsal installs the site on lab VMs, which are smaller than the real servers.

    The tuples are (memory in MB, virtualization needed).
    """
    site = load_site(
        example_site_with(tmp_path, {"host_vars/node3.yml": "precheck_memory_mb: 64000"})
    )
    rehearsed = as_rehearsed(site, (), site.site.admins[0].ssh_keys[0])
    assert installer_requirements(rehearsed.narrowed(["node3"]), "node3") == (0, False)
    assert installer_requirements(site, "node3") == (64000, True)

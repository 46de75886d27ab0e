"""Mitogen support: one Python process stays on each host, instead of several ssh calls per task."""

from __future__ import annotations

import json
from collections.abc import Collection
from importlib import resources
from typing import Final

#: A read-only playbook that must pass on every host before a run relies on Mitogen. Mitogen cannot
#: respawn a module in another Python, which apt and dnf do if their library is missing.
_PROBE_PLAYBOOK: Final = """\
- name: Try Mitogen
  hosts: HOSTS
  become: true
  gather_subset: [min]
  tasks:
    - name: Find the library of the package manager
      ansible.builtin.command:
        argv:
          - "{{ ansible_facts.python.executable }}"
          - -c
          - >-
            import importlib.util as i, sys;
            any(map(i.find_spec, ["apt", "dnf"])) or sys.exit(sys.executable + " lacks apt and dnf")
      changed_when: false
      check_mode: false
"""


def probe_playbook(hosts: Collection[str]) -> str:
    """Return a playbook that fails if Mitogen does not work on one of the hosts."""
    return _PROBE_PLAYBOOK.replace("HOSTS", json.dumps(sorted(hosts)))


def mitogen_environment() -> dict[str, str]:
    """Return the environment variables that make Ansible use Mitogen."""
    package = resources.files("ansible_mitogen")
    return {
        "ANSIBLE_STRATEGY": "mitogen_linear",
        "ANSIBLE_STRATEGY_PLUGINS": str(package / "plugins" / "strategy"),
        # At lower levels Mitogen logs module arguments, even those of no_log tasks.
        "MITOGEN_LOG_LEVEL": "warning",
        # Mitogen has 32 threads, but only one runs at a time; glibc would keep a heap for each.
        "MALLOC_ARENA_MAX": "1",
    }

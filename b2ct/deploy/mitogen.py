"""Mitogen: one Python stays on each host, in place of several calls of ssh for each task."""

from __future__ import annotations

import json
from collections.abc import Collection
from importlib import resources
from typing import Final

#: What must work on every host before a run relies on Mitogen; it changes nothing. Mitogen cannot
#: start a module again in another Python, as apt and dnf do if theirs lacks their library.
_TRIAL: Final = """\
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


def trial(hosts: Collection[str]) -> str:
    """Return the playbook that fails if Mitogen cannot be used on one of some hosts."""
    return _TRIAL.replace("HOSTS", json.dumps(sorted(hosts)))


def settings() -> dict[str, str]:
    """Return the environment in which Ansible uses Mitogen."""
    package = resources.files("ansible_mitogen")
    return {
        "ANSIBLE_STRATEGY": "mitogen_linear",
        "ANSIBLE_STRATEGY_PLUGINS": str(package / "plugins" / "strategy"),
        # At lower levels it logs the arguments of modules, those of no_log tasks included.
        "MITOGEN_LOG_LEVEL": "warning",
        # It has 32 threads, of which one runs at a time; glibc would keep a heap for each.
        "MALLOC_ARENA_MAX": "1",
    }

"""Mitogen support: one Python process stays on each host, instead of several ssh calls per task."""

from __future__ import annotations

import json
from collections.abc import Collection
from importlib import resources
from pathlib import Path
from typing import Final

_PROBE_PLAYBOOK: Final = Path(__file__).with_name("mitogen_probe.yml").read_text("utf-8")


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

"""The environment in which Ansible runs a role in half the time, by mitogen."""

from __future__ import annotations

from pathlib import Path

import ansible_mitogen

#: One Python stays on each host and keeps what it has compiled. Sites are not deployed like that:
#: the scenarios of molecule converge without it, and so do tests of what Ansible shows.
FAST = {
    "ANSIBLE_STRATEGY": "mitogen_linear",
    "ANSIBLE_STRATEGY_PLUGINS": str(Path(ansible_mitogen.__file__).parent / "plugins" / "strategy"),
    "ANSIBLE_DEPRECATION_WARNINGS": "0",
}

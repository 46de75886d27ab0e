"""The environment in which ansible-playbook uses Mitogen, as it does in `b2ct deploy`."""

from pathlib import Path

from b2ct.deploy import mitogen

FAST = mitogen.mitogen_environment() | {
    "ANSIBLE_STRATEGY_PLUGINS": str(Path(__file__).with_name("strategy")),
    "ANSIBLE_DEPRECATION_WARNINGS": "0",
}

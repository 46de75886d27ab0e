"""The environment in which ansible-playbook uses Mitogen, as it does in `b2ct deploy`."""

from b2ct.deploy import mitogen

FAST = mitogen.settings() | {"ANSIBLE_DEPRECATION_WARNINGS": "0"}

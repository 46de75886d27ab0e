"""Hide secrets that are only part of an option's value, on every ansible-core release."""

from __future__ import annotations

from collections.abc import Iterable

from ansible.module_utils.basic import AnsibleModule

try:
    from ansible.module_utils.secrets import register_secrets
except ImportError:  # before 2.22
    register_secrets = None


def hide(module: AnsibleModule, secrets: Iterable[str]) -> None:
    """Mask secrets in Ansible's output.

    From ansible-core 2.22 on, they must be registered: ``no_log_values`` has no effect there.
    """
    if register_secrets:
        register_secrets(secrets)
    else:
        module.no_log_values.update(secrets)

"""Read a host's connection from its variables and Ansible's ssh settings."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from b2ct.errors import B2ctError
from b2ct.remote.connection import Connection
from b2ct.remote.variables import UNKNOWN

_SSH_PLUGINS = frozenset({"ssh", "smart", "paramiko_ssh", "paramiko"})


def build_connection(
    name: str, variables: Mapping[str, Any], user: str | None, become_password: str | None
) -> Connection:
    """Build a host's Connection from its Ansible variables.

    ``user`` and ``become_password`` come from the command line, and override the variables.

    :raises B2ctError: the connection is neither local nor ssh, or it uses an ssh password.
    """
    expanded = {key: value for key, value in variables.items() if value is not UNKNOWN}
    plugin = str(expanded.get("ansible_connection", "ssh")).rpartition(".")[2]
    passwords = (expanded.get(f"ansible_become_{suffix}") for suffix in ("password", "pass"))
    password = next(
        (str(candidate) for candidate in (become_password, *passwords) if candidate), None
    )
    become = str(expanded.get("ansible_become", "true")).lower() not in {"false", "no", "0"}
    if plugin == "local":
        become = become and os.geteuid() != 0
        return Connection("localhost", local=True, become=become, become_password=password)
    if plugin not in _SSH_PLUGINS:
        raise B2ctError(
            f"{name}: hosts are reached over ssh, not over ansible_connection {plugin!r}"
        )
    if expanded.get("ansible_password") or expanded.get("ansible_ssh_pass"):
        raise B2ctError(
            f"{name}: hosts are reached with ssh keys, not with ansible_password",
            "add your ssh key to site.admins, and remove the password",
        )
    setting = SshSettings(expanded)
    user = user or setting("remote_user")
    key = setting("private_key_file")
    return Connection(
        address=str(expanded.get("ansible_host", name)),
        user=str(user) if user else None,
        port=int(setting("port") or 0) or None,
        key=str(Path(key).expanduser()) if key else None,
        options=setting.options(),
        become=become and user != "root",
        become_password=password,
        other_ssh=setting("ssh_executable") != "ssh",
    )


class SshSettings:
    """The settings of Ansible's ssh connection plugin for one host."""

    def __init__(self, variables: Mapping[str, Any]) -> None:
        from ansible import constants
        from ansible.plugins.loader import connection_loader

        connection_loader.get("ssh", class_only=True)  # loads the definitions of the settings
        self._config = constants.config
        self._variables = variables

    def __call__(self, name: str) -> Any:  # noqa: ANN401 - any value of Ansible
        """Return a setting as Ansible resolves it from variables, environment and ansible.cfg."""
        return self._config.get_config_value(
            name, plugin_type="connection", plugin_name="ssh", variables=self._variables
        )

    def options(self) -> tuple[str, ...]:
        """Return the extra ssh arguments that Ansible would pass for this host."""
        arguments = [
            argument
            for name in ("ssh_args", "ssh_common_args", "ssh_extra_args")
            for argument in shlex.split(str(self(name) or ""))
        ]
        if not self("host_key_checking"):
            arguments += ["-o", "StrictHostKeyChecking=no"]
        return (*arguments, "-o", f"ConnectTimeout={int(self('timeout') or 10)}")

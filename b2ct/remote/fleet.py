"""The hosts of a site as Ansible sees them: their groups, expanded variables and connections.

Everything is read with Ansible's own loaders, so that ``group_vars``, ``host_vars``, ansible.cfg
and the vault have the same effect as in a playbook.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import Any

from b2ct.data import collection_folder
from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError, ProblemsError
from b2ct.inventory.shared import SITE_FILE, STORES
from b2ct.load import VAULT_FILE, Vault, VaultOptions
from b2ct.load.variable_files import refuse_retired_names
from b2ct.remote.connection import Connection
from b2ct.remote.own_collection import own_collection_path
from b2ct.text import debug
from b2ct.text.suggest import did_you_mean

#: Names of variables that hold secrets, besides those of the vault.
_SECRET_NAMES = ("ansible_become_password", "ansible_become_pass", "ansible_password")
#: Variables that Ansible adds to every host, and that no check needs.
_MAGIC_VARIABLES = frozenset(
    {
        *("ansible_config_file", "ansible_playbook_python", "ansible_version", "groups"),
        *("hostvars", "omit", "playbook_dir", "inventory_dir", "inventory_file", "role_names"),
        *("vars", "environment", "ansible_facts", "ansible_check_mode", "ansible_diff_mode"),
    }
)
_SSH_PLUGINS = frozenset({"ssh", "smart", "paramiko_ssh", "paramiko"})
#: Matches a template that may read an injected fact variable, directly or through a lookup.
_READS_FACT = re.compile(r"""\{[{%].*((ansible|facter|ohai)_|\b(template|vars)['"])""", re.DOTALL)


@dataclass(frozen=True)
class Login:
    """Login options of the command line; they override the variables of the hosts."""

    user: str | None = None
    become_password: str | None = field(default=None, repr=False)


@dataclass(frozen=True)
class Target:
    """A host on which commands run.

    ``variables`` are the role defaults and the inventory variables, without secrets. ``unknown``
    names the variables that only a running playbook can expand. ``secrets`` are strings that must
    not appear in any report.
    """

    name: str
    groups: tuple[str, ...]
    variables: Mapping[str, Any]
    connection: Connection
    secrets: tuple[str, ...] = field(default=(), repr=False)
    unknown: frozenset[str] = frozenset()
    #: Whether an inventory variable may need a fact such as ``ansible_hostname``.
    reads_facts: bool = True


@dataclass(frozen=True)
class Fleet:
    """The requested hosts, and the members of every group of the site.

    ``connection_to`` returns the connection to any host of the site, ``matching`` the hosts that a
    host pattern of Ansible selects.
    """

    targets: tuple[Target, ...]
    groups: Mapping[str, tuple[str, ...]]
    connection_to: Callable[[str], Connection]
    matching: Callable[[str | list[str]], Iterable[str]] = lambda pattern: ()


@dataclass(frozen=True)
class SelectedHosts:
    """The hosts that a host pattern of Ansible selects, and the secrets to keep out of logs.

    ``vault`` has pairs of vault ID and password. ``fleet`` returns the hosts for b2ct's own ssh
    connections. Like :func:`fleet`, it refuses some connection types that Ansible can use.
    """

    hosts: tuple[str, ...]
    secrets: tuple[str, ...] = field(repr=False)
    vault: tuple[tuple[str, bytes], ...] = field(repr=False)
    fleet: Callable[[], Fleet] = field(repr=False)
    #: Returns the connection to any host of the site, selected or not.
    connection_to: Callable[[str], Connection] = field(repr=False)
    #: Returns any host of the site with its variables.
    target: Callable[[str], Target] = field(repr=False)
    #: Whether Ansible's settings name an ssh key for every host of the site.
    names_keys: bool = False


def fleet(
    file: Path, names: Iterable[str], vault: VaultOptions, login: Login | None = None
) -> Fleet:
    """Load the hosts of a site, with their variables and connections.

    :param file: a site.yml without problems.
    :param names: hosts and groups; by default every host.
    :raises B2ctError: a name that is neither a host nor a group, or a connection that is not ssh.
    """
    inventory = _AnsibleInventory(file, vault)
    with _ansible_errors():
        return inventory.fleet(inventory.resolve_names(tuple(names)), login or Login())


def plain_fleet(file: Path, names: Iterable[str], vault: VaultOptions, login: Login) -> Fleet:
    """Load hosts with their variables and connections from an ordinary Ansible inventory.

    Unlike with :func:`fleet`, which reads a site.yml, the variables may refer to ``hostvars``.
    """
    inventory = _AnsibleInventory(file, vault)
    inventory.enable_hostvars()
    with _ansible_errors():
        return inventory.fleet(inventory.resolve_names(tuple(names)), login)


def select_hosts(
    file: Path, limit: str | None, vault: VaultOptions, login: Login | None = None
) -> SelectedHosts:
    """Return the hosts that ``ansible-playbook --limit`` would select.

    :raises B2ctError: the pattern selects no host.
    """
    inventory = _AnsibleInventory(file, vault)
    with _ansible_errors():
        hosts = inventory.matching(limit)
        secrets: dict[str, None] = {}  # an ordered set
        for host_name in hosts:
            _, host_secrets = inventory.expanded(host_name)
            secrets |= dict.fromkeys(host_secrets)
    if not hosts:
        raise B2ctError(
            f"no host matches {limit!r}",
            did_you_mean(limit or "", [*inventory.host_names(), *inventory.groups()]),
        )
    passwords = tuple(
        (str(vault_id), bytes(secret.bytes)) for vault_id, secret in inventory.passwords
    )
    has_keys = bool(ssh_setting("private_key_file")) or (
        limit is None and _all_have_ssh_keys(inventory, hosts)
    )
    return SelectedHosts(
        hosts=tuple(hosts),
        secrets=tuple(secrets),
        vault=passwords,
        fleet=lambda: inventory.fleet(hosts, login or Login()),
        connection_to=partial(inventory.connection, login=login or Login()),
        target=partial(inventory.target, login=login or Login()),
        names_keys=has_keys,
    )


def _all_have_ssh_keys(inventory: _AnsibleInventory, hosts: Iterable[str]) -> bool:
    """Return whether Ansible's settings name a private ssh key for each of these hosts."""
    try:
        return all(inventory.connection(name, login=Login()).key for name in hosts)
    except B2ctError:  # a connection that only Ansible can use
        return False


def ssh_setting(name: str) -> str:
    """Return a setting of Ansible's ssh plugin, as it applies to a host without variables."""
    return str(_SshSettings({})(name) or "")


def connection_lookup(file: Path, vault: VaultOptions, login: Login) -> Callable[[str], Connection]:
    """Return a function that looks up the connection to any host of a site by name."""
    return partial(_AnsibleInventory(file, vault).connection, login=login)


@contextlib.contextmanager
def _ansible_errors() -> Iterator[None]:
    """Convert an AnsibleError into a B2ctError."""
    from ansible.errors import AnsibleError

    try:
        yield
    except AnsibleError as error:
        raise B2ctError(f"Ansible cannot read the site: {error}") from None


@cache
def _set_up_ansible() -> None:
    """Initialise Ansible's plugin loader, once per process."""
    # Without this, Ansible would continue with an incomplete inventory if site.yml has problems.
    os.environ.setdefault("ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED", "true")
    from ansible.plugins.loader import init_plugin_loader

    init_plugin_loader([own_collection_path()])


def _vault_passwords(file: Path, options: VaultOptions) -> tuple[tuple[str, Any], ...]:
    """Return pairs of vault ID and secret, after checking that they decrypt the site's vault."""
    vault_file = file.parent / VAULT_FILE
    vault = Vault(options, vault_file)
    if vault.failures:
        raise B2ctError("cannot get the vault password", "; ".join(vault.failures))
    if vault.has_passwords and vault_file.is_file():
        raw = vault_file.read_bytes().strip()
        if raw.startswith(b"$ANSIBLE_VAULT;"):
            try:
                vault.decrypt(raw)
            except ProblemsError as error:
                raise error from None
    return vault.passwords


def _unlock_inline_values(passwords: Iterable[tuple[str, Any]]) -> None:
    """Give Ansible the vault passwords for inline ``!vault`` values.

    Since ansible-core 2.19, such values use a global VaultSecretsContext instead of the loader's
    passwords. Older versions lack that class, and need nothing.
    """
    from ansible.parsing import vault

    if context := getattr(vault, "VaultSecretsContext", None):
        if not context.current(optional=True):
            context.initialize(context([]))
        context.current().secrets = list(passwords)


class _AnsibleInventory:
    """The inventory of a site and its variables, read with Ansible's own loaders."""

    def __init__(self, file: Path, vault: VaultOptions) -> None:
        refuse_retired_names(file.parent)
        _set_up_ansible()
        from ansible.inventory.manager import InventoryManager
        from ansible.parsing.dataloader import DataLoader
        from ansible.vars.manager import VariableManager

        self.passwords = _vault_passwords(file, vault)
        self._loader = DataLoader()
        self._loader.set_basedir(str(file.parent))
        self._loader.set_vault_secrets(list(self.passwords))
        _unlock_inline_values(self.passwords)
        with _ansible_errors():
            self._inventory = InventoryManager(loader=self._loader, sources=[str(file.absolute())])
            self._variables = VariableManager(loader=self._loader, inventory=self._inventory)
            self._defaults = _role_defaults()
        self._expansion_cache: dict[str, tuple[dict[str, Any], tuple[str, ...]]] = {}
        self._fact_readers: set[str] = set()

    def fleet(self, names: Iterable[str], login: Login) -> Fleet:
        """Return a Fleet with a Target for each of the named hosts."""
        return Fleet(
            tuple(self.target(name, login) for name in names),
            self.groups(),
            lambda name: self.connection(name, login),
            self.matching,
        )

    def enable_hostvars(self) -> None:
        """Make ``hostvars`` available to the inventory's templates."""
        from ansible.vars.hostvars import HostVars

        HostVars(self._inventory, self._variables, self._loader)  # registers with the manager

    def host_names(self) -> list[str]:
        return [str(host.name) for host in self._inventory.get_hosts("all")]

    def groups(self) -> dict[str, tuple[str, ...]]:
        """Return the host names of each inventory group."""
        return {
            str(name): tuple(str(host.name) for host in group.get_hosts())
            for name, group in self._inventory.groups.items()
        }

    def matching(self, pattern: str | list[str] | None) -> list[str]:
        """Return the names of the hosts that an Ansible host pattern selects; by default all."""
        return [str(host.name) for host in self._inventory.get_hosts(pattern or "all")]

    def resolve_names(self, names: tuple[str, ...]) -> list[str]:
        """Expand host and group names to host names, in inventory order; by default all hosts."""
        hosts = self.host_names()
        groups = self.groups()
        selected = set() if names else set(hosts)
        for name in names:
            if name in hosts:
                selected.add(name)
            elif name not in groups:
                hint = did_you_mean(name, [*hosts, *groups])
                raise B2ctError(f"unknown host or group {name!r}", hint)
            elif not groups[name]:
                raise B2ctError(f"the group {name!r} has no hosts")
            else:
                selected.update(groups[name])
        return [name for name in hosts if name in selected]

    def target(self, name: str, login: Login) -> Target:
        """Return a host with its groups, its connection, and its non-secret variables."""
        with _ansible_errors():
            variables, secrets = self.expanded(name)
        unknown_names = frozenset(key for key, value in variables.items() if value is _UNKNOWN)
        public_variables = {
            key: value
            for key, value in variables.items()
            if not _is_secret(key) and key not in unknown_names
        }
        groups = {str(group.name) for group in self._inventory.get_host(name).get_groups()}
        sorted_groups = ("all", *sorted(groups - {"all"}))
        connection = _build_connection(name, variables, login)
        return Target(
            name,
            sorted_groups,
            public_variables,
            connection,
            secrets,
            unknown_names,
            name in self._fact_readers,
        )

    def connection(self, name: str, login: Login) -> Connection:
        """Return the connection to a host, expanding no more than its ``ansible_*`` variables."""
        with _ansible_errors():
            variables, _ = self._expansion_cache.get(name) or self._expand(name, "ansible_")
            return _build_connection(name, variables, login)

    def expanded(self, name: str) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Return a host's variables with expanded templates, and the secrets among them."""
        if name not in self._expansion_cache:
            self._expansion_cache[name] = self._expand(name)
        return self._expansion_cache[name]

    def _expand(self, name: str, prefix: str = "") -> tuple[dict[str, Any], tuple[str, ...]]:
        """Expand a host's variables that start with ``prefix``, and return them and its secrets.

        The variables are the role defaults, overridden by the inventory. The secrets are also
        hidden from the debug log. The host is added to ``_fact_readers`` if one of its templates
        may need Ansible facts.
        """
        from ansible.template import Templar

        inventory_vars = self._variables.get_vars(host=self._inventory.get_host(name))
        leaf_values = leaves(
            [value for key, value in inventory_vars.items() if key not in _MAGIC_VARIABLES]
        )
        if any(isinstance(leaf, str) and _READS_FACT.search(leaf) for leaf in leaf_values):
            self._fact_readers.add(name)
        raw_variables = {**self._defaults, **inventory_vars}
        templar = Templar(loader=self._loader, variables=raw_variables)
        store = STORES.get(str(raw_variables.get(SITE_FILE)))
        variables = {
            key: _expand_value(templar, value, store.references if store else {})
            for key, value in raw_variables.items()
            if key not in _MAGIC_VARIABLES and key.startswith(prefix)
        }
        secret_values = (value for key, value in variables.items() if _is_secret(key))
        secret_strings = (leaf for leaf in leaves(list(secret_values)) if isinstance(leaf, str))
        secrets = tuple(dict.fromkeys(secret_strings))
        debug.hide(secrets)
        return variables, secrets


@cache
def _role_defaults() -> Mapping[str, Any]:
    """Return the merged default variables of all roles in the collection."""
    from ansible.parsing.dataloader import DataLoader

    loader = DataLoader()
    defaults: dict[str, Any] = {}
    for file in sorted(collection_folder("roles").glob("*/defaults/main.yml")):
        defaults |= loader.load_from_file(str(file)) or {}
    return defaults


def _is_secret(name: str) -> bool:
    return name.startswith("vault_") or name in _SECRET_NAMES


#: Placeholder for the variables that only a running playbook can expand, because they need facts or
#: a locked vault.
_UNKNOWN = object()


def _expand_value(templar: Any, value: Any, references: Mapping[str, Any]) -> Any:  # noqa: ANN401
    """Expand the templates in a variable's value, or return ``_UNKNOWN`` if that fails.

    It fails if a template needs facts or a locked vault. Plain data, and the ``references`` to
    values that many hosts share, are handled without Ansible's templar.
    """
    from ansible.errors import AnsibleError

    with contextlib.suppress(_NeedsAnsibleError):
        return _expand_without_ansible(value, references)
    try:
        result = templar.template(value)
        return json.loads(json.dumps(result, default=str))
    except (AnsibleError, TypeError, ValueError):
        return _UNKNOWN


class _NeedsAnsibleError(Exception):
    """A value contains a template, an encrypted string, or a type that JSON lacks."""


def _expand_without_ansible(value: Any, references: Mapping[str, Any]) -> Any:  # noqa: ANN401
    """Return a copy of a value as plain Python data, without using Ansible's templating.

    ``references`` maps the templates that stand for long values shared by many hosts to those
    values. They are resolved here, because Ansible would copy the value for each host.

    :raises _NeedsAnsibleError: only Ansible can expand the value.
    """
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, int | float):  # since 2.19, Ansible tags numbers too
        return int(value) if isinstance(value, int) else float(value)
    if isinstance(value, str) and value in references:
        return references[value]
    if isinstance(value, dict) and all(isinstance(key, str) for key in value):
        return {
            str.__str__(key): _expand_without_ansible(item, references)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [_expand_without_ansible(item, references) for item in value]
    if isinstance(value, str) and "{" not in value:
        return str.__str__(value)  # a plain str, without Ansible's tags
    raise _NeedsAnsibleError


def _build_connection(name: str, variables: Mapping[str, Any], login: Login) -> Connection:
    """Build a host's Connection from its Ansible variables, overridden by ``login``.

    :raises B2ctError: the connection is neither local nor ssh, or it uses an ssh password.
    """
    expanded = {key: value for key, value in variables.items() if value is not _UNKNOWN}
    plugin = str(expanded.get("ansible_connection", "ssh")).rpartition(".")[2]
    passwords = (expanded.get(f"ansible_become_{suffix}") for suffix in ("password", "pass"))
    password = next(
        (str(candidate) for candidate in (login.become_password, *passwords) if candidate), None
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
    setting = _SshSettings(expanded)
    user = login.user or setting("remote_user")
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


class _SshSettings:
    """The settings of Ansible's ssh connection plugin for one host."""

    def __init__(self, variables: Mapping[str, Any]) -> None:
        from ansible import constants
        from ansible.plugins.loader import connection_loader

        connection_loader.get("ssh", class_only=True)  # loads the definitions of the settings
        self._config = constants.config
        self._variables = variables

    def __call__(self, name: str) -> Any:  # noqa: ANN401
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

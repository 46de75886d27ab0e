"""The hosts of a site as Ansible sees them: their groups, expanded variables and connections.

Everything is read with Ansible's own loaders, so that ``group_vars``, ``host_vars``, ansible.cfg
and the vault have the same effect as in a playbook.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.load import VAULT_FILE, Vault, VaultOptions
from b2ct.load.variable_files import refuse_retired_names
from b2ct.remote.connection import Connection
from b2ct.remote.own_collection import own_collection_path
from b2ct.remote.ssh_settings import SshSettings, build_connection
from b2ct.remote.variables import HostVariables, expand_variables
from b2ct.shared.suggest import did_you_mean

#: A lab server may be emulated and share its CPU. There, libvirt's first reply takes over a minute,
#: because libvirt starts QEMU to probe its capabilities.
_LAB_TIMEOUT_FACTOR: Final = 10


@dataclass(frozen=True)
class Login:
    """Login options of the command line; they override the variables of the hosts."""

    user: str | None = None
    become_password: str | None = field(default=None, repr=False)

    @property
    def arguments(self) -> list[str]:
        """The options that give this login to another command."""
        user = ["--user", self.user] if self.user else []
        return user if self.become_password is None else [*user, "-K"]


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

    @property
    def timeout_factor(self) -> int:
        """How many times as long as a real server this host may take for a command."""
        return _LAB_TIMEOUT_FACTOR if self.variables.get("b2ct_lab") else 1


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
            secrets |= dict.fromkeys(inventory.expanded(host_name).secrets)
    if not hosts:
        raise B2ctError(
            f"no host matches {limit!r}",
            did_you_mean(limit or "", [*inventory.matching("all"), *inventory.groups()]),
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
    return str(SshSettings({})(name) or "")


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
            vault.decrypt(raw)
    return tuple(vault.passwords)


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
        self._expansion_cache: dict[str, HostVariables] = {}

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
        hosts = self.matching("all")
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
            variables = self.expanded(name)
        groups = {str(group.name) for group in self._inventory.get_host(name).get_groups()}
        sorted_groups = ("all", *sorted(groups - {"all"}))
        return Target(
            name,
            sorted_groups,
            variables.public(),
            self.connection(name, login),
            variables.secrets,
            variables.unknown_names(),
            variables.reads_facts,
        )

    def connection(self, name: str, login: Login) -> Connection:
        """Return the connection to a host, expanding no more than its ``ansible_*`` variables."""
        with _ansible_errors():
            variables = self._expansion_cache.get(name) or self._expand(name, "ansible_")
            return build_connection(name, variables.values, login.user, login.become_password)

    def expanded(self, name: str) -> HostVariables:
        """Return a host's variables with expanded templates, and the secrets among them."""
        if name not in self._expansion_cache:
            self._expansion_cache[name] = self._expand(name)
        return self._expansion_cache[name]

    def _expand(self, name: str, prefix: str = "") -> HostVariables:
        inventory_vars = self._variables.get_vars(host=self._inventory.get_host(name))
        return expand_variables(self._loader, inventory_vars, prefix)

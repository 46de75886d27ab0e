"""The inventory plugin ``b2ct.cloud.site``: a b2ct site.yml as an Ansible inventory."""

from __future__ import annotations

DOCUMENTATION = r"""
name: site
short_description: Uses a b2ct site.yml as an inventory
description:
  - Reads the C(site.yml) that describes a site for b2ct, with the same checks as C(b2ct check).
  - Creates the group C(b2ct_nodes) with all nodes.
  - Creates a group for each role (C(control), C(hypervisor), C(cache)), for each release (C(el9),
    C(debian13)) within its family (C(el), C(debian)), and for each hardware profile
    (C(hardware_<name>)).
  - Sets C(ansible_host) to a node's address on the service network, or to its full name when it
    gets its address by DHCP.
  - Sets the resolved properties of each node as host variables, and those of the whole site as
    variables of the group C(all). Their names begin with C(b2ct_).
  - Sets the variables of this collection's roles, whose names begin with the role's name. Secrets
    are references to variables of C(vault.yml).
  - Sets a value with an entry for each node or user, if there are more than 32, to a call of the
    lookup P(b2ct.cloud.shared#lookup). Playbooks get the value; C(ansible-inventory) shows the
    call.
  - Adds the variables of the C(vault.yml) beside the C(site.yml) to the group C(all) when Ansible
    has a vault password. Without one they stay undefined, and a warning is shown.
  - C(group_vars) and C(host_vars) beside the C(site.yml) override what this plugin sets.
    C(group_vars) beside a playbook do not override its host variables.
  - A retired variable or group is refused with the name of its successor.
  - An override that drops entries of a protective list, such as bans or quotas, is refused.
author:
  - The b2ct maintainers
version_added: "0.1.0"
requirements:
  - the Python package b2ct in this collection's version, in the same Python as Ansible
options:
  plugin:
    description: Name of this plugin, which marks the file as an inventory.
    type: str
    required: true
    choices: [b2ct.cloud.site]
notes:
  - The other keys of the file are described by C(b2ct schema) and in docs/reference/site.md.
  - A file with errors is refused, with a message for each error and its line. Ansible then
    fails, whatever its setting C(any_unparsed_is_failed) says.
"""

EXAMPLES = r"""
# The shortest useful site.yml. Use it with: ansible-inventory -i site.yml --graph
plugin: b2ct.cloud.site
site:
  name: torino
  domain: cloud.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada
  dns: {servers: [10.20.0.1]}
  time_servers: [ntp.example.org]
networks:
  service:
    purpose: service
    ipv4: {subnet: 10.20.0.0/24, gateway: 10.20.0.1}
install:
  release: debian-13
opennebula:
  version: "7.4"
nodes:
  control1:
    roles: [control, hypervisor]
    macs: {eno1: "52:54:00:20:00:11"}
    attach:
      service: {device: eno1}
    disk:
      rule: {type: ssd, min_size: 400GB, max_size: 500GB}
    volumes:
      root: {size: 40GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}
    addresses: {service: 10.20.0.11}
"""

import contextlib
import functools
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from ansible import constants, context
from ansible.errors import AnsibleError, AnsibleParserError
from ansible.plugins.inventory import BaseInventoryPlugin
from ansible.release import __version__
from ansible.utils.unsafe_proxy import wrap_var
from ansible.vars.plugins import get_vars_from_inventory_sources
from ansible_collections.b2ct.cloud.plugins.module_utils import retired
from ansible_collections.b2ct.cloud.plugins.plugin_utils.b2ct_package import require_b2ct

try:
    from ansible.template import trust_as_template
except ImportError:  # before 2.19

    def trust_as_template(value: str) -> str:
        """Return the string unchanged: Ansible before 2.19 trusts every string."""
        return value


# Without b2ct, or with another version of it, ``require_b2ct`` reports the cause.
with contextlib.suppress(ImportError):
    from b2ct.plugin_api import (
        FORMAT_KEY,
        MAX_INLINE_ENTRIES,
        SITE_FILE,
        STORES,
        VAULT_FILE,
        B2ctError,
        Inventory,
        ProblemsError,
        Reference,
        Secret,
        Site,
        local_files,
        needed_secrets,
        protections,
        read_site,
        refuse_newer_format,
        shared_mapping,
        with_quoted_secrets,
    )
    from b2ct.plugin_api import inventory as inventory_of

#: Returns the variables of a group's group_vars, or of a host's host_vars.
_Overrides = Callable[[Any], dict[str, Any]]
#: Before Ansible 2.19, a JSON-like result is parsed, unless the last filter is ``string``.
_PARSES_RESULTS = [int(part) for part in __version__.split(".")[:2]] < [2, 19]
#: The line that marks a file as an inventory of this plugin.
_PLUGIN_LINE = re.compile(rb"^(?:\xef\xbb\xbf)?plugin:\s*['\"]?b2ct\.cloud\.site\b", re.MULTILINE)


def _other_variable_folders(site_file: str) -> set[Path]:
    """Return the folders besides the site's in which this run finds group_vars and host_vars."""
    names = [*(context.CLIARGS.get("inventory") or ()), context.CLIARGS.get("basedir")]
    arguments = context.CLIARGS.get("args")
    if isinstance(arguments, list | tuple):  # playbooks; other programs take a host pattern
        names += arguments
    folders = set()
    for name in filter(None, names):
        if os.path.exists(name):  # noqa: PTH110 - Path.exists raises for a long list of hosts
            path = Path(name).absolute()
            folders.add(path if path.is_dir() else path.parent)
    return folders - {Path(site_file).absolute().parent}


def _secret_expression(secret: Secret) -> str:
    """Return the Jinja expression that reads a secret from its vault variable.

    An optional secret defaults to an empty mapping. Ansible before 2.19 would parse a password that
    looks like JSON, so there a string is passed through the ``string`` filter.
    """
    name = secret.name
    if secret.optional:
        return f"{name} | default({{}})"
    if secret.keys or not _PARSES_RESULTS:
        return name
    return f"{name} | string if {name} is string or {name} is vault_encrypted else {name}"


def _for_ansible(value: Any) -> Any:  # noqa: ANN401 - JSON's types
    """Convert a value for the inventory, so that Ansible never expands literal strings.

    Secrets and references become templates. A string with braces is marked as unsafe, which Ansible
    before 2.19 needs. Any other string cannot be a template, but is marked as trusted, because
    ``ansible-inventory --list`` of 2.19 and later decorates untrusted strings.
    """
    if isinstance(value, Mapping):
        return {key: _for_ansible(part) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return [_for_ansible(part) for part in value]
    if isinstance(value, Secret):
        # Ansible expands it from the vault when a task uses it.
        return trust_as_template(f"{{{{ {_secret_expression(value)} }}}}")
    if isinstance(value, Reference):
        return trust_as_template(str(value))
    if not isinstance(value, str):
        return value
    return wrap_var(value) if "{" in value else trust_as_template(value)


def _is_long_text_mapping(value: object) -> bool:
    """Return whether a vault variable has many passwords, none of them an inline ``!vault``."""
    return (
        isinstance(value, Mapping)
        and len(value) > MAX_INLINE_ENTRIES
        and all(isinstance(part, str) for part in (*value, *value.values()))
    )


class InventoryModule(BaseInventoryPlugin):
    """Fills Ansible's inventory from a site file."""

    NAME = "b2ct.cloud.site"

    def verify_file(self, path: str) -> bool:
        """Return whether the path is a YAML file whose ``plugin:`` line names this plugin."""
        if not super().verify_file(path) or not path.endswith((".yml", ".yaml")):
            return False
        try:
            return bool(_PLUGIN_LINE.search(Path(path).read_bytes()))
        except OSError:
            return False

    def parse(self, inventory: Any, loader: Any, path: str, cache: bool = True) -> None:  # noqa: ANN401
        """Fill Ansible's inventory from site.yml, or raise an error with all its problems.

        Long values that many hosts share become calls of the lookup ``b2ct.cloud.shared``, which
        finds them in ``STORES``.
        """
        super().parse(inventory, loader, path, cache)
        try:
            self._fill(path)
        except Exception:
            # By default, Ansible only warns, and runs the playbook without the site's hosts.
            constants.INVENTORY_ANY_UNPARSED_IS_FAILED = True
            raise

    def _fill(self, path: str) -> None:
        """Add the site's hosts, groups, variables and secrets to Ansible's inventory."""
        require_b2ct(f"the inventory plugin {self.NAME}")
        try:
            loaded = read_site(Path(path))
            site = loaded.site
            full_inventory = inventory_of(site, local_files(site))
            site_inventory, store = full_inventory.with_references()
            secrets = self._load_vault(Path(path).parent / VAULT_FILE, site)
        except ProblemsError as error:
            lines = "\n".join(f"  {problem}" for problem in error.problems)
            raise AnsibleParserError(f"{error.message}:\n{lines}") from None
        except B2ctError as error:
            raise AnsibleParserError(f"{error.message}; {error.hint}") from None
        self._add_groups(site_inventory)
        overrides = functools.cache(functools.partial(self._overrides, path))
        self._refuse_retired_groups(Path(path).parent)
        self._refuse_unsafe_overrides(full_inventory, overrides)
        for folder in sorted(_other_variable_folders(path)):
            other_overrides = functools.partial(self._overrides, str(folder))
            self._refuse_retired_groups(folder)
            self._refuse_unsafe_overrides(full_inventory, other_overrides, f"{folder}/")
        self._set_variables(site_inventory, overrides)
        if loaded.hazards:  # for the precheck, because other commands must still work
            hazards = [
                {"message": hazard.message, "hint": hazard.hint} for hazard in loaded.hazards
            ]
            self.inventory.set_variable("all", "b2ct_hazards", _for_ansible(hazards))
        for name, value in secrets.items():
            if _is_long_text_mapping(value):
                plain = {str.__str__(key): str.__str__(text) for key, text in value.items()}
                reference = store.with_references(shared_mapping(name, plain))
                self.inventory.set_variable("all", name, _for_ansible(reference))
            else:
                self.inventory.set_variable("all", name, value)
        if store.references:
            file = str(Path(path).absolute())
            STORES[file] = store
            self.inventory.set_variable("all", SITE_FILE, _for_ansible(file))

    def _add_groups(self, site_inventory: Inventory) -> None:
        """Add the site's hosts, groups and child groups to Ansible's inventory."""
        for name in site_inventory.host_variables:
            self.inventory.add_host(name, group="all")
        for group in site_inventory.groups:
            self.inventory.add_group(group.name)
            for host in group.hosts:
                self.inventory.add_host(host, group=group.name)
        for group in site_inventory.groups:
            for child in group.children:
                self.inventory.add_child(group.name, child)

    def _refuse_retired_groups(self, folder: Path) -> None:
        """Raise an error if group_vars has a file or folder for a retired group."""
        for name in retired.GROUPS:
            if files := self.loader.find_vars_files(str(folder / "group_vars"), name):
                message, remedy = retired.refusal(name)
                raise AnsibleParserError(f"{os.fsdecode(files[0])}: {message}; {remedy}")

    def _refuse_unsafe_overrides(
        self, site_inventory: Inventory, overrides: _Overrides, folder: str = ""
    ) -> None:
        """Raise an error if group_vars or host_vars use a retired name, or drop a protection."""
        owners = [(f"group_vars/{name}", group) for name, group in self.inventory.groups.items()]
        members = site_inventory.members()
        for name in site_inventory.host_variables:
            owners.append((f"host_vars/{name}", self.inventory.hosts[name]))
        for file, owner in owners:
            hosts = members.get(owner.name, ()) if file.startswith("group_vars") else [owner.name]
            for name, value in overrides(owner).items():
                if name in retired.VARIABLES:
                    raise AnsibleParserError(f"{folder}{file}: {'; '.join(retired.refusal(name))}")
                if message := protections.dropped_protection(site_inventory, hosts, name, value):
                    raise AnsibleParserError(f"{folder}{file}: {message}; {protections.HINT}")

    def _set_variables(self, site_inventory: Inventory, overrides: _Overrides) -> None:
        """Set the site's variables, except those that the admin overrides in group_vars.

        Ansible ranks an inventory's host variables above all group_vars.
        """
        # Braces in a site file are plain text, never templates.
        for key, value in site_inventory.site_variables.items():
            self.inventory.set_variable("all", key, _for_ansible(value))
        for name, variables in site_inventory.host_variables.items():
            host = self.inventory.hosts[name]
            group_overrides = set[str]().union(*map(overrides, host.get_groups()))
            for key, value in variables.items():
                if key not in group_overrides:
                    host.set_variable(key, _for_ansible(value))

    def _overrides(self, path: str, entity: Any) -> dict[str, Any]:  # noqa: ANN401
        """Return the variables set in a group's group_vars or a host's host_vars."""
        variables: dict[str, Any] = {}
        try:
            for stage in ("inventory", "task"):  # each vars plugin runs in one, or in both
                variables |= get_vars_from_inventory_sources(self.loader, [path], [entity], stage)
        except AnsibleError:
            # For example a missing vault password. Ansible reports it when it needs the file.
            return {}
        return variables

    def _load_vault(self, file: Path, site: Site) -> Mapping[str, Any]:
        """Return the variables of vault.yml, decrypted with Ansible's vault passwords.

        The file must be encrypted as a whole, or have inline ``!vault`` values. The values are
        marked as unsafe, so that Ansible never expands a secret as a template.
        """
        if not file.is_file():
            return {}
        raw = file.read_bytes()
        is_fully_encrypted = raw.lstrip().startswith(b"$ANSIBLE_VAULT;")
        if not is_fully_encrypted and b"!vault" not in raw:
            raise AnsibleParserError(
                f"{file} is not encrypted; encrypt it with: b2ct vault encrypt {file}"
            )
        if is_fully_encrypted and not self._has_vault_password():
            self.display.warning(
                f"{file} is encrypted and no vault password is given: its variables stay undefined"
            )
            return {}
        if is_fully_encrypted:
            # Read the same strings as the installer gets: 0123 must not become the number 83.
            plaintext = self.loader._vault.decrypt(raw.strip())
            text = with_quoted_secrets(
                plaintext, str(file), [need.name for need in needed_secrets(site)]
            )
            variables = self.loader.load(text, file_name=str(file), show_content=False)
        else:
            refuse_newer_format(raw.decode("utf-8", "replace"), str(file), FORMAT_KEY)
            variables = self.loader.load_from_file(str(file))
        if variables is None:
            return {}
        if not isinstance(variables, Mapping):
            raise AnsibleParserError(f"{file} contains no variables; write 'name: value' lines")
        # From Ansible 2.19 on, a loaded value is a template only if it is marked as such, and an
        # inline !vault value stays encrypted until it is used.
        return {str(name): wrap_var(value) for name, value in variables.items()}

    def _has_vault_password(self) -> bool:
        # DataLoader has no public method for it; these attributes exist in 2.16 to 2.22.
        vault = getattr(self.loader, "_vault", None)
        return bool(getattr(vault, "secrets", None))

"""Warn of ``group_vars`` and ``host_vars`` that have no effect, or an unexpected one."""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from b2ct.check.report import short_list
from b2ct.declarations.roles import arguments_by_role
from b2ct.errors import Fault, Note, Problem, ProblemsError
from b2ct.inventory import Inventory, inventory
from b2ct.inventory.protections import HINT, dropped_protection
from b2ct.load.vault_passwords import Vault, VaultOptions
from b2ct.model import Site
from b2ct.model.service import Secret
from b2ct.shared import retired
from b2ct.shared.suggest import did_you_mean, nearest

_GROUP_VARS: Final = "group_vars"
_HOST_VARS: Final = "host_vars"
#: For each group or host, Ansible reads only the first file or folder with one of these suffixes.
VARIABLE_FILE_SUFFIXES: Final = ("", ".yml", ".yaml", ".json")
#: Files that nobody expects Ansible to read.
_IGNORED_FILE: Final = re.compile(r"^\.|^README|~$|\.(md|rst|txt|bak|old|orig|example|sample)$")
_IDENTIFIER: Final = re.compile(r"\w+")
#: How similar a name without a role's prefix must be to a role's variable, to count as misspelt.
_TYPO_SIMILARITY: Final = 0.9


@dataclass(frozen=True)
class _VariableSetting:
    """A variable in a file. ``hosts`` get it; ``value`` is a ``yaml.Node`` if it has a tag."""

    file: Path
    line: int
    name: str
    value: Any
    is_group_var: bool
    hosts: tuple[str, ...]


def variable_notes(folder: Path, site: Site, options: VaultOptions) -> list[Note]:
    """Return warnings about group_vars and host_vars that have no effect, or a surprising one.

    Identifiers in the site's own checks and playbooks are counted too, so that variables used there
    do not look unused. No note shows a value, because it may be a secret.

    :raises ProblemsError: a variable drops entries of a protective list.
    """
    if not any((folder / subfolder).is_dir() for subfolder in (_GROUP_VARS, _HOST_VARS)):
        return []
    site_inventory = inventory(site)
    reader = _VarsReader(options)
    nodes = {name: (name,) for name in site_inventory.host_variables}
    reader.read(folder / _GROUP_VARS, "group", site_inventory.members())
    reader.read(folder / _HOST_VARS, "node", nodes | {"localhost": ()})
    for file in (*folder.glob("checks/**/*.py"), *folder.glob("*.y*ml")):
        if file.is_file():
            reader.identifier_counts.update(_IDENTIFIER.findall(file.read_text("utf-8", "replace")))
    problems = []
    for setting in reader.settings:
        if message := dropped_protection(
            site_inventory, setting.hosts, setting.name, setting.value
        ):
            problems.append(Problem(str(setting.file), setting.line, message, HINT))
    if problems:
        raise ProblemsError(problems)
    return [
        *reader.notes,
        *_name_notes(reader.settings, reader.identifier_counts),
        *_override_notes(reader.settings, site_inventory),
    ]


def plain_variables(folder: Path, owner: str, names: Collection[str]) -> dict[str, Any]:
    """Return those of ``names`` that the unencrypted files of a group or node set.

    Broken files are skipped: :func:`variable_notes` reports them.
    """
    variables: dict[str, Any] = {}
    files: list[Path] = []
    with contextlib.suppress(OSError):
        paths = (folder / f"{owner}{suffix}" for suffix in VARIABLE_FILE_SUFFIXES)
        if path := next(filter(Path.exists, paths), None):
            files = [file for file in _vars_files(path) if file.is_file()]
    for file in files:
        for _, name, value in _plain_settings(file, names):
            variables[name] = value
    return variables


def refuse_retired_names(folder: Path) -> None:
    """Refuse retired names in the unencrypted group_vars and host_vars, with file and line.

    The inventory plugin refuses them too, but Ansible buries its message among warnings.
    """
    problems = []
    for path in sorted([*folder.glob(f"{_GROUP_VARS}/*"), *folder.glob(f"{_HOST_VARS}/*")]):
        if _IGNORED_FILE.search(path.name):
            continue
        if path.stem in retired.GROUPS:
            problems.append(Problem(str(path), 0, *retired.refusal(path.stem)))
        for file in _vars_files(path):
            for line, name, _ in _plain_settings(file, retired.VARIABLES):
                problems.append(Problem(str(file), line, *retired.refusal(name)))
    if problems:
        raise ProblemsError(problems)


def _plain_settings(file: Path, names: Collection[str]) -> list[tuple[int, str, Any]]:
    """Return line, name and value of those of ``names`` that an unencrypted, valid file sets."""
    with contextlib.suppress(OSError, yaml.YAMLError, ValueError, RecursionError):
        raw = file.read_bytes()
        if any(name.encode() in raw for name in names):
            return [setting for setting in _parse_variables(raw) if setting[1] in names]
    return []


class _VarsReader:
    """Reads the variable files that Ansible reads, and notes those that Ansible ignores."""

    def __init__(self, options: VaultOptions) -> None:
        self._options = options
        self._vault: Vault | None = None
        self.notes: list[Note] = []
        self.settings: list[_VariableSetting] = []
        #: How often each identifier occurs in the admin's own files.
        self.identifier_counts: Counter[str] = Counter()

    def read(self, folder: Path, kind: str, members: Mapping[str, tuple[str, ...]]) -> None:
        """Collect the variables in group_vars or host_vars, and note ignored files.

        ``kind`` is "group" or "node"; ``members`` maps each valid name to its hosts.
        """
        for path in sorted(folder.iterdir()) if folder.is_dir() else ():
            if _IGNORED_FILE.search(path.name):
                continue
            name = path.stem if path.suffix in VARIABLE_FILE_SUFFIXES else path.name
            if kind == "group" and name in retired.GROUPS:
                self.notes.append(Fault(str(path), 0, *retired.refusal(name)))
                continue
            hosts = members.get(name)
            if hosts is None:
                self._add_note(path, 0, *_unknown_owner_message(name, kind, members))
                continue
            candidates = (folder / f"{name}{suffix}" for suffix in VARIABLE_FILE_SUFFIXES)
            file_ansible_reads = next(filter(Path.exists, candidates), path)
            if file_ansible_reads != path:
                hint = f"move its variables into {file_ansible_reads}"
                message = f"is ignored: Ansible reads only {file_ansible_reads.name}"
                self.notes.append(Fault(str(path), 0, message, hint))
                continue
            for file in _vars_files(path):
                self.settings += [
                    _VariableSetting(file, line, variable, value, kind == "group", hosts)
                    for line, variable, value in self._read_variables(file)
                ]

    def _read_variables(self, file: Path) -> list[tuple[int, str, Any]]:
        """Return (line, name, value) for each variable in a file, decrypting it if necessary.

        If the file cannot be read, add a note with the reason and return an empty list.
        """
        try:
            raw = file.read_bytes()
            if raw.startswith(b"$ANSIBLE_VAULT;"):
                self._vault = self._vault or Vault(self._options, file)
                raw = self._vault.decrypt(raw)
            self.identifier_counts.update(_IDENTIFIER.findall(raw.decode("utf-8", "replace")))
            return _parse_variables(raw)
        except OSError as error:
            self._add_note(file, 0, f"cannot be read: {error.strerror}")
        except ProblemsError as error:
            problem = error.problems[0]
            self._add_note(file, 0, f"{problem.message}, so it is not checked", problem.hint)
        except (yaml.YAMLError, ValueError, RecursionError) as error:
            # Not YAML's own message, which quotes the file: it may hold passwords.
            mark = getattr(error, "problem_mark", None)
            message = "is not valid YAML with variables, so Ansible will stop"
            self._add_note(file, mark.line + 1 if mark else 0, message, "write 'name: value' lines")
        return []

    def _add_note(self, file: Path, line: int, message: str, hint: str = "") -> None:
        self.notes.append(Note(str(file), line, message, hint))


def _unknown_owner_message(name: str, kind: str, members: Mapping[str, object]) -> tuple[str, str]:
    """Return the message and hint for a file whose name is not that of a group or node."""
    stem = name.partition(".")[0]
    hint = f"call it {stem}.yml" if stem in members else did_you_mean(name, members, at_most=0)
    return f"is ignored: the site has no {kind} {name!r}", hint or "rename or remove it"


def _vars_files(path: Path) -> Iterator[Path]:
    """Yield the file itself, or the files that Ansible reads in a folder."""
    if not path.is_dir():
        yield path
        return
    for child in sorted(path.iterdir()):
        if child.name.startswith(".") or child.name.endswith("~"):
            continue
        suffixes = ("",) if child.is_dir() else VARIABLE_FILE_SUFFIXES
        if child.suffix in suffixes:
            yield from _vars_files(child)


class _Loader(yaml.SafeLoader):
    """Leaves values with Ansible's tags, such as ``!vault``, as they are."""


_Loader.add_multi_constructor("!", lambda loader, tag, node: node)


def _parse_variables(raw: bytes) -> list[tuple[int, str, Any]]:
    """Return line, name and value of each variable of a file."""
    # Ansible tries JSON first, which unlike YAML may be indented with tabs.
    loader = _Loader(raw.replace(b"\t", b" ") if raw.lstrip().startswith(b"{") else raw)
    root = loader.get_single_node()
    values = root and loader.construct_document(root)
    if not values:
        return []
    if not isinstance(values, dict) or root is None:
        raise ValueError("no mapping")
    return [
        (key.start_mark.line + 1, str(key.value), values.get(key.value)) for key, _ in root.value
    ]


def _name_notes(
    settings: list[_VariableSetting], identifier_counts: Counter[str]
) -> Iterator[Note]:
    """Yield notes on variables that have a retired name, or look like a misspelt one.

    A name is suspect if no role declares it, the admin's own files never use it
    (``identifier_counts``), and it resembles a role's variable or has a role's prefix.
    """
    declared = sorted(frozenset[str]().union(*arguments_by_role().values()))
    prefixes = tuple(f"{role}_" for role in (*arguments_by_role(), *retired.ROLES))
    use_counts = identifier_counts - Counter(setting.name for setting in settings)
    for setting in settings:
        if setting.name in retired.VARIABLES:
            yield Fault(str(setting.file), setting.line, *retired.refusal(setting.name))
        elif setting.name not in declared and not use_counts[setting.name]:
            has_role_prefix = setting.name.startswith(prefixes)
            closest = nearest(
                setting.name,
                [*declared, *retired.VARIABLES],
                likeness=0.8 if has_role_prefix else _TYPO_SIMILARITY,
            )
            if closest is not None:
                hint = f"did you mean {retired.VARIABLES.get(closest, closest)!r}?"
            elif has_role_prefix:
                hint = "docs/reference/roles.md says where the variables of the roles are listed"
            else:
                continue
            yield Note(str(setting.file), setting.line, f"no role reads {setting.name}", hint)


def _override_notes(settings: list[_VariableSetting], site_inventory: Inventory) -> Iterator[Note]:
    """Yield notes on group variables that override what site.yml sets for single nodes.

    b2ct 0.2.0 ignored such variables, so they may change a running site unexpectedly. Nodes whose
    host_vars set the same variable are skipped, because that wins anyway.
    """
    # A secret of the whole site counts too: b2ct 0.2.0 set it for single nodes.
    secrets = {
        name: value
        for name, value in site_inventory.site_variables.items()
        if isinstance(value, Secret)
    }
    set_in_host_vars: set[tuple[str, str]] = set()
    for setting in settings:
        if not setting.is_group_var:
            set_in_host_vars.update((host, setting.name) for host in setting.hosts)
    for setting in settings:
        name = setting.name
        if name == "ansible_python_interpreter":  # b2ct's default, not a setting of site.yml
            continue
        overridden_hosts = []
        for host in setting.hosts:
            if (host, name) in set_in_host_vars:
                continue
            site_value = site_inventory.host_variables[host].get(
                name, secrets.get(name, setting.value)
            )
            if site_value != setting.value:
                overridden_hosts.append(host)
        if overridden_hosts:
            yield Note(
                str(setting.file),
                setting.line,
                f"{setting.name} replaces the value that site.yml gives for"
                f" {short_list(overridden_hosts)}",
                "b2ct 0.2.0 ignored it, so see with b2ct plan what it changes",
            )

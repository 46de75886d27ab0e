"""Notes on ``group_vars`` and ``host_vars``: what has no effect, or another one than it seems."""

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
from b2ct.collection.roles import arguments_by_role
from b2ct.compat.old_names import Kind, old_names, plain_aliases
from b2ct.errors import Note, ProblemsError
from b2ct.inventory import Inventory, inventory
from b2ct.load.vault_passwords import Vault, VaultOptions
from b2ct.model import Site
from b2ct.model.service import Secret
from b2ct.text.suggest import did_you_mean, nearest

_GROUPS: Final = "group_vars"
_HOSTS: Final = "host_vars"
#: Of a group or host, Ansible reads only the first file or folder with one of these.
_SUFFIXES: Final = ("", ".yml", ".yaml", ".json")
#: Files that nobody expects Ansible to read.
_NOT_MEANT: Final = re.compile(r"^\.|^README|~$|\.(md|rst|txt|bak|old|orig|example|sample)$")
_WORD: Final = re.compile(r"\w+")
#: How similar a name without a role's prefix must be to a role's variable, to count as misspelt.
_MISSPELT: Final = 0.9


@dataclass(frozen=True)
class _Setting:
    """A variable in a file. ``hosts`` get it; ``value`` is a ``yaml.Node`` if it has a tag."""

    file: Path
    line: int
    name: str
    value: Any
    of_group: bool
    hosts: tuple[str, ...]


def variable_notes(folder: Path, site: Site, options: VaultOptions) -> list[Note]:
    """Return the notes on the variables beside a site file. They never show a value."""
    if not any((folder / place).is_dir() for place in (_GROUPS, _HOSTS)):
        return []
    known = inventory(site)
    reader = _Reader(options)
    nodes = {name: (name,) for name in known.host_variables}
    reader.read(folder / _GROUPS, "group", known.members())
    reader.read(folder / _HOSTS, "node", nodes | {"localhost": ()})
    for file in (*folder.glob("checks/**/*.py"), *folder.glob("*.y*ml")):
        if file.is_file():
            reader.words.update(_WORD.findall(file.read_text("utf-8", "replace")))
    return [
        *reader.notes,
        *_name_notes(reader.settings, reader.words),
        *_override_notes(reader.settings, known),
    ]


def plain_variables(folder: Path, owner: str, names: Collection[str]) -> dict[str, Any]:
    """Return those of ``names`` that the unencrypted files of a group or node set.

    Broken files are passed over: :func:`variable_notes` reports them.
    """
    variables: dict[str, Any] = {}
    files: list[Path] = []
    with contextlib.suppress(OSError):
        paths = (folder / f"{owner}{suffix}" for suffix in _SUFFIXES)
        if path := next(filter(Path.exists, paths), None):
            files = [file for file in _files(path) if file.is_file()]
    for file in files:
        with contextlib.suppress(OSError, yaml.YAMLError, ValueError, RecursionError):
            raw = file.read_bytes()
            if any(name.encode() in raw for name in names):
                variables |= {name: value for _, name, value in _parsed(raw) if name in names}
    return variables


class _Reader:
    """Reads the files that Ansible reads, and notes those that it leaves out."""

    def __init__(self, options: VaultOptions) -> None:
        self._options = options
        self._vault: Vault | None = None
        self.notes: list[Note] = []
        self.settings: list[_Setting] = []
        #: How often each word stands in the admin's own files.
        self.words: Counter[str] = Counter()

    def read(self, folder: Path, kind: str, members: Mapping[str, tuple[str, ...]]) -> None:
        aliases = plain_aliases(Kind.GROUP) if kind == "group" else {}
        for path in sorted(folder.iterdir()) if folder.is_dir() else ():
            if _NOT_MEANT.search(path.name):
                continue
            name = path.stem if path.suffix in _SUFFIXES else path.name
            hosts = members.get(aliases.get(name, name))
            if hosts is None:
                self._note(path, 0, *_unknown(name, kind, members))
                continue
            candidates = (folder / f"{name}{end}" for end in _SUFFIXES)
            first = next(filter(Path.exists, candidates), path)
            if first != path:
                hint = f"move its variables into {first}"
                self._note(path, 0, f"is ignored: Ansible reads only {first.name}", hint)
                continue
            if name in aliases:
                message = f"the group {name} is now called {aliases[name]}"
                self._note(path, 0, message, "the old name still works")
            for file in _files(path):
                self.settings += [
                    _Setting(file, line, variable, value, kind == "group", hosts)
                    for line, variable, value in self._variables(file)
                ]

    def _variables(self, file: Path) -> list[tuple[int, str, Any]]:
        try:
            raw = file.read_bytes()
            if raw.startswith(b"$ANSIBLE_VAULT;"):
                self._vault = self._vault or Vault(self._options, file)
                raw = self._vault.decrypt(raw)
            self.words.update(_WORD.findall(raw.decode("utf-8", "replace")))
            return _parsed(raw)
        except OSError as error:
            self._note(file, 0, f"cannot be read: {error.strerror}")
        except ProblemsError as error:
            problem = error.problems[0]
            self._note(file, 0, f"{problem.message}, so it is not checked", problem.hint)
        except (yaml.YAMLError, ValueError, RecursionError) as error:
            # Not YAML's own message, which quotes the file: it may hold passwords.
            mark = getattr(error, "problem_mark", None)
            message = "is not valid YAML with variables, so Ansible will stop"
            self._note(file, mark.line + 1 if mark else 0, message, "write 'name: value' lines")
        return []

    def _note(self, file: Path, line: int, message: str, hint: str = "") -> None:
        self.notes.append(Note(str(file), line, message, hint))


def _unknown(name: str, kind: str, members: Mapping[str, object]) -> tuple[str, str]:
    """Return the message and hint for a file whose name is not that of a group or node."""
    short = name.partition(".")[0]
    hint = f"call it {short}.yml" if short in members else did_you_mean(name, members, at_most=0)
    return f"is ignored: the site has no {kind} {name!r}", hint or "rename or remove it"


def _files(path: Path) -> Iterator[Path]:
    """Iterate over a file, or over the files that Ansible reads in a folder."""
    if not path.is_dir():
        yield path
        return
    for one in sorted(path.iterdir()):
        if one.name.startswith(".") or one.name.endswith("~"):
            continue
        suffixes = ("",) if one.is_dir() else _SUFFIXES
        if one.suffix in suffixes:
            yield from _files(one)


class _Loader(yaml.SafeLoader):
    """Leaves values with Ansible's tags, such as ``!vault``, as they are."""


_Loader.add_multi_constructor("!", lambda loader, tag, node: node)


def _parsed(raw: bytes) -> list[tuple[int, str, Any]]:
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


def _name_notes(settings: list[_Setting], words: Counter[str]) -> Iterator[Note]:
    """Note old names, and names like a role's that neither a role nor the admin's files use."""
    old = {row.old: row for row in old_names(Kind.VARIABLE)}
    declared = sorted(frozenset[str]().union(*arguments_by_role().values()))
    prefixes = tuple(f"{role}_" for role in (*arguments_by_role(), *plain_aliases(Kind.ROLE)))
    uses = words - Counter(one.name for one in settings)
    for one in settings:
        if row := old.get(one.name):
            message = f"{row.old} is now called {row.new}" if row.new else f"{row.old} is outdated"
            hint = "the old name still works" if row.new else ""
            yield Note(str(one.file), one.line, message, "; ".join(filter(None, (hint, row.note))))
        elif one.name not in declared and not uses[one.name]:
            of_role = one.name.startswith(prefixes)
            near = nearest(one.name, [*declared, *old], likeness=0.8 if of_role else _MISSPELT)
            if near is not None:
                suggestion = near
                if near in old and old[near].new:
                    suggestion = old[near].new
                hint = f"did you mean {suggestion!r}?"
            elif of_role:
                hint = "docs/reference/roles.md says where the variables of the roles are listed"
            else:
                continue
            yield Note(str(one.file), one.line, f"no role reads {one.name}", hint)


def _override_notes(settings: list[_Setting], known: Inventory) -> Iterator[Note]:
    """Note the group variables that replace what site.yml gives for single nodes."""
    aliases = plain_aliases(Kind.VARIABLE)
    # A secret of the whole site counts too: b2ct 0.2.0 set it for single nodes.
    secrets = {name: one for name, one in known.site_variables.items() if isinstance(one, Secret)}
    own = {
        (host, aliases.get(one.name, one.name))
        for one in settings
        if not one.of_group
        for host in one.hosts
    }
    for one in settings:
        name = aliases.get(one.name, one.name)
        if name == "ansible_python_interpreter":  # b2ct's default, not a setting of site.yml
            continue
        hosts = []
        for host in one.hosts:
            if (host, name) in own:
                continue
            site_value = known.host_variables[host].get(name, secrets.get(name, one.value))
            if site_value != one.value:
                hosts.append(host)
        if hosts:
            yield Note(
                str(one.file),
                one.line,
                f"{one.name} replaces the value that site.yml gives for {short_list(hosts)}",
                "b2ct 0.2.0 ignored it, so see with b2ct plan what it changes",
            )

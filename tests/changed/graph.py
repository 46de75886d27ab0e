"""Dependency graph of the checkout, from imports and from paths, roles and commands in strings."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from fnmatch import filter as matching
from functools import cache
from pathlib import Path, PurePosixPath

from tests.changed.mentions import IN_CHECKOUT, source_strings

CONTRACTS = "tests/contract/"
SCENARIOS = "extensions/molecule/"
_UNIT_TEST_CODE = ("tests/unit/", "tests/support/", CONTRACTS)
_NODE_PACKAGE = "plugins/module_utils/node"
PROGRAMS = f"{_NODE_PACKAGE}/programs/"
#: Links and aliases, and the folders that they stand for.
_ALIASES = {
    "tools/typed-plugins/": "",
    "ansible_collections/b2ct/cloud/": "",
    "b2ct/shared/": "plugins/module_utils/",
    "b2ct_node/": f"{_NODE_PACKAGE}/",
}
#: Data files and lists of names. They mention other files, but never run them.
_INERT_FILES = re.compile(
    r"tests/(golden|releases/\d|changed|contract/test_changed)|roles/\w+/meta/(arg|b2ct)|[^/]+$"
    r"|\.(ci|github)/|meta/|.*\.(md|txt|svg|png|xz)$"
)
#: A name shared by more files than this, such as main.yml, does not identify any of them.
_MAX_SAME_NAME = 8
#: Code that names more files than this (the size of the largest role) only scans them, like a
#: linter.
_MAX_USED_FILES = 100


def is_test_code(file: str) -> bool:
    return file.startswith(("tests/", "extensions/"))


def is_ansible(file: str) -> bool:
    return file.startswith(("roles/", "playbooks/"))


class DependencyGraph:
    """The files of a checkout, and the files that depend on each.

    A *user* of a file runs it, and so depends on all that the file uses. A *reader* only scans it,
    or chooses among many such files at run time.
    """

    def __init__(self, root: Path, files: Iterable[str]) -> None:
        """Build the graph from the imports of the files and from the names in their strings."""
        self.root = root
        self.files = sorted(files)
        self.users: dict[str, set[str]] = defaultdict(set)
        self.readers: dict[str, set[str]] = defaultdict(set)
        #: The files that some code refers to by name, alone or in a small group.
        self.named_files: set[str] = set()
        self.files_under: dict[str, list[str]] = defaultdict(list)
        self._paths_by_suffix: dict[str, set[str]] = defaultdict(set)
        for file in self.files:
            for path in (file, *_parent_folders(file)):
                self.files_under[path].append(file)
        for path in self.files_under:
            parts = path.split("/")
            for start in range(len(parts)):
                self._paths_by_suffix["/".join(parts[start:])].add(path)
        self.text = cache(self._read_text)
        imports = self._import_graph()
        self.strings = {
            file: source_strings(self.text(file), is_python=file in imports)
            for file in self.files
            if not _INERT_FILES.match(file)
        }
        for file, imported in imports.items():
            self._link(file, imported)
        for file, file_strings in self.strings.items():
            self._link_python(file)
            self.link_names(file, file_strings)
        self._link_commands()
        self._link_roles()

    def dependents(
        self, files: Iterable[str], follow: Callable[[str], bool] = lambda _: True
    ) -> set[str]:
        """Return these files and all files that use them, directly or indirectly.

        A user that ``follow`` rejects is included, but the search does not continue from it.
        """
        reached = set(files)
        pending = list(reached)
        while pending:
            new_users = self.users[pending.pop()] - reached
            reached |= new_users
            pending += filter(follow, new_users)
        return reached

    def link_names(self, user: str, texts: set[str]) -> None:
        """Record that ``user`` depends on each path, module, role or program named in ``texts``.

        A contract test also counts as a reader of each folder that it names, or of the whole
        checkout if it runs ``git ls-files``.
        """
        text = "\n".join(texts)
        for name in set(re.findall(r"[\w*./-]+", text)):
            if "/" in name or "." in name:
                self._link_path(user, name)
                self._link(user, self._module_file(name.replace(".", "/")))
            if is_test_code(user) and re.fullmatch(r"(\w+\.){2,}\w+\*", name):
                pattern = _resolve_alias(name.replace(".", "/"))
                self._link(user, matching(self.files, f"{pattern}.py"))
        for plugin_prefix, name in re.findall(r"(plugin: )?b2ct\.cloud\.(\w+)", text):
            self._link(
                user,
                ["plugins/inventory/site.py"] if plugin_prefix else self._collection_files(name),
            )
        for names in re.findall(r"from b2ct_node import ([\w, ]+)", text):
            for name in names.split(", "):
                self._link(user, self._module_file(f"{_NODE_PACKAGE}/{name}"))
        if re.search(r"node_program|node_script|companion_|\bpacking\b", self.text(user)):
            for name in {*texts, *re.findall(r"(?:name: |node_script', ')([\w-]+)", text)}:
                self._link(user, self._module_file(PROGRAMS + name.replace("-", "_")))
        if user.startswith(CONTRACTS):
            for folder in {"."} if "ls-files" in texts else texts - {"."}:
                self._link(user, self.files_under.get(folder, ()), reads=True)

    def _link(self, user: str, files: Iterable[str], *, reads: bool = False) -> None:
        """Record that ``user`` runs each file, or that it only scans them if ``reads`` is set.

        A change to a file affects all who run it, transitively, so mere mentions are dropped or
        recorded as reads.
        """
        is_test = is_test_code(user)
        for file in files:
            # Product code only cites Markdown pages in messages, and a role does not run its own
            # README.
            if file.endswith(".md") and not is_test:
                continue
            if file.endswith("/README.md") and not user.startswith(CONTRACTS):
                continue
            # b2ct names the playbooks and roles in many places, but only a deployment runs them.
            only_mentions = (
                not (is_test or is_ansible(user)) and is_ansible(file) and ".yml" in file
            )
            (self.readers if reads or only_mentions else self.users)[file].add(user)

    def _read_text(self, file: str) -> str:
        path = self.root / file
        return path.read_text(errors="replace") if path.is_file() else ""

    def _import_graph(self) -> dict[str, list[str]]:
        """Return the files that each Python file imports, according to ``ruff analyze``."""
        argv = [sys.executable, "-m", "ruff", "analyze", "graph", "--quiet"]
        argv += ["--config", "src = ['.', 'tools', 'tools/typed-plugins']"]
        imports_by_file = json.loads(subprocess.check_output(argv, cwd=self.root))
        return {
            file: [*map(_resolve_alias, imported)] for file, imported in imports_by_file.items()
        }

    def _module_file(self, path: str) -> list[str]:
        """Return a list with the file that defines this module or attribute, or an empty list."""
        path = _resolve_alias(path)
        for stem in (path, path.rpartition("/")[0]) if path.count("/") > 1 else (path,):
            for file in (f"{stem}.py", f"{stem}/__main__.py", f"{stem}/__init__.py"):
                if "/" in stem and file in self.files_under:
                    return [file]
        return []

    def _collection_files(self, name: str) -> Iterator[str]:
        """Yield the files of the role, playbook or plugin ``b2ct.cloud.NAME``."""
        yield from self.files_under.get(f"roles/{name}", ())
        yield from self.files_under.get(f"playbooks/{name}.yml", ())
        yield from matching(self._paths_by_suffix.get(f"{name}.py", ()), "plugins/[!m]*")
        yield from self.files_under.get(f"plugins/modules/{name}.py", ())
        yield from (
            file for file in self.files_under["plugins/filter"] if f'"{name}"' in self.text(file)
        )

    def _link_python(self, file: str) -> None:
        """Link a module to its parent packages, and a test to the conftest.py files above it."""
        if file.endswith(".py"):
            for folder in _parent_folders(file):
                package = self.files_under.get(f"{folder}/__init__.py", ())
                self._link(file, package, reads=True)
                self.named_files.update(package)
                if "/test_" in file:
                    conftest = self.files_under.get(f"{folder}/conftest.py", ())
                    self._link(file, conftest, reads=folder == "tests")

    def _link_path(self, user: str, name: str) -> None:
        """Link ``user`` to the files that a path, folder or glob pattern refers to.

        ``name`` may be only the end of a path. Matches in the folders above ``user`` take
        precedence, and a name that is too common is ignored. A single file counts as run. The files
        of a folder count as only read, unless the folder is small and belongs to ``user`` or is
        named by a test. Python files in a folder always count as read.
        """
        is_checkout_path = name.startswith(IN_CHECKOUT)
        pattern = _resolve_alias(re.sub(rf"^({IN_CHECKOUT})?(\.*/)+|[./]+$", "", name))
        fixed_prefix = re.sub(r"/?[^/]*\*.*", "", pattern)
        is_sibling = f"{_parent_folders(user)[0]}/{fixed_prefix}" in self.strings
        is_relative = is_test_code(user) and re.match(r"[\w-]+/.*\*.*\.\w+$", name)
        if not fixed_prefix or not (
            is_checkout_path or is_sibling or is_relative or re.search("[./]", fixed_prefix)
        ):
            if is_checkout_path and user.startswith(CONTRACTS) and re.search("[a-z]", pattern):
                self._link(user, matching(self.files, pattern.replace("**/", "*")), reads=True)
            return
        candidates = self._paths_by_suffix.get(fixed_prefix, set())
        nearby = candidates & {
            fixed_prefix,
            *(f"{folder}/{fixed_prefix}" for folder in _parent_folders(user)),
        }
        for candidate in nearby or (candidates if len(candidates) <= _MAX_SAME_NAME else ()):
            files = self.files_under[candidate]
            if files == [candidate]:
                self._link(user, files)
                self.named_files.add(candidate)
            elif is_checkout_path or (is_test_code(user) and not name.startswith("/")):
                glob = candidate + pattern.removeprefix(fixed_prefix).replace("**/", "*")
                is_own_folder = (
                    is_test_code(user) or candidate.split("/")[:2] == user.split("/")[:2]
                )
                runs_files = is_own_folder and "/" in candidate and len(files) <= _MAX_USED_FILES
                matches = {*matching(files, glob), *matching(files, f"{glob}/*")}
                for file in matches:
                    self._link(user, [file], reads=not runs_files or file.endswith(".py"))
                if len(matches) <= _MAX_USED_FILES:
                    self.named_files |= matches

    def _link_commands(self) -> None:
        """Link tests to the CLI commands they name, since b2ct imports commands lazily."""
        strings_by_test = {
            file: texts for file, texts in self.strings.items() if is_test_code(file)
        }
        for file, texts in strings_by_test.items():
            if texts & {"b2ct", "./b2ct"} or "[b2ct, " in self.text(file):
                self._link(file, ["b2ct/cli.py"])
        callers = self.dependents(["b2ct/cli.py"], is_test_code)
        for file in callers & strings_by_test.keys():
            command_names = {
                name.replace("-", "_")
                for text in strings_by_test[file]
                for name in re.findall(r"(?:^(?!b2ct)|\bb2ct,? )([a-z-]+)(?![^ ,\]])", text)
            }
            for name in command_names:
                self._link(file, self.files_under.get(f"b2ct/commands/{name}.py", ()))
            # Unit tests deploy playbooks of their own.
            if command_names & {"deploy", "rehearse"} and not file.startswith(_UNIT_TEST_CODE):
                self._link(file, ["playbooks/site.yml"])
        self._link("b2ct/cli.py", self.files_under["b2ct/commands"], reads=True)

    def _link_roles(self) -> None:
        """Link each role to its inventory module and its checks, which run along with it."""
        for file in matching(self.files, "roles/*/tasks/main.yml"):
            role = file.split("/")[1]
            for module in (f"inventory/roles/{role}", f"verify/checks/test_{role}"):
                self._link(file, self.files_under.get(f"b2ct/{module}.py", ()))


@cache
def _parent_folders(file: str) -> tuple[str, ...]:
    return tuple(str(folder) for folder in PurePosixPath(file).parents)


def _resolve_alias(path: str) -> str:
    """Return the path with any alias prefix replaced by the real folder."""
    for alias, folder in _ALIASES.items():
        if path.startswith(alias):
            path = folder + path.removeprefix(alias)
    return path

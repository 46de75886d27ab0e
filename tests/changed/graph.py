"""Which file uses which: by importing it, or by naming its path, role, program or command."""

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

from tests.changed.mentions import IN_CHECKOUT, strings

CONTRACTS = "tests/contract/"
SCENARIOS = "extensions/molecule/"
_UNIT_TEST_CODE = ("tests/unit/", "tests/support/", CONTRACTS)
_NODE = "plugins/module_utils/node"
PROGRAMS = f"{_NODE}/programs/"
#: Links and aliases, and the folders that they stand for.
_ALIASES = {
    "tools/typed-plugins/": "",
    "ansible_collections/b2ct/cloud/": "",
    "b2ct/node/": f"{_NODE}/",
    "b2ct_node/": f"{_NODE}/",
}
#: Data, and lists of names: they run nothing that they mention.
_INERT = re.compile(
    r"tests/(golden|releases/\d|changed|contract/test_changed)|roles/\w+/meta/(arg|b2ct)|b2ct/compat/old_names|[^/]+$"
    r"|\.(ci|github)/|meta/|.*\.(md|txt|svg|png|xz)$"
)
#: A name that more files have, such as main.yml, does not identify any of them.
_MOST_NAMESAKES = 8
#: Whoever names more files than the largest role has only scans them, as a linter does.
_MOST_USED = 100


def is_test_code(file: str) -> bool:
    return file.startswith(("tests/", "extensions/"))


def is_ansible(file: str) -> bool:
    return file.startswith(("roles/", "playbooks/"))


class Graph:
    """The files of a checkout, and the files that depend on each.

    A *user* of a file runs it, and so depends on all that the file uses. A *reader* only scans it,
    or chooses among many such files at run time.
    """

    def __init__(self, root: Path, files: Iterable[str]) -> None:
        self.root = root
        self.files = sorted(files)
        self.users: dict[str, set[str]] = defaultdict(set)
        self.readers: dict[str, set[str]] = defaultdict(set)
        #: The files that some code names, singly or with a few others.
        self.named: set[str] = set()
        self.below: dict[str, list[str]] = defaultdict(list)
        self._by_ending: dict[str, set[str]] = defaultdict(set)
        for file in self.files:
            for path in (file, *_folders(file)):
                self.below[path].append(file)
        for path in self.below:
            parts = path.split("/")
            for start in range(len(parts)):
                self._by_ending["/".join(parts[start:])].add(path)
        self.text = cache(self._text)
        imports = self._imports()
        self.strings = {
            file: strings(self.text(file), is_python=file in imports)
            for file in self.files
            if not _INERT.match(file)
        }
        for file, imported in imports.items():
            self._link(file, imported)
        for file, found in self.strings.items():
            self._link_python(file)
            self.link_names(file, found)
        self._link_commands()
        self._link_roles()

    def dependents(
        self, files: Iterable[str], passes: Callable[[str], bool] = lambda _: True
    ) -> set[str]:
        """Return these files and all that use them, directly or through files that ``passes``."""
        found = set(files)
        waiting = list(found)
        while waiting:
            new = self.users[waiting.pop()] - found
            found |= new
            waiting += filter(passes, new)
        return found

    def link_names(self, user: str, texts: set[str]) -> None:
        """Record that a file uses whatever these texts name."""
        text = "\n".join(texts)
        for name in set(re.findall(r"[\w*./-]+", text)):
            if "/" in name or "." in name:
                self._link_path(user, name)
                self._link(user, self._module(name.replace(".", "/")))
            if is_test_code(user) and re.fullmatch(r"(\w+\.){2,}\w+\*", name):
                pattern = _unaliased(name.replace(".", "/"))
                self._link(user, matching(self.files, f"{pattern}.py"))
        for key, name in re.findall(r"(plugin: )?b2ct\.cloud\.(\w+)", text):
            self._link(user, ["plugins/inventory/site.py"] if key else self._in_collection(name))
        for names in re.findall(r"from b2ct_node import ([\w, ]+)", text):
            for name in names.split(", "):
                self._link(user, self._module(f"{_NODE}/{name}"))
        if re.search(r"node_program|node_script|companion_|\bpacking\b", self.text(user)):
            for name in {*texts, *re.findall(r"(?:name: |node_script', ')([\w-]+)", text)}:
                self._link(user, self._module(PROGRAMS + name.replace("-", "_")))
        if user.startswith(CONTRACTS):
            for folder in {"."} if "ls-files" in texts else texts - {"."}:
                self._link(user, self.below.get(folder, ()), reads=True)

    def _link(self, user: str, files: Iterable[str], *, reads: bool = False) -> None:
        is_test = is_test_code(user)
        for file in files:
            # Messages cite pages and READMEs, and a role does not run its own README.
            if file.endswith(".md") and not is_test:
                continue
            if file.endswith("/README.md") and not user.startswith(CONTRACTS):
                continue
            # b2ct names the playbooks and roles in many places, but only a deployment runs them.
            only_names = not (is_test or is_ansible(user)) and is_ansible(file) and ".yml" in file
            (self.readers if reads or only_names else self.users)[file].add(user)

    def _text(self, file: str) -> str:
        path = self.root / file
        return path.read_text(errors="replace") if path.is_file() else ""

    def _imports(self) -> dict[str, list[str]]:
        argv = [sys.executable, "-m", "ruff", "analyze", "graph", "--quiet"]
        argv += ["--config", "src = ['.', 'tools', 'tools/typed-plugins']"]
        found = json.loads(subprocess.check_output(argv, cwd=self.root))
        return {file: [*map(_unaliased, imported)] for file, imported in found.items()}

    def _module(self, path: str) -> list[str]:
        """Return the file of a module, or of the module that has this attribute."""
        path = _unaliased(path)
        for stem in (path, path.rpartition("/")[0]) if path.count("/") > 1 else (path,):
            for file in (f"{stem}.py", f"{stem}/__main__.py", f"{stem}/__init__.py"):
                if "/" in stem and file in self.below:
                    return [file]
        return []

    def _in_collection(self, name: str) -> Iterator[str]:
        """Yield the files of the role, playbook or plugin ``b2ct.cloud.NAME``."""
        yield from self.below.get(f"roles/{name}", ())
        yield from self.below.get(f"playbooks/{name}.yml", ())
        yield from matching(self._by_ending.get(f"{name}.py", ()), "plugins/[!m]*")
        yield from self.below.get(f"plugins/modules/{name}.py", ())
        yield from (file for file in self.below["plugins/filter"] if f'"{name}"' in self.text(file))

    def _link_python(self, file: str) -> None:
        """Python loads the packages above a module, and pytest the conftest.py above a test."""
        if file.endswith(".py"):
            for folder in _folders(file):
                package = self.below.get(f"{folder}/__init__.py", ())
                self._link(file, package, reads=True)
                self.named.update(package)
                if "/test_" in file:
                    conftest = self.below.get(f"{folder}/conftest.py", ())
                    self._link(file, conftest, reads=folder == "tests")

    def _link_path(self, user: str, name: str) -> None:
        """Link the files that a path, a folder or a glob pattern stands for."""
        is_built = name.startswith(IN_CHECKOUT)
        pattern = _unaliased(re.sub(rf"^({IN_CHECKOUT})?(\.*/)+|[./]+$", "", name))
        start = re.sub(r"/?[^/]*\*.*", "", pattern)
        is_sibling = f"{_folders(user)[0]}/{start}" in self.strings
        is_relative = is_test_code(user) and re.match(r"[\w-]+/.*\*.*\.\w+$", name)
        if not start or not (is_built or is_sibling or is_relative or re.search("[./]", start)):
            if is_built and user.startswith(CONTRACTS) and re.search("[a-z]", pattern):
                self._link(user, matching(self.files, pattern.replace("**/", "*")), reads=True)
            return
        places = self._by_ending.get(start, set())
        nearby = places & {start, *(f"{folder}/{start}" for folder in _folders(user))}
        for place in nearby or (places if len(places) <= _MOST_NAMESAKES else ()):
            files = self.below[place]
            if files == [place]:
                self._link(user, files)
                self.named.add(place)
            elif is_built or (is_test_code(user) and not name.startswith("/")):
                glob = place + pattern.removeprefix(start).replace("**/", "*")
                is_own = is_test_code(user) or place.split("/")[:2] == user.split("/")[:2]
                runs = is_own and "/" in place and len(files) <= _MOST_USED
                matches = {*matching(files, glob), *matching(files, f"{glob}/*")}
                for file in matches:
                    self._link(user, [file], reads=not runs or file.endswith(".py"))
                if len(matches) <= _MOST_USED:
                    self.named |= matches

    def _link_commands(self) -> None:
        """b2ct imports a command only when it runs, so find the tests that have its name."""
        tests = {file: texts for file, texts in self.strings.items() if is_test_code(file)}
        for file, texts in tests.items():
            if texts & {"b2ct", "./b2ct"} or "[b2ct, " in self.text(file):
                self._link(file, ["b2ct/cli.py"])
        callers = self.dependents(["b2ct/cli.py"], is_test_code)
        for file in callers & tests.keys():
            names = {
                name.replace("-", "_")
                for text in tests[file]
                for name in re.findall(r"(?:^(?!b2ct)|\bb2ct,? )([a-z-]+)(?![^ ,\]])", text)
            }
            for name in names:
                self._link(file, self.below.get(f"b2ct/commands/{name}.py", ()))
            # Unit tests deploy playbooks of their own.
            if names & {"deploy", "rehearse"} and not file.startswith(_UNIT_TEST_CODE):
                self._link(file, ["playbooks/site.yml"])
        self._link("b2ct/cli.py", self.below["b2ct/commands"], reads=True)

    def _link_roles(self) -> None:
        """Wherever a role runs, so do its part of the inventory and its checks."""
        for file in matching(self.files, "roles/*/tasks/main.yml"):
            role = file.split("/")[1]
            for module in (f"inventory/roles/{role}", f"verify/checks/test_{role}"):
                self._link(file, self.below.get(f"b2ct/{module}.py", ()))


@cache
def _folders(file: str) -> tuple[str, ...]:
    return tuple(str(folder) for folder in PurePosixPath(file).parents)


def _unaliased(path: str) -> str:
    for alias, folder in _ALIASES.items():
        if path.startswith(alias):
            path = folder + path.removeprefix(alias)
    return path

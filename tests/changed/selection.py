"""Choose the test files, scenarios and long runs that depend on changed files."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass, field
from fnmatch import filter as matching
from functools import cache
from itertools import filterfalse
from pathlib import Path

from tests.changed.graph import CONTRACTS, PROGRAMS, SCENARIOS, Graph, is_test_code

#: Every test depends on these.
_SETUP = re.compile(r"pyproject\.toml|ansible\.cfg|tools/(pip-|apt-|link-)|tests/python/")
_RUNNER = re.compile(rf"tools/molecule$|tests/images/.*(?<!\.md)$|{SCENARIOS}(shared/|\w+\.)")
#: The target that runs the tests with each marker of a VM.
_VM_TARGETS = {"boot": "boot-test", "install": "install-test", "lab": "lab-test"}
#: A file is *central* if more than these shares of the test files, or of the runs, depend on it.
_CENTRAL_FOR_TESTS = 1 / 8
_CENTRAL_FOR_RUNS = 1 / 2
#: These words of a path say nothing about its subject.
_FILLERS = {
    *("b2ct", "tests", "test", "unit", "extensions", "molecule", "plugins", "module", "utils"),
    *("roles", "tasks", "files", "templates", "etc", "main", "init", "py", "yml", "sh", "j2"),
}


@dataclass
class Selection:
    """What to run, and what is due."""

    tests: set[str] = field(default_factory=set)
    scenarios: set[str] = field(default_factory=set)
    #: Make targets, each with the test files for which it is due, if it has many.
    due: dict[str, list[str]] = field(default_factory=dict)
    #: Changed files that no test is known to use.
    unplaced: list[str] = field(default_factory=list)
    #: Changed files of which only the closest dependents are selected.
    central: list[str] = field(default_factory=list)


class Selector:
    """Follows the graph from changed files to tests. Scenarios and targets become its nodes."""

    def __init__(self, graph: Graph) -> None:
        self.graph = graph
        self._is_central = cache(self._has_many_tests)
        self._vocabulary = cache(self._words_in)
        self.tests = set(filter(self._exists, matching(graph.files, "tests/*/test_*.py")))
        self.scenarios = {
            file.removesuffix("/molecule.yml")
            for file in filter(self._exists, matching(graph.files, f"{SCENARIOS}*/molecule.yml"))
        }
        for scenario in self.scenarios:
            for file in graph.below[scenario]:
                graph.users[file].add(scenario)
        self.targets = set(re.findall(r"^((?:real-\S*|reference-site-|el-|selinux-)test):",
                                      graph.text("Makefile"), re.M))  # fmt: skip
        self._real_scenarios: set[str] = set()
        for target in self.targets:
            recipe = self._recipe(target)
            graph.link_names(target, {recipe})
            for name in re.findall(r"tools/molecule test (\w+)", recipe):
                graph.users[SCENARIOS + name].add(target)
                self._real_scenarios.add(SCENARIOS + name)

    def select(self, changed: Iterable[str], *, thorough: bool = False) -> Selection:
        """Return what depends on these files; unless ``thorough``, not all for a central one."""
        selection = Selection()
        chosen: set[str] = set()
        for file in sorted(changed):
            reached = self._reached(file)
            near = reached if thorough else self._narrowed(file, reached)
            if near != reached:
                selection.central.append(file)
            chosen |= near - self._idle_scenarios(file, near)
            if self._runs_scenarios(file):
                chosen |= self.scenarios
            if _SETUP.match(file) or not self._is_placed(file):
                selection.unplaced.append(file)
            if _SETUP.match(file):
                selection.due["test-all"] = []
        for marker, target in _VM_TARGETS.items():
            tests = chosen & self.tests
            if marked := [test for test in tests if f"mark.{marker}" in self.graph.text(test)]:
                selection.due[target] = sorted(marked)
        selection.due |= {target: [] for target in sorted(chosen & self.targets)}
        selection.tests = chosen & self.tests
        scenarios = (chosen & self.scenarios) - self._real_scenarios
        selection.scenarios = {scenario.removeprefix(SCENARIOS) for scenario in scenarios}
        return selection

    def _exists(self, file: str) -> bool:
        return (self.graph.root / file).exists()

    def _recipe(self, target: str) -> str:
        argv = ["env", "--unset=MAKEFLAGS", "make", "--dry-run", "--old-file=setup-test", target]
        return subprocess.check_output(argv, cwd=self.graph.root, text=True)

    def _reached(self, file: str) -> set[str]:
        """Return the tests, scenarios and targets that depend on a file in any way."""
        readers = self.graph.readers[file]
        # The runner knows the folders of all scenarios and roles, but runs only the chosen ones.
        runs = self.graph.dependents([file, *filterfalse(is_test_code, readers)])
        tests = self.graph.dependents([file, *readers])
        return (tests & self.tests) | (runs & (self.scenarios | self.targets))

    def _runs_scenarios(self, file: str) -> bool:
        """Return whether a file is part of the runner, or of the images."""
        is_near = file.startswith(("tests/containers/", "tests/images/", "tools/", SCENARIOS))
        return is_near and any(map(_RUNNER.match, self.graph.dependents([file])))

    def _is_placed(self, file: str) -> bool:
        """Return whether more than a scan of whole trees connects a file with the tests."""
        if not self._exists(file):
            # The imports of a deleted module are not in the graph.
            return not file.endswith(".py") or "/test_" in file
        if file.endswith(".md") or self._runs_scenarios(file):
            return True
        readers = self.graph.readers[file] if file in self.graph.named else ()
        reached = self.graph.dependents([file, *readers])
        return bool(reached & (self.tests | self.scenarios | self.targets))

    def _has_many_tests(self, file: str) -> bool:
        if not file.startswith(("b2ct/", "iso_builder/", "kickstart_", "plugins/inventory/")):
            return False
        tests = self.graph.dependents([file]) & self.tests
        return len(tests) > _CENTRAL_FOR_TESTS * len(self.tests)

    def _narrowed(self, file: str, reached: set[str]) -> set[str]:
        """Where much depends on a file, drop what only gets there through other central files.

        The contracts stay, and so does whatever has the file's subject in its path or its strings.
        """
        graph = self.graph
        kept = graph.dependents([file], lambda user: not self._is_central(user))
        kept |= graph.readers[file]
        users = graph.dependents([file])
        kept |= {name for name in users if name.startswith(CONTRACTS)}
        # The tests of the package that uses a plugin or a template are its tests, too.
        owners = () if file.startswith("b2ct/") else matching(graph.users[file], "b2ct/*/*")
        path_words = (_words(file) | {owner.split("/")[1] for owner in owners}) - _FILLERS
        subject = _subject(file)
        kept |= {
            name
            for name in reached
            if subject <= self._vocabulary(name)
            or (name in self.tests and path_words & _words(name))
        }
        kept |= {target for name in kept & self._real_scenarios for target in graph.users[name]}
        for kind, share in (
            (self.tests, _CENTRAL_FOR_TESTS),
            (self.scenarios - self._real_scenarios, _CENTRAL_FOR_RUNS),
            (self.targets, _CENTRAL_FOR_RUNS),
        ):
            if len(users & kind) <= share * len(kind):
                kept |= users & kind
        return reached & kept

    def _words_in(self, name: str) -> set[str]:
        files = self.graph.below.get(name, ())
        texts = (text for file in files for text in self.graph.strings.get(file, ()))
        helpers = re.findall(r"^from tests\.(\S+)", self.graph.text(name), re.M)
        return _words(" ".join([name, *texts, *helpers]))

    def _idle_scenarios(self, file: str, chosen: set[str]) -> set[str]:
        """Return the scenarios that get to a role only by a playbook, and have no host for it."""
        graph = self.graph
        direct = graph.dependents([file], lambda user: not user.startswith("playbooks/"))
        roles = {name.split("/")[1] for name in direct if name.startswith("roles/")}
        by_playbook = (chosen - direct) & self.scenarios
        if not roles:
            return set()
        return {
            scenario
            for scenario in by_playbook - self._real_scenarios
            if not _has_hosts(graph.root, scenario, roles)
            and not any(_words(role) <= self._vocabulary(scenario) for role in roles)
        }


def _has_hosts(root: Path, scenario: str, roles: set[str]) -> bool:
    try:
        from tests.support.project.scenarios import active_roles

        at_work = active_roles(root / "playbooks/site.yml", root / scenario / "inventory")
    except Exception:
        return True  # The change may have broken b2ct, which the tests will report.
    return bool(roles & at_work)


def _subject(file: str) -> set[str]:
    """Return the words of a role's or program's name, or of the last part of the path."""
    owner = re.match(rf"(?:roles/|{PROGRAMS})(\w+)", file)
    names = [owner[1]] if owner else file.split("/")[::-1]
    return next(filter(None, (_words(name) - _FILLERS for name in names)), set())


def _words(text: str) -> set[str]:
    return set(re.findall(r"[a-z0-9]+", text.lower()))

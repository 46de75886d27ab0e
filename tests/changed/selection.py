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

from tests.changed.graph import CONTRACTS, PROGRAMS, SCENARIOS, DependencyGraph, is_test_code

#: Every test depends on these.
_SETUP_FILES = re.compile(r"pyproject\.toml|ansible\.cfg|tools/(pip-|apt-|link-)|tests/python/")
_RUNNER_FILES = re.compile(rf"tools/molecule$|tests/images/.*(?<!\.md)$|{SCENARIOS}(shared/|\w+\.)")
#: The make target that runs the VM tests with each pytest marker.
_VM_TARGETS = {"boot": "boot-test", "install": "install-test", "lab": "lab-test"}
#: A file is *central* if more than this share of the test files (or of the scenarios or make
#: targets) depends on it.
_CENTRAL_TEST_SHARE = 1 / 8
_CENTRAL_RUN_SHARE = 1 / 2
#: Path components that are too common to indicate a file's subject.
_STOP_WORDS = {
    *("b2ct", "tests", "test", "unit", "extensions", "molecule", "plugins", "module", "utils"),
    *("roles", "tasks", "files", "templates", "etc", "main", "init", "py", "yml", "sh", "j2"),
}


@dataclass
class Selection:
    """The tests and scenarios to run now, and the long make targets to run separately."""

    tests: set[str] = field(default_factory=set)
    scenarios: set[str] = field(default_factory=set)
    #: Make targets that should also be run, each with the affected test files if it has several.
    due: dict[str, list[str]] = field(default_factory=dict)
    #: Changed files that no test is known to use.
    unplaced: list[str] = field(default_factory=list)
    #: Changed files of which only the closest dependents are selected.
    central: list[str] = field(default_factory=list)


class Selector:
    """Find the tests, scenarios and make targets that depend on changed files."""

    def __init__(self, graph: DependencyGraph) -> None:
        """Add the Molecule scenarios and the long make targets to the graph as nodes."""
        self.graph = graph
        self._is_central = cache(self._has_many_tests)
        self._vocabulary = cache(self._words_used_by)
        self.tests = set(filter(self._exists, matching(graph.files, "tests/*/test_*.py")))
        self.scenarios = {
            file.removesuffix("/molecule.yml")
            for file in filter(self._exists, matching(graph.files, f"{SCENARIOS}*/molecule.yml"))
        }
        for scenario in self.scenarios:
            for file in graph.files_under[scenario]:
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
        """Return the tests, scenarios and make targets that depend on the changed files.

        A file is central if a large share of the tests depends on it. Then only its closest
        dependents are selected, unless ``thorough`` is set. Long make targets are only listed, in
        ``due``.
        """
        selection = Selection()
        selected: set[str] = set()
        for file in sorted(changed):
            affected = self._affected_by(file)
            closest = affected if thorough else self._narrow_to_closest(file, affected)
            if closest != affected:
                selection.central.append(file)
            selected |= closest - self._idle_scenarios(file, closest)
            if self._is_runner_file(file):
                selected |= self.scenarios
            if _SETUP_FILES.match(file) or not self._has_known_tests(file):
                selection.unplaced.append(file)
            if _SETUP_FILES.match(file):
                selection.due["test-all"] = []
        for marker, target in _VM_TARGETS.items():
            tests = selected & self.tests
            if marked := [test for test in tests if f"mark.{marker}" in self.graph.text(test)]:
                selection.due[target] = sorted(marked)
        selection.due |= {target: [] for target in sorted(selected & self.targets)}
        selection.tests = selected & self.tests
        scenarios = (selected & self.scenarios) - self._real_scenarios
        selection.scenarios = {scenario.removeprefix(SCENARIOS) for scenario in scenarios}
        return selection

    def _exists(self, file: str) -> bool:
        return (self.graph.root / file).exists()

    def _recipe(self, target: str) -> str:
        """Return the commands that make would run for a target."""
        argv = ["env", "--unset=MAKEFLAGS", "make", "--dry-run", "--old-file=setup-test", target]
        return subprocess.check_output(argv, cwd=self.graph.root, text=True)

    def _affected_by(self, file: str) -> set[str]:
        """Return the tests, scenarios and targets that depend on a file in any way."""
        readers = self.graph.readers[file]
        # The runner knows the folders of all scenarios and roles, but runs only the chosen ones.
        runs = self.graph.dependents([file, *filterfalse(is_test_code, readers)])
        tests = self.graph.dependents([file, *readers])
        return (tests & self.tests) | (runs & (self.scenarios | self.targets))

    def _is_runner_file(self, file: str) -> bool:
        """Return whether a file is part of the Molecule runner or of its container images."""
        is_near = file.startswith(("tests/containers/", "tests/images/", "tools/", SCENARIOS))
        return is_near and any(map(_RUNNER_FILES.match, self.graph.dependents([file])))

    def _has_known_tests(self, file: str) -> bool:
        """Return whether a file is linked to any test by more than a scan of a whole tree."""
        if not self._exists(file):
            # The imports of a deleted module are not in the graph.
            return not file.endswith(".py") or "/test_" in file
        if file.endswith(".md") or self._is_runner_file(file):
            return True
        readers = self.graph.readers[file] if file in self.graph.named_files else ()
        reached = self.graph.dependents([file, *readers])
        return bool(reached & (self.tests | self.scenarios | self.targets))

    def _has_many_tests(self, file: str) -> bool:
        """Return whether a product file is central: a large share of the tests depends on it."""
        if not file.startswith(("b2ct/", "iso_builder/", "kickstart_", "plugins/inventory/")):
            return False
        tests = self.graph.dependents([file]) & self.tests
        return len(tests) > _CENTRAL_TEST_SHARE * len(self.tests)

    def _narrow_to_closest(self, file: str, affected: set[str]) -> set[str]:
        """Return ``affected`` without the dependents reached only through other central files.

        A file is central if a large share of the tests depends on it. Contract tests are kept, and
        so is any dependent whose path or strings contain the words of the file's name. The tests,
        scenarios or make targets are not narrowed if only a small share of them depends on the
        file.
        """
        graph = self.graph
        kept = graph.dependents([file], lambda user: not self._is_central(user))
        kept |= graph.readers[file]
        users = graph.dependents([file])
        kept |= {name for name in users if name.startswith(CONTRACTS)}
        # The tests of the package that uses a plugin or a template are its tests, too.
        owners = () if file.startswith("b2ct/") else matching(graph.users[file], "b2ct/*/*")
        path_words = (_split_words(file) | {owner.split("/")[1] for owner in owners}) - _STOP_WORDS
        subject = _subject_words(file)
        kept |= {
            name
            for name in affected
            if subject <= self._vocabulary(name)
            or (name in self.tests and path_words & _split_words(name))
        }
        kept |= {target for name in kept & self._real_scenarios for target in graph.users[name]}
        for group, share in (
            (self.tests, _CENTRAL_TEST_SHARE),
            (self.scenarios - self._real_scenarios, _CENTRAL_RUN_SHARE),
            (self.targets, _CENTRAL_RUN_SHARE),
        ):
            if len(users & group) <= share * len(group):
                kept |= users & group
        return affected & kept

    def _words_used_by(self, name: str) -> set[str]:
        """Return the words in the path, strings and helper imports of a test or scenario."""
        files = self.graph.files_under.get(name, ())
        texts = (text for file in files for text in self.graph.strings.get(file, ()))
        helpers = re.findall(r"^from tests\.(\S+)", self.graph.text(name), re.M)
        return _split_words(" ".join([name, *texts, *helpers]))

    def _idle_scenarios(self, file: str, selected: set[str]) -> set[str]:
        """Return the selected scenarios that need not run, as they never apply the file's roles.

        They reach these roles only through a playbook, have no host for them, and do not mention
        them.
        """
        graph = self.graph
        direct = graph.dependents([file], lambda user: not user.startswith("playbooks/"))
        roles = {name.split("/")[1] for name in direct if name.startswith("roles/")}
        reached_only_via_playbook = (selected - direct) & self.scenarios
        if not roles:
            return set()
        return {
            scenario
            for scenario in reached_only_via_playbook - self._real_scenarios
            if not _has_hosts_for_roles(graph.root, scenario, roles)
            and not any(_split_words(role) <= self._vocabulary(scenario) for role in roles)
        }


def _has_hosts_for_roles(root: Path, scenario: str, roles: set[str]) -> bool:
    """Return whether the scenario's inventory has a host that runs any of these roles."""
    try:
        from tests.support.project.scenarios import active_roles

        applied_roles = active_roles(root / "playbooks/site.yml", root / scenario / "inventory")
    except Exception:
        return True  # The change may have broken b2ct, which the tests will report.
    return bool(roles & applied_roles)


def _subject_words(file: str) -> set[str]:
    """Return the words that say what a file is about, to match it with tests by name.

    They come from the name of its role or node program, or else from the last path component that
    has more than stop words.
    """
    owner = re.match(rf"(?:roles/|{PROGRAMS})(\w+)", file)
    names = [owner[1]] if owner else file.split("/")[::-1]
    return next(filter(None, (_split_words(name) - _STOP_WORDS for name in names)), set())


def _split_words(text: str) -> set[str]:
    """Return the lower-case alphanumeric words of a text."""
    return set(re.findall(r"[a-z0-9]+", text.lower()))

"""The feature table, the lists in "Add a service" and `make help` match the source."""

from __future__ import annotations

import fnmatch
import re
import subprocess
from pathlib import Path

import pytest

from b2ct.model import Site
from b2ct.shared.node import rounds
from b2ct.verify.areas import BUILTIN_CHECKS, areas

ROOT = Path(__file__).resolve().parents[2]
GUIDE = ROOT / "docs/developers/working-on-b2ct.md"
ADD_A_SERVICE = ROOT / "docs/developers/add-a-service.md"

#: Sections of site.yml that configure b2ct itself.
NOT_FEATURES = {"plugin", "format", "verify"}
#: Patterns for unrelated services. A file that names them all is taken for a list of services.
SAMPLE_SERVICES = ("marketplace", "jail", "machine[-_]secrets")
#: Lists that the page need not name.
EXEMPT_LISTS = {
    "docs/reference/roles.md",  # generated
    "docs/reference/site.md",  # generated
    "docs/developers/working-on-b2ct.md",  # linked, not named
    "playbooks/opennebula.yml",  # the example has its own playbook
    "tests/contract/test_signposts.py",
    "tests/releases/interface.txt",  # generated at a release
}


def output_lines(*command: str) -> list[str]:
    return subprocess.check_output(command, cwd=ROOT, text=True).splitlines()


def section(page: Path, heading: str) -> str:
    return page.read_text().split(f"\n## {heading}\n")[1].partition("\n## ")[0]


def feature_column(title: str) -> list[str]:
    """Return the cells of one column of the feature table in the developer guide."""
    lines = section(GUIDE, "Features").splitlines()
    header, _separator, *rows = [line.split("|") for line in lines if line.startswith("|")]
    column = [cell.strip() for cell in header].index(title)
    return [row[column].strip() for row in rows]


def code_spans(text: str) -> set[str]:
    return set(re.findall(r"`([^`\n]+)`", text))


def names_in_column(title: str) -> set[str]:
    return code_spans(" ".join(feature_column(title)))


def test_each_feature_is_core_or_optional() -> None:
    assert set(feature_column("kind")) == {"core", "optional"}


def test_feature_table_lists_exactly_the_site_sections() -> None:
    assert names_in_column("setting") == set(Site.model_fields) - NOT_FEATURES


def test_feature_table_lists_exactly_the_roles() -> None:
    roles = {tasks.parent.name for tasks in ROOT.glob("roles/*/tasks")}
    assert names_in_column("role") == roles


def test_feature_table_lists_exactly_the_node_programs() -> None:
    folder = ROOT / "plugins/module_utils/node/programs"
    modules = {file.stem for file in folder.glob("[!_]*.py")}
    packages = {file.parent.name for file in folder.glob("*/__init__.py")}
    programs = modules | packages
    listed = set()
    for pattern in names_in_column("node program"):
        matching = fnmatch.filter(programs, pattern)
        assert matching, pattern
        listed.update(matching)
    assert listed == programs


def test_feature_table_lists_exactly_the_check_areas() -> None:
    area_names = {area.name for area in areas((BUILTIN_CHECKS,))}
    assert names_in_column("`b2ct verify` area") == area_names


def ends_with_path(file: str, partial_path: str) -> bool:
    return f"/{file}".endswith(f"/{partial_path}")


def test_add_a_service_guide_names_each_file_that_lists_services() -> None:
    """A developer who adds a service must learn of every list to extend.

    A file counts as such a list if it names all of the unrelated ``SAMPLE_SERVICES``.
    """
    command = ["git", "grep", "--files-with-matches", "--all-match", "--word-regexp"]
    for pattern in SAMPLE_SERVICES:
        command += ["-e", pattern]
    listing_files = set(output_lines(*command))
    assert "b2ct/model/sections.py" in listing_files
    # A bare site.yml would match the file of every test site.
    named_paths = code_spans(ADD_A_SERVICE.read_text()) - {"site.yml"}
    for path in named_paths:
        listing_files = {file for file in listing_files if not ends_with_path(file, path)}
    assert listing_files - EXEMPT_LISTS == set()


def test_files_named_in_add_a_service_guide_exist() -> None:
    """test_syslog.py is exempt: it belongs to the guide's example service."""
    files = output_lines("git", "ls-files")
    names = code_spans(section(ADD_A_SERVICE, "4. Other lists")) - {"test_syslog.py"}
    for name in names:
        if Path(name).suffix:
            assert any(ends_with_path(file, name) for file in files), f"{name} does not exist"


def test_helper_service_lists_name_exactly_the_programs_that_run_in_rounds() -> None:
    """A service that the lists lack would get no metric and no alert."""
    folder = "plugins/module_utils/node/programs"
    files = output_lines("git", "grep", "--files-with-matches", "rounds.run_forever(", folder)
    programs = [Path(file).relative_to(folder).parts[0].removesuffix(".py") for file in files]
    listed = [*rounds.FRONTEND_SERVICES, *rounds.STATIONARY_SERVICES]
    assert sorted(name.replace("-", "_") for name in listed) == sorted(programs)


@pytest.fixture(scope="module")
def help_text() -> str:
    return "\n".join(output_lines("make", "--no-print-directory", "help"))


def listed_targets(text: str) -> list[str]:
    return re.findall(r"^  (\S+)", text, re.MULTILINE)


def test_make_help_starts_with_ten_everyday_targets(help_text: str) -> None:
    first_group = help_text.partition("\n\n")[0]
    assert first_group.startswith("Everyday targets:")
    assert len(listed_targets(first_group)) == 10


def test_make_help_lists_each_documented_target_once(help_text: str) -> None:
    documented = re.findall(r"^([\w-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert sorted(listed_targets(help_text)) == sorted(documented)

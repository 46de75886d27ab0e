"""The documentation says what the source does."""

from __future__ import annotations

import os
import re
import runpy
import shutil
import subprocess
import sys
from hashlib import sha256
from ipaddress import ip_address
from pathlib import Path

import pytest
import yaml

from b2ct.collection.stages import STAGES
from b2ct.compat.old_names import Kind, plain_aliases
from b2ct.load.document import parse

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PRODUCT = ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")


def headings(page: Path) -> list[str]:
    return re.findall(r"^#+ (.*)$", page.read_text(), re.M)


def test_no_page_offers_glideinwms() -> None:
    """Its workers would boot and stay idle."""
    offers = [
        f"{page.name}: {line}"
        for page in (ROOT / "README.md", *DOCS.rglob("*.md"))
        for line in page.read_text().splitlines()
        if "glideinwms" in line.lower() and "limitations.md" not in f"{page.name} {line}"
    ]
    assert offers == []


def test_the_pictures_are_up_to_date() -> None:
    generator = runpy.run_path(str(ROOT / "tools" / "pictures"))
    for name, draw in (("site.svg", "site"), ("deploy.svg", "deployment")):
        assert (DOCS / "pictures" / name).read_text() == generator[draw](), "run: make docs"
    for line in (DOCS / "pictures" / "layouts.sha256").read_text().splitlines():
        known, name = line.split()
        found = sha256((ROOT / name).read_bytes()).hexdigest()
        assert found == known, f"{name} has changed, run: make pictures"


def test_the_index_lists_every_page_once_under_its_title() -> None:
    """With links that work in the repository, too, where a toctree shows none."""
    index = DOCS / "index.md"
    listed = re.findall(r"(?m)^(?:-|\d+\.) \[(.*?)\]\((.*?)\)", index.read_text())
    pages = set(DOCS.rglob("*.md")) - {index}
    titled = [(headings(page)[0], str(page.relative_to(DOCS))) for page in pages]
    assert sorted(listed) == sorted(titled)


def test_the_tutorials_promise_no_address_to_a_machine() -> None:
    """OpenNebula gives addresses in turn, and each run of `b2ct verify` takes one."""
    text = "".join(page.read_text() for page in sorted((DOCS / "tutorial").glob("*.md")))
    (line,) = re.findall(r"\{first: \S+, last: \S+\}", text)
    first, last = map(ip_address, yaml.safe_load(line).values())
    named = map(ip_address, re.findall(r"\b10(?:\.\d+){3}\b", text.replace(line, "")))
    assert not [one for one in named if int(first) <= int(one) <= int(last)]


def test_every_role_is_told_with_its_stage() -> None:
    text = (DOCS / "reference" / "roles.md").read_text()
    told = {
        stage: set(re.findall(r"roles/(\w+)/README", roles))
        for stage, roles in re.findall(r"(?m)^- `(\w+)`: (\[.*(?:\n  .*)*)", text)
    }
    known: set[str] = set()
    for stage in STAGES:
        known |= told[stage]
        plays = yaml.safe_load((ROOT / "playbooks" / f"{stage}.yml").read_text())
        played = {
            role["role"].rpartition(".")[2] for play in plays for role in play.get("roles", ())
        }
        assert played <= known, f"roles.md misses a role of {stage}"
    assert known | {*plain_aliases(Kind.ROLE)} == {role.name for role in (ROOT / "roles").iterdir()}


def test_pages_that_messages_name_exist() -> None:
    """``see docs/guides/x.md, A heading``: in code, templates, tasks and scripts."""
    named = 0
    missing = []
    for file in (path for folder in PRODUCT for path in sorted((ROOT / folder).rglob("*"))):
        if not file.is_file() or file.suffix == ".pyc":
            continue
        # Python's literals and YAML's blocks go on in the next line.
        text = re.sub(r'"?\s*\n\s*f?"?', " ", file.read_text(errors="replace"))
        text = re.sub(r"\s+", " ", text)
        for match in re.finditer(r"docs/[\w/.-]+?\.md", text):
            named += 1
            page = ROOT / match[0]
            rest = re.match(r", ([A-Z].*)", text[match.end() :])
            if not page.exists() or (rest and not rest[1].startswith(tuple(headings(page)))):
                missing.append(f"{file.relative_to(ROOT)}: {text[match.start() :][:90]}")
    assert missing == []
    assert named > 20


#: Whoever registers one of these names could run code beside a site's vault.
NOT_OURS = re.compile(
    r"(git(hub|lab)\.com[/:]|pypi\.org/(project|simple)/)b2ct\b"
    r"|\b(pip[3x]?|uv tool|uv pip) (install|download|run) (-\S+ )*['\"]?b2ct(?![-/\w])"
    r"|ansible-galaxy collection install (-\S+ )*b2ct\.cloud\b"
)


def test_no_file_names_an_address_or_package_that_the_project_does_not_own() -> None:
    """Users install from a checkout or a wheel: docs/guides/install-b2ct.md."""
    folders = (*PRODUCT, ".ci", "benchmarks", "docs", "extensions", "meta", "tools")
    files = [path for folder in folders for path in (ROOT / folder).rglob("*")]
    files += [*ROOT.glob("*.md"), *ROOT.glob("tests/*/README.md"), ROOT / "tests/README.md"]
    files += [ROOT / name for name in ("Makefile", "galaxy.yml", "pyproject.toml")]
    assert [
        f"{file.relative_to(ROOT)}: {found[0]}"
        for file in sorted(files)
        if file.is_file() and file.suffix != ".pyc"
        if (found := NOT_OURS.search(file.read_text(errors="replace")))
    ] == []


def test_the_yaml_traps_are_as_told() -> None:
    data = parse("a: 6.10\nb: 0012\nc: no\nd: 52:54:00:20:00:11\n", "f").data
    assert data == {"a": 6.1, "b": 10, "c": False, "d": data["d"]}
    assert isinstance(data["d"], int)


def test_the_handbook_builds_without_a_warning(tmp_path: Path) -> None:
    """Every link leads somewhere.

    Only `make docs` renders the pages of roles and modules, which takes longer than all others.
    """
    source = tmp_path / "docs"
    shutil.copytree(DOCS, source, ignore=shutil.ignore_patterns("collection"))
    for other in set(ROOT.iterdir()) - {DOCS}:  # pages link to files outside docs/
        (tmp_path / other.name).symlink_to(other)
    (source / "reference" / "collection").mkdir()
    for name in ("index", *(f"{role.name}_role" for role in (ROOT / "roles").iterdir())):
        (source / "reference" / "collection" / f"{name}.rst").write_text(":orphan:\n\nStub\n====\n")
    build = ["sphinx", "--quiet", "--fail-on-warning", "--builder", "dummy"]
    done = subprocess.run(
        [sys.executable, "-m", *build, str(source), str(tmp_path / "built")],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


def test_roles_and_modules_link_to_no_other_collection() -> None:
    """The handbook has no page for it, which only `make docs` would notice: write C(…)."""
    files = [*ROOT.glob("plugins/**/*.py"), *ROOT.glob("roles/*/meta/argument_specs.yml")]
    foreign = re.compile(r"\b[MP]\((?!b2ct\.cloud\.)\w+\.\w+\.")
    assert [str(file.relative_to(ROOT)) for file in files if foreign.search(file.read_text())] == []


def test_roles_and_modules_are_documented(tmp_path: Path) -> None:
    """As ansible-doc, and the handbook, read them."""
    programs = Path(sys.executable).parent
    options = ["--use-current", "--fail-on-error", "--squash-hierarchy", "--dest-dir"]
    done = subprocess.run(
        [programs / "antsibull-docs", "collection", *options, tmp_path, "b2ct.cloud"],
        env={**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert (tmp_path / "base_role.rst").exists()

"""The documentation is consistent with the source code."""

from __future__ import annotations

import os
import re
import runpy
import shutil
import subprocess
import sys
from hashlib import sha256
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from b2ct.load.document import parse

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PRODUCT_DIRS = ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")


def headings(page: Path) -> list[str]:
    return re.findall(r"^#+ (.*)$", page.read_text(), re.M)


def test_docs_mention_glideinwms_only_as_a_limitation() -> None:
    """GlideinWMS is unsupported: its workers would boot and stay idle."""
    mentions = [
        f"{page.name}: {line}"
        for page in (ROOT / "README.md", *DOCS.rglob("*.md"))
        for line in page.read_text().splitlines()
        if "glideinwms" in line.lower() and "limitations.md" not in f"{page.name} {line}"
    ]
    assert mentions == []


def test_the_pictures_are_up_to_date() -> None:
    """Two SVGs are regenerated and compared. For the others, the sources must be unchanged."""
    generator = runpy.run_path(str(ROOT / "tools" / "pictures"))
    for name, function_name in (("site.svg", "site"), ("deploy.svg", "deployment")):
        assert (DOCS / "pictures" / name).read_text() == generator[function_name](), (
            "run: make docs"
        )
    for line in (DOCS / "pictures" / "layouts.sha256").read_text().splitlines():
        recorded_digest, name = line.split()
        actual_digest = sha256((ROOT / name).read_bytes()).hexdigest()
        assert actual_digest == recorded_digest, f"{name} has changed, run: make pictures"


def test_the_index_lists_every_page_once_under_its_title() -> None:
    """The index uses plain links, because a toctree shows none in the repository view."""
    index = DOCS / "index.md"
    index_links = re.findall(r"(?m)^(?:-|\d+\.) \[(.*?)\]\((.*?)\)", index.read_text())
    pages = set(DOCS.rglob("*.md")) - {index}
    titles_and_paths = [(headings(page)[0], str(page.relative_to(DOCS))) for page in pages]
    assert sorted(index_links) == sorted(titles_and_paths)


def test_tutorials_name_no_address_from_the_vm_range() -> None:
    """A VM's address is unpredictable: leases are sequential, and `b2ct verify` takes one."""
    text = "".join(page.read_text() for page in sorted((DOCS / "tutorial").glob("*.md")))
    addresses = [ip_address(address) for address in re.findall(r"\b10(?:\.\d+){3}\b", text)]
    assert addresses
    assert not [address for address in addresses if address in ip_network("10.213.0.0/22")]


def test_pages_and_headings_cited_in_messages_exist() -> None:
    """Check each ``see docs/guides/x.md, A heading`` in code, templates, tasks and scripts."""
    citation_count = 0
    missing = []
    for file in (path for folder in PRODUCT_DIRS for path in sorted((ROOT / folder).rglob("*"))):
        if not file.is_file() or file.suffix == ".pyc":
            continue
        # Join lines, as Python literals and YAML blocks may continue on the next line.
        text = re.sub(r'"?\s*\n\s*f?"?', " ", file.read_text(errors="replace"))
        text = re.sub(r"\s+", " ", text)
        for match in re.finditer(r"docs/[\w/.-]+?\.md", text):
            citation_count += 1
            page = ROOT / match[0]
            heading_match = re.match(r", ([A-Z].*)", text[match.end() :])
            if not page.exists() or (
                heading_match and not heading_match[1].startswith(tuple(headings(page)))
            ):
                missing.append(f"{file.relative_to(ROOT)}: {text[match.start() :][:90]}")
    assert missing == []
    assert citation_count > 20


#: Anyone who registers one of these names could run code on a workstation that holds a site's
#: vault.
UNOWNED_NAMES = re.compile(
    r"(git(hub|lab)\.com[/:]|pypi\.org/(project|simple)/)b2ct\b"
    r"|\b(pip[3x]?|uv tool|uv pip) (install|download|run) (-\S+ )*['\"]?b2ct(?![-/\w])"
    r"|ansible-galaxy collection install (-\S+ )*b2ct\.cloud\b"
)


def test_no_file_names_a_url_or_package_the_project_does_not_own() -> None:
    """Anyone could register the name b2ct on PyPI, Galaxy or GitHub, and serve malicious code.

    Users install from a checkout or a wheel: docs/guides/install-b2ct.md.
    """
    folders = (*PRODUCT_DIRS, ".ci", "benchmarks", "docs", "extensions", "meta", "tools")
    files = [path for folder in folders for path in (ROOT / folder).rglob("*")]
    files += [*ROOT.glob("*.md"), *ROOT.glob("tests/*/README.md"), ROOT / "tests/README.md"]
    files += [ROOT / name for name in ("Makefile", "galaxy.yml", "pyproject.toml")]
    assert [
        f"{file.relative_to(ROOT)}: {match[0]}"
        for file in sorted(files)
        if file.is_file() and file.suffix != ".pyc"
        if (match := UNOWNED_NAMES.search(file.read_text(errors="replace")))
    ] == []


def test_unquoted_yaml_values_are_misread_as_the_docs_warn() -> None:
    """YAML 1.1 reads these as a float, an octal number, a boolean and a base-60 integer."""
    data = parse("a: 6.10\nb: 0012\nc: no\nd: 52:54:00:20:00:11\n", "f").data
    assert data == {"a": 6.1, "b": 10, "c": False, "d": data["d"]}
    assert isinstance(data["d"], int)


def test_the_handbook_builds_without_a_warning(tmp_path: Path) -> None:
    """Sphinx finds no broken link.

    The pages of roles and modules are stubs here. They take longer to render than all other pages,
    so only `make docs` does so.
    """
    source = tmp_path / "docs"
    shutil.copytree(DOCS, source, ignore=shutil.ignore_patterns("collection"))
    for entry in set(ROOT.iterdir()) - {DOCS}:  # pages link to files outside docs/
        (tmp_path / entry.name).symlink_to(entry)
    (source / "reference" / "collection").mkdir()
    for name in ("index", *(f"{role.name}_role" for role in (ROOT / "roles").iterdir())):
        (source / "reference" / "collection" / f"{name}.rst").write_text(":orphan:\n\nStub\n====\n")
    sphinx_args = ["sphinx", "--quiet", "--fail-on-warning", "--builder", "dummy"]
    result = subprocess.run(
        [sys.executable, "-m", *sphinx_args, str(source), str(tmp_path / "built")],
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr


def test_roles_and_modules_link_to_no_other_collection() -> None:
    """Such a link is broken in the handbook, and only `make docs` would notice. Use C(…)."""
    files = [*ROOT.glob("plugins/**/*.py"), *ROOT.glob("roles/*/meta/argument_specs.yml")]
    foreign_link = re.compile(r"\b[MP]\((?!b2ct\.cloud\.)\w+\.\w+\.")
    assert [
        str(file.relative_to(ROOT)) for file in files if foreign_link.search(file.read_text())
    ] == []


def test_antsibull_builds_role_and_module_docs_without_errors(tmp_path: Path) -> None:
    """antsibull-docs reads the same documentation as ansible-doc and the handbook."""
    bin_dir = Path(sys.executable).parent
    options = ["--use-current", "--fail-on-error", "--squash-hierarchy", "--dest-dir"]
    result = subprocess.run(
        [bin_dir / "antsibull-docs", "collection", *options, tmp_path, "b2ct.cloud"],
        env={**os.environ, "PATH": f"{bin_dir}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert (tmp_path / "base_role.rst").exists()

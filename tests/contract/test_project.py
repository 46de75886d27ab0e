"""Project packaging: CI commands, locked dependencies, the wheel and the collection archive."""

from __future__ import annotations

import itertools
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import venv
import zipfile
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from b2ct import __version__
from b2ct.cli import COMMANDS
from b2ct.deploy.ansible_patches import NEWEST_TESTED

ROOT = Path(__file__).resolve().parents[2]


def test_ci_runs_the_command_of_the_readme() -> None:
    commands = [
        line for line in (ROOT / ".ci/run").read_text().splitlines() if line.startswith("make")
    ]
    assert commands == ["make test", "make integration-test"]
    readme = (ROOT / "README.md").read_text()
    assert "make test" in readme
    assert "make demo" in readme


def test_collection_and_python_package_have_the_same_version() -> None:
    """Galaxy needs semantic versioning, which writes 1.2.3.dev0 as 1.2.3-dev0."""
    galaxy_version = yaml.safe_load((ROOT / "galaxy.yml").read_text())["version"]
    assert galaxy_version == re.sub(r"^(\d+\.\d+\.\d+)\.?(?=\D)", r"\1-", __version__)


def locked_versions(name: str) -> dict[str, str]:
    """Return the versions pinned in tools/pip-NAME.txt; assert that each has a hash."""
    text = (ROOT / "tools" / f"pip-{name}.txt").read_text()
    assert "://" not in text, "a list names no server"
    entries = re.findall(r"^([\w.-]+)==([^ ;\\]+)(.*(?:\n .*)+)", text, re.MULTILINE)
    assert len(entries) == text.count("==") - text.count(" == ")
    assert all("--hash=sha256:" in hash_lines for *_, hash_lines in entries)
    return {canonicalize_name(package): version for package, version, _ in entries}


def test_lock_files_satisfy_pyproject_and_agree_with_each_other() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    groups = {
        "run": project["project"]["dependencies"],
        "build": project["dependency-groups"]["build"],
        "docs": project["dependency-groups"]["docs"],
        "test": project["dependency-groups"]["test"],
    }
    lock_files = {name: locked_versions(name) for name in groups}
    for name, requirements in groups.items():
        for requirement in map(Requirement, requirements):
            version = lock_files[name].get(canonicalize_name(requirement.name))
            message = f"{requirement} is not in tools/pip-{name}.txt: run tools/lock"
            assert version and requirement.specifier.contains(version), message
    for first, second in itertools.combinations(lock_files.values(), 2):
        common = first.keys() & second.keys()
        assert {name: first[name] for name in common} == {name: second[name] for name in common}
    test_tools = {Requirement(text).name for text in groups["test"]}
    assert not test_tools & lock_files["run"].keys(), "make setup installs no test tools"


def test_ansible_core_requirement_is_2_16_or_newer_without_a_cap() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == ">=3.11"
    assert "ansible-core>=2.16" in project["dependencies"]
    assert locked_versions("oldest")["ansible-core"].startswith("2.16.")
    assert locked_versions("newest")["ansible-core"].startswith("{}.{}.".format(*NEWEST_TESTED))


def test_runtime_lock_has_passlib_and_not_libpass() -> None:
    """The two packages install the same files, so they cannot coexist."""
    assert locked_versions("run").keys() & {"libpass", "passlib"} == {"passlib"}


def test_dirac_lock_file_satisfies_its_dependency_group() -> None:
    """DIRAC has a separate virtualenv, so its versions may differ from the other lock files."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    versions = locked_versions("dirac")
    for requirement in map(Requirement, project["dependency-groups"]["dirac"]):
        assert requirement.specifier.contains(versions[canonicalize_name(requirement.name)])


def test_every_documented_make_target_exists() -> None:
    result = subprocess.run(["make", "-n", "help"], cwd=ROOT, capture_output=True, check=True)
    assert result.returncode == 0
    makefile = (ROOT / "Makefile").read_text()
    for document in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))):
        for line in document.read_text().splitlines():
            if line.strip().startswith("make "):
                target = line.split()[1]
                assert f"\n{target}:" in makefile, f"{document.name}: make {target} does not exist"


def library_files(folder: str) -> set[str]:
    """Return the paths that the shared library's modules have in a folder of an archive."""
    library = ROOT / "plugins/module_utils"
    return {f"{folder}/{file.relative_to(library)}" for file in library.rglob("*.py")}


def test_sdist_has_shared_library_at_both_of_its_paths() -> None:
    """b2ct/shared is a symlink, and Hatchling visits each folder only once."""
    sdist = pytest.importorskip("hatchling.builders.sdist")
    files = {
        included.distribution_path
        for included in sdist.SdistBuilder(str(ROOT)).recurse_included_files()
    }
    assert library_files("b2ct/shared") | library_files("plugins/module_utils") <= files


@pytest.mark.slow
def test_wheel_works_from_any_folder(tmp_path: Path) -> None:
    """Installed in a fresh virtualenv, the wheel renders, deploys and verifies its example."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    subprocess.run(
        [
            *(sys.executable, "-m", "pip", "-q", "wheel", "--no-deps", "--no-build-isolation"),
            *("-w", str(tmp_path), str(ROOT)),
        ],
        check=True,
        env=environment,
    )
    (wheel,) = tmp_path.glob("b2ct-*.whl")
    names = zipfile.ZipFile(wheel).namelist()
    assert "ansible_collections/b2ct/cloud/plugins/inventory/site.py" in names
    assert "ansible_collections/b2ct/cloud/playbooks/site.yml" in names
    assert "b2ct/verify/checks/test_system.py" in names
    assert library_files("b2ct/shared") <= set(names)
    assert library_files("ansible_collections/b2ct/cloud/plugins/module_utils") <= set(names)
    man_pages = {Path(name).name for name in names if "/data/share/man/man1/" in name}
    assert man_pages == {"b2ct.1", *(f"b2ct-{command}.1" for command in COMMANDS)}
    handbook = {name.partition("/data/share/doc/b2ct/")[2] for name in names}
    assert handbook >= {str(page.relative_to(ROOT)) for page in ROOT.glob("docs/**/*.md")}
    assert not [name for name in names if name.startswith(("tests/", "benchmarks/"))]
    # Borrow the dependencies from the current environment; only b2ct itself comes from the wheel.
    builder = venv.EnvBuilder(with_pip=False, system_site_packages=False)
    builder.create(tmp_path / "venv")
    site_packages = next((tmp_path / "venv/lib").glob("python*/site-packages"))
    zipfile.ZipFile(wheel).extractall(site_packages)
    purelib = next(Path(path) for path in sys.path if path.endswith("site-packages"))
    (site_packages / "dependencies.pth").write_text(f"{purelib}\n")
    python = tmp_path / "venv/bin/python"
    example = site_packages / "b2ct/_data/inventories/example"
    script = "from b2ct.cli import main; main()"

    def run_b2ct(*arguments: str) -> str:
        result = subprocess.run(
            [str(python), "-c", script, *arguments],
            cwd=tmp_path,
            env=environment | {"B2CT_VAULT_PASSWORD_FILE": str(example / "vault-password.example")},
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout

    package_file = subprocess.run(
        [str(python), "-c", "import b2ct; print(b2ct.__file__)"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    assert package_file.startswith(str(site_packages))
    run_b2ct("check", str(example))
    assert "vault_root_password:" in run_b2ct("vault", "view", str(example))
    run_b2ct("kickstart", str(example), "-o", str(tmp_path / "out"))
    assert sorted(path.name for path in (tmp_path / "out").glob("*.ks")) == [
        "control1.ks",
        "control2.ks",
        "node1.ks",
        "node2.ks",
    ]
    # Run a playbook and checks from the wheel against localhost, without changing anything.
    local_site = tmp_path / "local"
    local_site.mkdir()
    shutil.copy(example / "site.yml", local_site)
    (
        local_site / "group_vars"
    ).mkdir()  # for all nodes, because the lock is kept on the control nodes
    (local_site / "group_vars" / "all.yml").write_text(
        f"ansible_connection: local\nansible_python_interpreter: {python}\n"
    )
    (local_site / "host_vars").mkdir()
    (local_site / "host_vars" / "cache1.yml").write_text(
        "precheck_names: []\nprecheck_repositories: []\nprecheck_mounts: [/proc]\n"
        "precheck_family: ''\nprecheck_major: 0\nprecheck_ports: []\n"
    )
    environment["XDG_STATE_HOME"] = str(tmp_path / "state")
    environment["B2CT_LOCK_FILE"] = str(tmp_path / "lock")
    output = run_b2ct("deploy", str(local_site), "--stage", "precheck", "cache1")
    assert "precheck: done in " in output
    (log,) = (tmp_path / "state").rglob("deploy-*.log")
    assert (
        f"{site_packages}/ansible_collections/b2ct/cloud/playbooks/precheck.yml" in log.read_text()
    )
    (local_site / "checks").mkdir()
    (local_site / "checks" / "test_own.py").write_text(
        'GROUPS = ("cache",)\n\ndef test_x(host):\n    """It has a table of accounts"""\n'
        '    assert host.file("/etc/passwd").exists\n'
    )
    assert "example: accepted: 2 checks" in run_b2ct("verify", "local", "cache1", "--only", "own")


@pytest.mark.slow
def test_collection_archive_lists_each_role_and_has_its_readme(tmp_path: Path) -> None:
    subprocess.run([sys.executable, ROOT / "tools" / "collection", tmp_path], check=True)
    (archive,) = tmp_path.glob("*.tar.gz")
    with tarfile.open(archive) as tar:
        readmes = {
            member.name: tar.extractfile(member).read().decode()
            for member in tar
            if member.name.endswith("README.md")
        }
    for role in (path.name for path in (ROOT / "roles").iterdir()):
        assert f"`b2ct.cloud.{role}`" in readmes["README.md"]
        readme = f"roles/{role}/README.md"
        assert readmes[readme] == (ROOT / readme).read_text()


def test_relative_links_in_the_docs_point_to_existing_files() -> None:
    documents = [ROOT / "README.md", ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").rglob("*.md"))]
    broken = [
        f"{document.relative_to(ROOT)}: {target}"
        for document in documents
        for target in re.findall(r"\]\(([^)#]+)", document.read_text())
        if not target.startswith(("http://", "https://"))
        and not (document.parent / target).exists()
    ]
    assert broken == []

"""Following the guide "Add a service" exactly gives a working service, with no other edits."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
GUIDE = ROOT / "docs" / "developers" / "add-a-service.md"
#: A file's name at the beginning of a paragraph, and the code block after it.
STEP = re.compile(r"^`([\w/.-]+\.\w+)`[^\n]*:\n\n```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class SourceCopy:
    """A copy of the source with the guide's steps applied, and a site that uses the service."""

    folder: Path

    def run(self, program: str, *arguments: str) -> tuple[int, str]:
        """Run a program of this virtualenv in the copy; return its exit code and output."""
        result = subprocess.run(
            [Path(sys.executable).parent / program, *arguments],
            cwd=self.folder,
            env=os.environ
            | {
                "PYTHONPATH": str(self.folder),
                "ANSIBLE_COLLECTIONS_PATH": str(self.folder / "collections"),
                "ANSIBLE_LOCAL_TEMP": str(self.folder / "ansible"),
                "NO_COLOR": "1",
            },
            capture_output=True,
            text=True,
            check=False,
        )
        return result.returncode, result.stdout + result.stderr


def apply_guide_steps(folder: Path) -> None:
    """Apply each step of the guide: write a new file, or patch an existing file with a diff."""
    for name, language, block in STEP.findall(GUIDE.read_text()):
        file = folder / name
        if language != "diff":
            assert not file.exists(), f"{name} is there already"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(block)
            continue
        lines = block.splitlines(keepends=True)
        before = "".join(line[1:] for line in lines if line[0] != "+")
        text = file.read_text()
        assert text.count(before) == 1, f"the page does not fit {name}:\n{before}"
        file.write_text(text.replace(before, "".join(line[1:] for line in lines)))


@pytest.fixture(scope="module")
def source_copy(tmp_path_factory: pytest.TempPathFactory) -> SourceCopy:
    """Return a copy of the source tree with the guide's syslog service added and enabled."""
    folder = tmp_path_factory.mktemp("source")
    for name in ("b2ct", "playbooks", "roles", "tests/contract"):
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in (
        "galaxy.yml",
        "inventories",
        "iso_builder",
        "kickstart_templates",
        "meta",
        "plugins",
    ):
        (folder / name).symlink_to(ROOT / name)
    collection = folder / "collections/ansible_collections/b2ct/cloud"
    collection.parent.mkdir(parents=True)
    collection.symlink_to(folder)
    apply_guide_steps(folder)
    (folder / "site.yml").write_text(f"{BASE}syslog: {{keep_days: 90}}\n")
    return SourceCopy(folder)


def test_inventory_has_new_group_variables_and_firewall_rule(source_copy: SourceCopy) -> None:
    """With the guide's example service, syslog, only the control node receives logs."""
    exit_code, output = source_copy.run("ansible-inventory", "-i", "site.yml", "--list")
    assert exit_code == 0, output
    inventory = json.loads(output)
    assert inventory["syslog"] == {"hosts": ["control1", "node1"]}
    hostvars = inventory["_meta"]["hostvars"]
    specs = yaml.safe_load(
        (source_copy.folder / "roles/syslog/meta/argument_specs.yml").read_text()
    )
    declared = specs["argument_specs"]["main"]["options"]
    for name, receives in (("control1", True), ("node1", False)):
        variables = {
            key: value for key, value in hostvars[name].items() if key.startswith("syslog_")
        }
        assert variables == {
            "syslog_keep_days": 90,
            "syslog_receivers": ["10.20.0.11"],
            "syslog_receives": receives,
        }
        assert set(variables) == set(declared)
        rule = {
            "name": "syslog",
            "protocol": "tcp",
            "ports": ["601"],
            "sources": ["10.20.0.0/24"],
        }
        assert (rule in hostvars[name]["base_firewall_rules"]) == receives


def test_check_rejects_new_service_without_control_node(source_copy: SourceCopy) -> None:
    """The guide adds a `b2ct check` rule for its example service, syslog."""
    assert source_copy.run("b2ct", "check", "site.yml")[0] == 0
    text = (
        (source_copy.folder / "site.yml")
        .read_text()
        .replace("roles: [control]", "roles: [hypervisor]")
    )
    (source_copy.folder / "wrong.yml").write_text(text)
    exit_code, output = source_copy.run("b2ct", "check", "wrong.yml")
    assert exit_code == 2
    assert "syslog: no control node is there to keep the logs" in output


def test_new_playbook_is_a_deploy_stage_and_passes_syntax_check(source_copy: SourceCopy) -> None:
    """The playbook is that of syslog, the example service of the guide "Add a service"."""
    output = source_copy.run("b2ct", "deploy", "--help")[1]
    assert re.search(
        r"^ +syslog +Collect the logs of all nodes on the control nodes$", output, re.M
    )
    playbook = ("playbooks/syslog.yml", "--syntax-check")
    exit_code, output = source_copy.run("ansible-playbook", "-i", "site.yml", *playbook)
    assert exit_code == 0, output


def test_new_role_and_playbook_pass_the_contract_tests(source_copy: SourceCopy) -> None:
    """They belong to syslog, the example service of the guide "Add a service"."""
    files = ("tests/contract/test_roles.py", "tests/contract/test_playbooks.py")
    pytest_args = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "-k", "syslog")
    exit_code, output = source_copy.run("python", *pytest_args, *files)
    assert exit_code == 0, output

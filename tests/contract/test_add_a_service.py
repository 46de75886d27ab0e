"""The page "Add a service" works as it stands, and no file that it does not name has to change."""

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
PAGE = ROOT / "docs" / "developers" / "add-a-service.md"
#: A file's name at the beginning of a paragraph, and the code block after it.
STEP = re.compile(r"^`([\w/.-]+\.\w+)`[^\n]*:\n\n```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Copy:
    """A copy of the source in which the page was followed, and a site that uses the service."""

    folder: Path

    def run(self, program: str, *arguments: str) -> tuple[int, str]:
        """Run a program of this Python on the copy; return its exit code and what it printed."""
        done = subprocess.run(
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
        return done.returncode, done.stdout + done.stderr


def follow(folder: Path) -> None:
    """Do what each step of the page says: write a file, or change one as a diff shows."""
    for name, kind, block in STEP.findall(PAGE.read_text()):
        file = folder / name
        if kind != "diff":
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
def copy(tmp_path_factory: pytest.TempPathFactory) -> Copy:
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
    follow(folder)
    (folder / "site.yml").write_text(f"{BASE}syslog: {{keep_days: 90}}\n")
    return Copy(folder)


def test_group_variables_and_ports_reach_ansible(copy: Copy) -> None:
    code, printed = copy.run("ansible-inventory", "-i", "site.yml", "--list")
    assert code == 0, printed
    listed = json.loads(printed)
    assert listed["syslog"] == {"hosts": ["control1", "node1"]}
    hosts = listed["_meta"]["hostvars"]
    specs = yaml.safe_load((copy.folder / "roles/syslog/meta/argument_specs.yml").read_text())
    declared = specs["argument_specs"]["main"]["options"]
    for name, receives in (("control1", True), ("node1", False)):
        variables = {key: value for key, value in hosts[name].items() if key.startswith("syslog_")}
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
        assert (rule in hosts[name]["base_firewall_rules"]) == receives


def test_the_rule_is_applied(copy: Copy) -> None:
    assert copy.run("b2ct", "check", "site.yml")[0] == 0
    text = (copy.folder / "site.yml").read_text().replace("roles: [control]", "roles: [hypervisor]")
    (copy.folder / "wrong.yml").write_text(text)
    code, printed = copy.run("b2ct", "check", "wrong.yml")
    assert code == 2
    assert "syslog: no control node is there to keep the logs" in printed


def test_the_play_is_a_stage_that_ansible_accepts(copy: Copy) -> None:
    printed = copy.run("b2ct", "deploy", "--help")[1]
    assert re.search(
        r"^ +syslog +Collect the logs of all nodes on the control nodes$", printed, re.M
    )
    playbook = ("playbooks/syslog.yml", "--syntax-check")
    code, printed = copy.run("ansible-playbook", "-i", "site.yml", *playbook)
    assert code == 0, printed


def test_the_files_keep_the_conventions(copy: Copy) -> None:
    files = ("tests/contract/test_roles.py", "tests/contract/test_playbooks.py")
    pytest_words = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "-k", "syslog")
    code, printed = copy.run("python", *pytest_words, *files)
    assert code == 0, printed

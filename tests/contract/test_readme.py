"""The commands in the README's table "Try it" are commands that tests run."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.model import ReleaseId
from iso_builder.keyinspect import read_key_folder
from tests.containers import plain_molecule
from tests.support.ansible import plain
from tests.support.media.image_key import store, store_fake_image  # noqa: F401 - a fixture
from tests.support.project.readme import readme_commands
from tests.support.sites.site_texts import SSH_KEY


def test_the_first_screen_says_what_b2ct_is_and_sets_up() -> None:
    introduction, _, _ = (plain.ROOT / "README.md").read_text().partition("\n## ")
    terms = (
        *("command-line tool", "Ansible collection", "kickstart", "ISO", "USB", "testinfra"),
        *("OpenNebula on KVM", "Squid", "rOCCI", "CLVM", "GFS2", "Heartbeat", "DRBD"),
    )
    assert [term for term in terms if term not in introduction] == []


def test_a_new_site_gives_a_usb_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    new, usb_image = (line.split()[1:] for line in readme_commands("build USB installers"))
    # What a user answers in a terminal.
    answers = ["--domain=example.org", "--admin=ada", "--dns=192.0.2.53"]
    result = CliRunner().invoke(main, [*new, *answers, "--ssh-key", SSH_KEY])
    assert result.exit_code == 0, result.output
    store_fake_image(ReleaseId.DEBIAN_13, tmp_path / "inventories/torino")
    result = CliRunner().invoke(main, usb_image)
    assert result.exit_code == 0, result.output
    assert "/b2ct/debian-13/system.squashfs" in read_key_folder(tmp_path / "torino.img", "/b2ct")


def test_the_scenario_plain_runs_the_playbook_command() -> None:
    assert readme_commands("start a plain") == plain.COPY.splitlines()
    assert readme_commands("run playbooks") == plain.DEPLOY.splitlines()


def test_the_molecule_commands_are_those_of_the_tests() -> None:
    setup, scenario = readme_commands("check roles")
    assert f" {setup}\n" in (plain.ROOT / ".github/workflows/test.yml").read_text()
    assert scenario == plain_molecule.SQUID_TEST_COMMAND

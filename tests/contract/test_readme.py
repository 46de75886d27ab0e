"""The tests run the commands in the README's "Try it" table."""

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


def test_readme_introduction_names_the_key_features() -> None:
    introduction, _, _ = (plain.ROOT / "README.md").read_text().partition("\n## ")
    terms = (
        *("command-line tool", "Ansible collection", "kickstart", "ISO", "USB", "testinfra"),
        *("OpenNebula on KVM", "Squid", "rOCCI", "CLVM", "GFS2", "Heartbeat", "DRBD"),
    )
    assert [term for term in terms if term not in introduction] == []


def test_readme_commands_build_usb_image_for_a_new_site(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    new_argv, usb_image_argv = (
        line.split()[1:] for line in readme_commands("build USB installers")
    )
    # These options replace the answers that a user would give at the prompts.
    answers = ["--domain=example.org", "--admin=ada", "--dns=192.0.2.53"]
    result = CliRunner().invoke(main, [*new_argv, *answers, "--ssh-key", SSH_KEY])
    assert result.exit_code == 0, result.output
    store_fake_image(ReleaseId.DEBIAN_13, tmp_path / "inventories/torino")
    result = CliRunner().invoke(main, usb_image_argv)
    assert result.exit_code == 0, result.output
    assert "/b2ct/debian-13/system.squashfs" in read_key_folder(tmp_path / "torino.img", "/b2ct")


def test_readme_playbook_commands_match_the_plain_scenario() -> None:
    """The README shows the very commands that the Molecule scenario ``plain`` runs."""
    assert readme_commands("start a plain") == plain.COPY.splitlines()
    assert readme_commands("run playbooks") == plain.DEPLOY.splitlines()


def test_readme_molecule_commands_match_those_that_ci_runs() -> None:
    setup, scenario = readme_commands("check roles")
    assert f" {setup}\n" in (plain.ROOT / ".github/workflows/test.yml").read_text()
    assert scenario == plain_molecule.SQUID_TEST_COMMAND

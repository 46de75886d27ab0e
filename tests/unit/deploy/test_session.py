"""A session runs several playbooks under one lock, without the command line."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from b2ct.commands import rehearse
from b2ct.deploy import lock
from b2ct.deploy.session import open_session
from b2ct.deploy.view import LineView
from b2ct.errors import Interrupted
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from tests.support.deploy.fixtures import PASSWORD, SECRET, Run

VAULT = VaultOptions(password_files=(PASSWORD,))
NOTE_PLAYBOOK = """\
- name: Note
  hosts: all
  gather_facts: false
  tasks:
    - ansible.builtin.shell: echo {{ word }} {{ inventory_hostname }} >> {{ scratch }}/notes
    - ansible.builtin.debug: {msg: "it is {{ vault_root_password }}"}
"""


@pytest.mark.slow
def test_playbooks_and_stages_run_under_one_lock_into_one_log(
    site: Path, stages: Path, scratch: Path
) -> None:
    (stages / "note.yml").write_text(NOTE_PLAYBOOK)
    with open_session(read_site(site), "work", VAULT, Login()) as session:
        holder = lock.holder(site)
        for word, host in (("first", "control1"), ("second", "node1")):
            stage_end = session.play(
                "note", f"-eword={word}", hosts=[host], as_json=True, interrupt_message=""
            )
            assert stage_end.good
        outcome = session.stages(
            ["base"], LineView(sys.stdout, ("base",)), full=True, interrupt_message=""
        )
        assert holder is not None and lock.holder(site) == holder
    assert lock.holder(site) is None
    assert not outcome.stopped and (scratch / "node1.conf").exists()
    assert (scratch / "notes").read_text() == "first control1\nsecond node1\n"
    log = session.log.read_text()
    assert log.count("it is [secret]") == 2 and "Write the file" in log and SECRET not in log


@pytest.mark.usefixtures("stages")
def test_ctrl_c_is_reported_once_and_releases_the_lock(
    site: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("b2ct.deploy.playbook.AnsibleProcess.__init__", interrupt)
    with (
        pytest.raises(Interrupted),
        open_session(read_site(site), "work", VAULT, Login()) as session,
    ):
        session.play("base", as_json=False, interrupt_message="Half done.")
    assert capsys.readouterr().err == f"Half done.\nLog: {session.log}\n"
    assert lock.holder(site) is None
    # A rehearsal survives Ctrl-C, so that it can still explain how to reach and remove its servers.
    assert rehearse._run_step("deploy", str(site), site / "report", VAULT, Login()) is False
    assert f"$ b2ct deploy {site} --vault-password-file {PASSWORD}\n" in capsys.readouterr().err


def test_misspelt_key_in_role_metadata_is_refused_before_anything_runs(
    b2ct: Run, stages: Path, scratch: Path
) -> None:
    (stages.parent / "roles/maker/meta/b2ct.yml").write_text("host: alone\n")
    result = b2ct("deploy", "--full")
    assert result.exit_code == 2, result.output
    assert "maker/meta/b2ct.yml: unknown key 'host'\n  hint: did you mean 'hosts'?" in result.stderr
    assert not list(scratch.iterdir())

"""Test `b2ct deploy` with real Ansible runs on the local host, in a scratch folder."""

from __future__ import annotations

import contextlib
import json
import os
import pwd
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.declarations.stages import PRECHECK, STAGES, playbook
from b2ct.errors import B2ctError
from b2ct.system.process import process
from tests.support.deploy.fixtures import PASSWORD, SECRET, Run
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
TWO_STAGES = ("--stage", "base", "--stage", "network")


def log_files(tmp_path: Path) -> list[Path]:
    return sorted((tmp_path / "state").rglob("*.log"))


def test_failed_stage_stops_deploy_and_next_deploy_resumes_there(
    b2ct: Run, scratch: Path, tmp_path: Path
) -> None:
    """The network stage fails until the flag file exists. Logs must be private and redacted."""
    first = b2ct("deploy")
    assert first.exit_code == 1, first.output
    assert "base: done in " in first.output
    assert "network: node1: FAILED: Demand the flag" in first.output
    assert "cache" not in first.output.replace("cache1", "")
    assert "Continue with: b2ct deploy" in first.output
    assert (scratch / "node1.conf").read_text() == f"one\ntwo\n{SECRET}\n"

    (scratch / "flag").touch()
    second = b2ct("deploy")
    assert second.exit_code == 0, second.output
    assert "base: nothing to do" in second.output
    assert "network: done in " in second.output
    assert "cache: nothing to do" in second.output

    for log in log_files(tmp_path):
        assert log.stat().st_mode & 0o777 == 0o600
        assert SECRET not in log.read_text()
    assert "[secret]" in log_files(tmp_path)[-1].read_text()
    assert SECRET not in first.output + second.output
    for state_folder in (tmp_path / "state" / "b2ct").iterdir():
        assert state_folder.stat().st_mode & 0o777 == 0o700


def test_second_deploy_runs_only_roles_whose_files_changed(
    b2ct: Run, scratch: Path, site: Path
) -> None:
    """An edit by hand on node1 reruns only the role that wrote the file; ``--full`` runs all.

    Without the file ``flag``, the network stage would fail.
    """
    (scratch / "flag").touch()
    assert b2ct("deploy").exit_code == 0
    second_run = b2ct("deploy")
    assert second_run.exit_code == 0, second_run.output
    assert "All roles are left out, because nothing has changed; --full" in second_run.output
    assert "unit: nothing done on 2 hosts in " in second_run.output

    file = scratch / "node1.conf"
    file.write_text("by hand\n")
    reason = f"base: writer runs on node1: {file} is not as it left it"
    plan = b2ct("plan", "--exit-code")
    assert (plan.exit_code, file.read_text()) == (3, "by hand\n"), plan.output
    assert reason in plan.output
    assert "control1: nothing to change" in plan.stdout
    repaired = b2ct("deploy", "--json")
    assert reason in repaired.stderr
    rows = [json.loads(line) for line in repaired.stdout.splitlines()]
    assert {row["host"] for row in rows if row["event"] == "result"} == {"node1"}
    skipped_by_stage = {row["stage"]: row["skipped"] for row in rows if row["event"] == "end"}
    assert [stage for stage, skipped in skipped_by_stage.items() if not skipped] == ["base"]
    assert {
        row["stage"]: bool(row["done_before"]) for row in rows if row["event"] == "end"
    } == skipped_by_stage
    assert file.read_text() == f"one\ntwo\n{SECRET}\n"

    full = b2ct("deploy", "--full")
    assert "base: done in " in full.output
    assert "network: done in " in full.output
    assert "left out" not in full.output


def test_a_role_whose_check_fails_runs_again(b2ct: Run, scratch: Path, site: Path) -> None:
    (site / "checks").mkdir()
    (site / "checks" / "test_maker.py").write_text(
        'GROUPS = ("hypervisor",)\n'
        "def test_folder(host):\n"
        '    """The folder is there"""\n'
        f'    assert host.file("{scratch}/other").exists\n'
    )
    (scratch / "flag").touch()
    (scratch / "other").mkdir()
    assert b2ct("deploy").exit_code == 0
    assert "All roles are left out" in b2ct("deploy").output
    (scratch / "other").rmdir()
    second_run = b2ct("deploy")
    assert "network: maker runs on node1: a check fails: The folder is there" in second_run.output
    assert "base: nothing to do" in second_run.output


def test_named_stages_always_run_and_hint_resumes_at_failed_stage(b2ct: Run, scratch: Path) -> None:
    """The network stage fails both times, so the suggested command omits only ``base``."""
    for _ in range(2):
        result = b2ct("deploy", *TWO_STAGES, "--stage", "cache", "all")
        assert "base: done in " in result.output
        output = " ".join(result.output.split())
        assert " all --stage network --stage cache Log: " in output
        assert "--stage base" not in output


def test_facts_are_gathered_once_in_each_run(b2ct: Run, tmp_path: Path) -> None:
    """Two stages need facts. They share them, but the next deploy gathers them again."""
    task = "{ansible.builtin.assert: {that: ansible_facts.os_family is defined}}"
    for stage in ("base", "network"):
        play = f"- {{hosts: node1, gather_subset: [min], tasks: [{task}]}}\n"
        (tmp_path / "playbooks" / f"{stage}.yml").write_text(play)
    for _ in range(2):
        result = b2ct("deploy", *TWO_STAGES, "--json")
        assert result.exit_code == 0, result.output
        rows = [json.loads(line) for line in result.stdout.splitlines()]
        tasks = [row["task"] for row in rows if row["event"] == "result"]
        assert tasks == ["Gathering Facts", "ansible.builtin.assert", "ansible.builtin.assert"]


def test_json_output_has_one_event_per_line(b2ct: Run, scratch: Path) -> None:
    (scratch / "flag").touch()
    result = b2ct("deploy", *TWO_STAGES, "--json")
    assert result.exit_code == 0, result.output
    rows = [json.loads(line) for line in result.stdout.splitlines()]
    assert [row["stage"] for row in rows if row["event"] == "end"] == ["base", "network"]
    changed = {(row["host"], row["task"]) for row in rows if row.get("status") == "changed"}
    assert ("node1", "Write the file") in changed


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("--stage", "bass"), "did you mean 'base'?"),
        (("nodee1",), "no host matches 'nodee1'"),
        (("--vault-password-file", "/no/such"), "no/such"),
    ],
)
def test_bad_input_is_refused_before_anything_runs(
    b2ct: Run, tmp_path: Path, args: tuple[str, ...], message: str
) -> None:
    result = b2ct("deploy", *args)
    assert result.exit_code == 2
    assert message in result.output
    assert log_files(tmp_path) == []


def test_a_wrong_vault_password_is_refused(site: Path, stages: Path, tmp_path: Path) -> None:
    from click.testing import CliRunner

    from b2ct.cli import main

    (tmp_path / "pw").write_text("wrong\n")
    args = ["deploy", str(site), "--vault-password-file", str(tmp_path / "pw")]
    result = CliRunner().invoke(main, args)
    assert result.exit_code == 2
    assert "the vault password is wrong" in result.output


SLOW_STAGE = """\
- name: Slow
  hosts: node1
  gather_facts: false
  tasks:
    - name: Take long
      ansible.builtin.shell: echo $$ > part; mv part pid; exec sleep 1h
      args: {chdir: "{{ scratch }}"}
      changed_when: false
"""


@contextlib.contextmanager
def slow_deploy(site: Path, stages: Path, tmp_path: Path) -> Iterator[subprocess.Popen[str]]:
    """Start a deploy with a very slow task in a subprocess; yield it once the task runs."""
    (stages / "base.yml").write_text(SLOW_STAGE)
    script = (
        "import pathlib, signal, b2ct.declarations.stages as stages\n"
        # A shell makes background commands ignore Ctrl-C, and pytest may be such a command.
        "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        f"stages.playbook = lambda stage: pathlib.Path({str(stages)!r}) / f'{{stage}}.yml'\n"
        "from b2ct.cli import main\nmain()\n"
    )
    deploy_process = subprocess.Popen(
        [
            *(sys.executable, "-c", script, "deploy", site, *TWO_STAGES),
            *("--vault-password-file", PASSWORD),
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | {"XDG_STATE_HOME": str(tmp_path / "state")},
    )
    try:
        until("the task runs", (tmp_path / "scratch" / "pid").exists)
        yield deploy_process
    finally:
        deploy_process.kill()
        deploy_process.communicate()


def ansible_processes(tmp_path: Path) -> list[str]:
    """Return the command lines of the Ansible processes that belong to this test."""
    lines = subprocess.check_output(["ps", "-eww", "-o", "args"], text=True).splitlines()
    return [line for line in lines if "start_ansible" in line and f"-i {tmp_path}/" in line]


@pytest.mark.parametrize("stop_signal", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_deploy_stopped_by_signal_leaves_no_process(
    stop_signal: signal.Signals, site: Path, stages: Path, scratch: Path, tmp_path: Path
) -> None:
    with slow_deploy(site, stages, tmp_path) as deploy_process:
        task = process(int((scratch / "pid").read_text()))
        assert task is not None
        assert ansible_processes(tmp_path)
        deploy_process.send_signal(stop_signal)
        output, _ = deploy_process.communicate(timeout=LONG_TIMEOUT_S)
    if stop_signal == signal.SIGKILL:
        # A killed b2ct cannot stop the task; Ansible notices the loss and stops the task itself.
        until("the task has ended", lambda: not task.alive)
        until("Ansible has ended", lambda: not ansible_processes(tmp_path))
        return
    assert deploy_process.returncode == 130, output
    assert "Interrupted; Ansible has ended." in output
    assert "Continue with: b2ct deploy" in output
    assert not task.alive, "the task of the interrupted playbook still runs"
    assert not ansible_processes(tmp_path)


def test_idle_ansible_exits_without_signal_and_removes_temp_folder(
    b2ct: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    temporary = tmp_path / "temporary"
    monkeypatch.setenv("ANSIBLE_LOCAL_TEMP", str(temporary))
    signals = []
    killpg = os.killpg
    monkeypatch.setattr(os, "killpg", lambda *words: signals.append(words) or killpg(*words))
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert not signals, "one that comes while Ansible ends leaves its folder behind"
    assert not ansible_processes(tmp_path)
    assert not list(temporary.iterdir())


def test_ansible_obeys_sigint_when_b2ct_runs_in_background(
    b2ct: Run, scratch: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A shell makes background commands ignore SIGINT, and their children inherit that.

    b2ct must still be able to stop its idle Ansible without resorting to SIGTERM.
    """
    (scratch / "flag").touch()
    assert b2ct("deploy").exit_code == 0
    signals = []
    killpg = os.killpg
    monkeypatch.setattr(
        os, "killpg", lambda pid, signum: signals.append(signum) or killpg(pid, signum)
    )
    old_handler = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        assert "nothing done" in b2ct("deploy").output
        assert signal.getsignal(signal.SIGINT) == signal.SIG_IGN
    finally:
        signal.signal(signal.SIGINT, old_handler)
    assert signal.SIGTERM not in signals, "it comes after 15 s, and leaves Ansible's folder behind"
    assert not ansible_processes(tmp_path)


def test_second_deploy_is_refused_while_first_holds_lock(
    b2ct: Run, site: Path, stages: Path, tmp_path: Path
) -> None:
    with slow_deploy(site, stages, tmp_path) as deploy_process:
        second = b2ct("deploy", "--stage", "cache")
        assert second.exit_code == 2, second.output
        output = " ".join(second.output.split())
        assert "another run is changing the nodes of this site: " in output
        assert f"(process {deploy_process.pid} on {socket.gethostname()}: " in output
        assert f"deploy {site} --stage base" in output
        assert pwd.getpwuid(os.getuid()).pw_name in output
        # A command that changes nothing is not blocked; it only reports the other run.
        plan = b2ct("plan", "--stage", "cache")
        assert plan.exit_code == 0, plan.output
        assert "another run is changing the nodes: " in plan.output
        # The kernel releases the lock of a process that is killed.
        deploy_process.kill()
        deploy_process.wait()
        assert b2ct("deploy", "--stage", "cache").exit_code == 0
    assert "another run" not in b2ct("plan", "--stage", "cache").output
    assert not [path for path in site.iterdir() if "lock" in path.name]


def test_passwords_do_not_appear_in_process_list(
    site: Path, stages: Path, scratch: Path, tmp_path: Path, b2ct: Run
) -> None:
    (stages / "base.yml").write_text(
        "- name: Look\n  hosts: node1\n  gather_facts: false\n  tasks:\n"
        "    - name: Write down all processes\n"
        "      ansible.builtin.shell: ps axeww > {{ scratch }}/ps\n"
        "      changed_when: false\n"
    )
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    ps_output = (scratch / "ps").read_text()
    assert "b2ct.deploy.start_ansible" in ps_output
    assert "--vault-id default@/dev/fd/" in log_files(tmp_path)[-1].read_text()
    assert Path(PASSWORD).read_text().strip() not in ps_output
    assert SECRET not in ps_output


def test_each_stage_is_a_playbook_and_the_precheck_is_first() -> None:
    assert next(iter(STAGES)) == PRECHECK
    assert [stage for stage in STAGES if not playbook(stage).is_file()] == []


def test_cloud_images_are_downloaded_before_the_front_end_needs_them(
    b2ct: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The mocked downloads fail, which stops the deploy before Ansible starts.

    The worker image cannot be downloaded, so it only gets a note. A run without the front-end's
    opennebula stage downloads nothing.
    """

    def fetch(_site: object, ident: str, _: object) -> None:
        raise B2ctError(f"here it would download {ident}")

    missing = ("almalinux-9-cloud", "debian-13-cloud", "worker")
    monkeypatch.setattr("b2ct.deploy.images.missing_images", lambda *_: missing)
    monkeypatch.setattr("b2ct.deploy.images.fetch_image", fetch)
    result = b2ct("deploy")
    assert (result.exit_code, log_files(tmp_path)) == (2, [])
    assert "almalinux-9-cloud: here it would download almalinux-9-cloud\n" in result.output
    assert "debian-13-cloud: here it would download debian-13-cloud\n" in result.output
    assert "note: OpenNebula needs the image for workers, which is not built yet\n" in result.output
    for args in (("--stage", "cache"), ("--stage", "opennebula", "node1")):
        # The logs of two runs of one process in the same second would have the same name.
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / args[1]))
        assert b2ct("deploy", *args).exit_code == 0


def test_rocci_is_built_before_any_stage_if_nobody_has_it(
    b2ct: Run, site: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The mocked build fails, which stops the deploy before Ansible starts."""

    def build(*_: object) -> None:
        raise B2ctError("here it would build")

    with (site / "site.yml").open("a") as file:
        file.write("rocci: {enabled: true, clients: [192.0.2.0/24]}\n")
    monkeypatch.setattr("b2ct.image.rocci.rocci_system", lambda: None)
    monkeypatch.setattr("b2ct.image.rocci.build_rocci", build)
    result = b2ct("deploy")
    assert (result.exit_code, log_files(tmp_path)) == (2, []), result.output
    assert "Building rOCCI-server first" in result.output
    assert "here it would build" in result.output
    assert b2ct("deploy", "--stage", "cache").exit_code == 0
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "other-state"))
    monkeypatch.setattr("b2ct.deploy.images._HAS_ROCCI_COMMAND", "true")
    assert b2ct("deploy", "--stage", "occi").exit_code == 0


def test_deploy_still_repairs_site_that_check_command_rejects(
    b2ct: Run, site: Path, scratch: Path
) -> None:
    (scratch / "flag").touch()
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    invalid_section = "opennebula: {version: '7.0', datastores: {thin: {ds_mad: lvm}}}\n"
    (site / "site.yml").write_text(BASE + invalid_section)
    checked = b2ct("check")
    assert checked.exit_code == 2
    assert "datastores.thin" in checked.output
    (scratch / "node1.conf").unlink()
    repaired = b2ct("deploy", "--stage", "base")
    assert repaired.exit_code == 0, repaired.output
    assert (scratch / "node1.conf").exists()

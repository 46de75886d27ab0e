"""Test the ansible-core behaviour that b2ct needs, with its patches and their fallbacks."""

import contextlib
import io
import sys
from pathlib import Path

import pytest

from b2ct.deploy import playbook
from b2ct.deploy.events import ReadOutside, Result
from b2ct.text import debug
from b2ct.text.redact import Redactor

pytestmark = [pytest.mark.slow, pytest.mark.ansible_release]

SUPPORT_DIR = Path(__file__).parents[2] / "support/deploy"
RELOADS_PLAYBOOK = """\
- hosts: all
  gather_facts: false
  tasks:
    - {debug: {msg: "{{ lookup('env', 'HOME') }}"}, notify: reload, register: single}
    - {debug: {}, loop: [1], notify: reload, register: looped}
    - {debug: {}, notify: never, when: false}
    - {name: restart, debug: {}, when: [single is changed, looped is changed]}
    - {include_vars: "{{ inventory_dir }}/../outside.yml", run_once: true}
  handlers:
    - {name: reload, debug: {}}
    - {name: never, debug: {}}
"""
SECRETS_PLAYBOOK = """\
- hosts: node1
  gather_facts: false
  tasks:
    - {name: open, hider: {name: "ada:{{ 'ses' ~ 'ame' }}", path: "/{{ item }}"}, loop: [a]}
    - {name: hidden, hider: {name: "bob:{{ 'ses' ~ 'ame' }}", path: "/{{ 'b' }}"}, no_log: true}
"""
FAILING_LOOPS_PLAYBOOK = """\
- hosts: node1
  gather_facts: false
  ignore_errors: true  # so that both tasks run
  tasks:
    - {assert: {that: item == 1, fail_msg: "disk {{ item }} is too small"}, loop: [1, 2, 3]}
    - {shell: "echo no disk {{ item }} >&2; test {{ item }} = 1", loop: [1, 2, 3]}
"""


def run_playbook(folder, playbook_text, unfinished=None, **options):
    """Run a playbook on two local hosts; return its events and its log.

    ``unfinished`` has, by host, the work that an earlier failed run left unfinished.
    """
    inventory = folder / "site/hosts"
    inventory.parent.mkdir()
    inventory.write_text(
        f"node[1:2] ansible_connection=local ansible_python_interpreter={sys.executable}\n"
    )
    events = []
    log = io.StringIO()
    call = playbook.PlaybookOptions(inventory, **options)
    with contextlib.closing(playbook.AnsibleProcess(call, unfinished)) as ansible:
        assert ansible.run(playbook_text, log, Redactor([]), events.append).code == 0, (
            log.getvalue()
        )
    return events, log.getvalue()


@pytest.mark.parametrize("is_patched", [True, False])
def test_pending_reloads_run_and_outside_inputs_are_reported(tmp_path, monkeypatch, is_patched):
    """Only node1 has an unfinished earlier run, so only node1 must restart and reload.

    Outside inputs are the lookups and files beyond the site's folder that a playbook reads. On an
    untested Ansible release b2ct applies no patches, and cannot name these inputs.
    """
    if not is_patched:
        program = (sys.executable, "-P", str(SUPPORT_DIR / "unknown_ansible.py"))
        monkeypatch.setattr(playbook, "_ANSIBLE_ARGV", program)
    (tmp_path / "outside.yml").write_text("word: hello\n")
    unfinished = {"node1": {"watched": [], "written": [], "finished": []}}
    events, _ = run_playbook(tmp_path, RELOADS_PLAYBOOK, unfinished, mitogen=False, watch=True)
    results = [event for event in events if isinstance(event, Result)]
    reloads = [
        (result.host, result.task.name)
        for result in results
        if result.task.name in {"restart", "reload", "never"} and result.status != "skipped"
    ]
    assert reloads == [("node1", "restart"), ("node1", "reload")]
    outside = {event.what for event in events if isinstance(event, ReadOutside)}
    if is_patched:
        assert outside == {"the lookup env", str(tmp_path / "outside.yml")}
    else:
        assert outside == {"files that b2ct cannot track with this release of ansible-core"}


@pytest.mark.parametrize("mitogen", [True, False])
def test_results_have_paths_and_warnings_but_no_secret(tmp_path, monkeypatch, capsys, mitogen):
    """The test module ``hider`` warns, and hides the secret "sesame" in its ``name`` option.

    The playbook calls it twice, the second time with ``no_log``.
    """
    monkeypatch.setenv("ANSIBLE_LIBRARY", str(SUPPORT_DIR / "library"))
    with debug.enabled():
        events, log = run_playbook(tmp_path, SECRETS_PLAYBOOK, mitogen=mitogen, verbosity=3)
    shown, hidden = (event for event in events if isinstance(event, Result))
    assert shown.items[0].arguments["name"].startswith("ada:")
    assert (shown.paths, hidden.paths) == (("/a",), ("/b",))
    assert hidden.hidden
    assert hidden.warnings == ("the image is old",)
    debug_log = capsys.readouterr().err
    assert " s task node1: hidden (hider) -> ok\n" in debug_log
    assert "sesame" not in f"{events}{log}{debug_log}"


def test_a_failed_loop_has_the_message_of_its_first_failed_item(tmp_path):
    events, _ = run_playbook(tmp_path, FAILING_LOOPS_PLAYBOOK, mitogen=False)
    assert_message, shell_message = (event.message for event in events if isinstance(event, Result))
    assert assert_message == "disk 2 is too small"
    assert shell_message.endswith("\nno disk 2")

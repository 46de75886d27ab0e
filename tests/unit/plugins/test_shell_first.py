"""Actions that ask the shell first do what Ansible's own do, with no module for a right path."""

from __future__ import annotations

import json
import os
import pwd
import subprocess
import sys
import tracemalloc
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from b2ct.deploy.mitogen import mitogen_environment
from tests.containers.places import ROOT

USER = pwd.getpwuid(os.getuid()).pw_name
RIGHT_FILE = "echo text >it; chmod 0640 it"
RIGHT_FOLDER = "mkdir -m 0750 it"
COPY = {"content": "text\n", "dest": "it", "owner": USER, "group": str(os.getgid()), "mode": "0640"}
TEMPLATE = {"src": "text.j2", "dest": "it", "mode": "0640", "validate": "grep -q text %s"}
FOLDER = {"path": "it", "state": "directory", "owner": USER, "mode": "0750"}
ABSENT = {"path": "it", "state": "absent"}
LINE = {"path": "it", "regexp": r"^#?\s*user\s*=", "line": "user = 'a'", "mode": "0640"}
RIGHT_LINE = f"{RIGHT_FILE}; echo '# user = root' >>it; echo \"user = 'a'\" >>it"
NO_LINE = {"path": "it", "regexp": r"^te\w+$", "state": "absent"}
LITERAL_LINE = {"path": "it", "line": "text"}
REPLACE = {"path": "it", "regexp": r"^text$(?!\nend)", "replace": "new"}
BLOCK = {"path": "it", "marker": "# {mark} b2ct", "block": "a\n\n-b\n", "create": True}
RIGHT_BLOCK = r"printf 'x\n# BEGIN b2ct\na\n\n-b\n# END b2ct\ny\n' >it"
ODD_NAME = "it 's; `x` *"
#: By name: the action, its arguments, and the shell command that prepares its folder.
RIGHT = {
    "content": ("copy", COPY, RIGHT_FILE),
    "null_source": ("copy", COPY | {"src": None}, RIGHT_FILE),
    "odd_name": ("copy", COPY | {"dest": ODD_NAME}, f'{RIGHT_FILE}; mv it "it \'s; \\`x\\` *"'),
    "into_folder": ("copy", {"src": "plain", "dest": "it/"}, "mkdir it; echo text >it/plain"),
    "template": ("template", TEMPLATE, RIGHT_FILE),
    "folder": ("file", FOLDER, RIGHT_FOLDER),
    "absent": ("file", ABSENT, ":"),
    "line": ("lineinfile", LINE, RIGHT_LINE),
    "literal_line": ("lineinfile", LITERAL_LINE, RIGHT_FILE),
    "odd_line": ("lineinfile", LITERAL_LINE | {"line": "-é\t[a+] $#"}, "echo '-é\t[a+] $#' >it"),
    "no_line": ("lineinfile", NO_LINE, "echo context >it"),
    "no_match": ("replace", REPLACE, f"{RIGHT_FILE}; echo end >>it"),
    "block": ("blockinfile", BLOCK, RIGHT_BLOCK),
    "exists": ("stat", {"path": "it"}, RIGHT_FILE),
    "missing": ("stat", {"path": "it/below"}, ":"),
    "dangling": ("stat", {"path": "it"}, "ln -s nowhere it"),
    "dangling_followed": ("stat", {"path": "it", "follow": True}, "ln -s nowhere it"),
    "followed": ("stat", {"path": "it", "follow": True}, "mkdir -m 0500 real; ln -s real it"),
}
LEFT_TO_ANSIBLE = {
    "new_file": ("template", TEMPLATE, ":"),
    "other_text": ("template", TEMPLATE, f"{RIGHT_FILE}; echo more >>it"),
    "invalid": ("template", TEMPLATE | {"validate": "false %s"}, "echo old >it"),
    "other_mode": ("copy", COPY, f"{RIGHT_FILE}; chmod 0644 it"),
    "setuid": ("copy", COPY, f"{RIGHT_FILE}; chmod 4640 it"),
    "other_owner": ("copy", COPY | {"owner": "nobody"}, RIGHT_FILE),
    "other_group": ("copy", COPY | {"group": "65534"}, RIGHT_FILE),
    "link_to_right_file": ("copy", COPY, f"{RIGHT_FILE}; mv it real; ln -s real it"),
    "folder_for_file": ("copy", COPY, RIGHT_FOLDER),
    "unknown_argument": ("copy", COPY | {"setype": "etc_t"}, RIGHT_FILE),
    "new_folder": ("file", FOLDER, ":"),
    "setgid_folder": ("file", FOLDER, f"{RIGHT_FOLDER}; chmod g+s it"),
    "file_for_folder": ("file", FOLDER, "touch it; chmod 0750 it"),
    "link_to_folder": ("file", FOLDER, "mkdir -m 0700 real; ln -s real it"),
    "recursive": ("file", FOLDER | {"recurse": True}, f"{RIGHT_FOLDER}; touch it/below"),
    "dangling_link": ("file", ABSENT, "ln -s nowhere it"),
    "later_line": ("lineinfile", LINE, f"{RIGHT_LINE}; echo user=b >>it"),
    "line_in_binary": ("lineinfile", LINE, f"{RIGHT_LINE}; printf '\\0\\377\\nuser=b\\n' >>it"),
    "line_with_other_mode": ("lineinfile", LINE, f"{RIGHT_LINE}; chmod 0644 it"),
    "line_without_file": ("lineinfile", LINE, ":"),
    "part_of_a_line": ("lineinfile", {"path": "it", "line": "tex."}, RIGHT_FILE),
    "line_to_remove": ("lineinfile", NO_LINE, RIGHT_FILE),
    "crlf_to_remove": ("lineinfile", LITERAL_LINE | {"state": "absent"}, r"printf 'text\r\n' >it"),
    "later_crlf": ("lineinfile", LITERAL_LINE, r"printf 'text\ntext\r\n' >it"),
    "no_final_newline": ("lineinfile", LITERAL_LINE, "printf text >it"),
    "newline_matches": ("lineinfile", NO_LINE | {"regexp": r"^text\s"}, RIGHT_FILE),
    "empty_pattern": ("lineinfile", NO_LINE | {"regexp": "", "line": "other"}, RIGHT_FILE),
    "boolean_line": ("lineinfile", LITERAL_LINE | {"line": True}, RIGHT_FILE),
    "pattern_only_for_python": ("lineinfile", NO_LINE | {"regexp": "(?a)text"}, RIGHT_FILE),
    "backreference": ("lineinfile", LINE | {"backrefs": True}, RIGHT_LINE),
    "match_in_a_later_line": ("replace", REPLACE, "echo first >it; echo text >>it; echo x >>it"),
    "longer_block": ("blockinfile", BLOCK | {"block": "a\n\n-b\nc"}, RIGHT_BLOCK),
    "shorter_block": ("blockinfile", BLOCK | {"block": "a"}, RIGHT_BLOCK),
    "empty_block": ("blockinfile", BLOCK | {"block": ""}, RIGHT_BLOCK),
    "second_end": ("blockinfile", BLOCK, f"{RIGHT_BLOCK}; echo '# END b2ct' >>it"),
    "new_block": ("blockinfile", BLOCK, ":"),
    "loop_of_links": ("stat", {"path": "it", "follow": True}, "ln -s it it"),
}
CASES = RIGHT | LEFT_TO_ANSIBLE
#: By name: the arguments, and what systemctl answers to is-enabled, ActiveState and LoadState.
UNITS = {
    "running": ({"enabled": True, "state": "started", "daemon_reload": False}, "enabled active"),
    "stopped": ({"enabled": False, "state": "stopped"}, "disabled inactive"),
    "enabled": ({"enabled": True, "masked": False}, "enabled inactive"),
    "masked": ({"masked": False}, "masked inactive masked"),
    "file_removed": ({"state": "started"}, "not-found active not-found"),
    "file_invalid": ({"enabled": True, "state": "started"}, "enabled active bad-setting"),
    "only_enabled_invalid": ({"enabled": True}, "enabled inactive bad-setting"),
    "disabled": ({"enabled": True, "state": "started"}, "disabled active"),
    "until_reboot": ({"enabled": True}, "enabled-runtime active"),
    "failed": ({"enabled": True, "state": "started"}, "enabled failed"),
    "to_stop": ({"state": "stopped"}, "enabled active"),
    "to_reload": ({"state": "started", "daemon_reload": True}, "enabled active"),
    "to_restart": ({"state": "restarted"}, "enabled active"),
}
QUERIES = {
    "streams": {"argv": ["sh", "-c", "printf 'a\\n\\n b\\n\\n'; echo c >&2; echo $TASK >&2"]},
    "no_newline": {"argv": ["printf", "%s|", "it's", "$HOME", "~", "é *", ""]},
    "input": {"argv": ["cat", "-A"], "stdin": "a '%s' \\n\n$(b)"},
    "no_input": {"argv": ["cat"]},
    "large_input": {"argv": ["wc", "-c"], "stdin": "x" * 200_000},
    "failure": {"argv": ["sh", "-c", "echo why >&2; exit 3"]},
    "no_program": {"argv": ["b2ct-has-no-such-program"]},
    "code_of_ssh": {"argv": ["sh", "-c", "exit 255"]},
}
SYSTEMCTL = """\
#!/bin/sh
for unit; do :; done
read -r enabled active load <"$(dirname "$0")/$unit"
case $* in
is-enabled*) echo "$enabled" ;;
is-active*) echo "$active" ;;
*=LoadState,ActiveState*) echo "${load:-loaded}"; echo "$active" ;;
*=LoadState*) echo "${load:-loaded}" ;;
show*)
    echo "LoadState=${load:-loaded}"; echo "ActiveState=$active"
    test -z "$load" || echo "LoadError=$load" ;;
*) exit 1 ;;
esac
"""


def run_tasks(folder, tasks, *options):
    """Run the tasks by name; return their results, and the names of those that ran a module."""
    python = folder / "python"
    python.write_text(f'#!/bin/sh\necho "$TASK" >>{folder}/modules\nexec {sys.executable} "$@"\n')
    python.chmod(0o755)
    (folder / "modules").touch()
    (folder / "plain").write_text("text\n")
    (folder / "text.j2").write_text("{{ 'te' ~ 'xt' }}\n")
    steps = [
        task | {"register": name, "ignore_errors": True, "environment": {"TASK": name}}
        for name, task in tasks.items()
    ]
    results = "{" + ", ".join(f"'{name}': {name}" for name in tasks) + "}"
    report = {"content": "{{ " + results + " | to_json }}", "dest": str(folder / "results")}
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "vars": {"ansible_python_interpreter": str(python), "ansible_pipelining": True},
        "tasks": [*steps, {"copy": report, "check_mode": False}],
    }
    (folder / "play.yml").write_text(json.dumps([play]))
    subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "play.yml", "--diff", *options],
        cwd=folder,
        env=os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"},
        stdin=subprocess.DEVNULL,
        check=True,
    )
    ran_module = set((folder / "modules").read_text().split())
    return json.loads((folder / "results").read_text()), ran_module


def run_cases(folder, collection, options):
    """Return each case's outcome and files, and the cases that ran a module."""
    tasks = {}
    for name, (action, arguments, command) in CASES.items():
        (folder / "cases" / name).mkdir(parents=True)
        subprocess.run(["sh", "-ec", command], cwd=folder / "cases" / name, check=True)
        key = "dest" if "dest" in arguments else "path"
        path = f"{folder}/cases/{name}/{arguments[key]}"
        tasks[name] = {f"{collection}.{action}": arguments | {key: path}}
    results, ran_module = run_tasks(folder, tasks, *options)
    outcomes = {}
    for name, result in results.items():
        listing = "find . -printf '%p %M %u %g %l\n' -type f -exec cat {} ';' | sort"
        files = subprocess.check_output(["sh", "-c", listing], cwd=folder / "cases" / name)
        stat = result.get("stat", {})
        has_diff = bool(result["changed"] and result.get("diff"))
        facts = (stat.get("exists"), stat.get("mode"), has_diff)
        outcomes[name] = (result["changed"], result["failed"], facts, files)
    return outcomes, ran_module


@pytest.mark.slow
@pytest.mark.ansible_release
@pytest.mark.parametrize("options", [[], ["--check"]], ids=["real", "check"])
def test_outcomes_equal_ansibles_and_only_wrong_paths_cost_a_module(tmp_path, options):
    expected, _ = run_cases(tmp_path / "builtin", "ansible.builtin", options)

    outcomes, ran_module = run_cases(tmp_path / "ours", "b2ct.cloud", options)

    assert outcomes == expected
    assert ran_module == set(LEFT_TO_ANSIBLE)


@pytest.mark.slow
@pytest.mark.ansible_release
@pytest.mark.parametrize("pipelining", [True, False])
def test_a_query_gives_commands_result_in_check_mode(tmp_path, pipelining):
    fields = ("changed", "failed", "rc", "stdout", "stdout_lines", "stderr", "msg")
    tasks = {name: {"b2ct.cloud.query": arguments} for name, arguments in QUERIES.items()}
    commands = {
        name: {
            "ansible.builtin.command": arguments | {"expand_argument_vars": False},
            "changed_when": False,
        }
        for name, arguments in QUERIES.items()
    }
    (tmp_path / "builtin").mkdir()
    expected, _ = run_tasks(tmp_path / "builtin", commands)

    options = ("--check", "--extra-vars", json.dumps({"ansible_pipelining": pipelining}))
    results, ran_module = run_tasks(tmp_path, tasks, *options)

    for name, result in results.items():
        assert [*map(result.get, fields)] == [*map(expected[name].get, fields)], name
    assert ran_module == ({"no_program", "code_of_ssh"} if pipelining else set(QUERIES))


@pytest.mark.slow
def test_queries_and_edits_run_under_mitogen(tmp_path, monkeypatch):
    for name, value in mitogen_environment().items():
        monkeypatch.setenv(name, value)
    edit = {"b2ct.cloud.lineinfile": {"path": str(tmp_path / "plain"), "line": "more"}}
    query = {"b2ct.cloud.query": {"argv": ["cat", str(tmp_path / "plain")]}, "check_mode": True}

    results, _ = run_tasks(tmp_path, {"first": edit, "second": edit, "text": query})

    assert (results["first"]["changed"], results["second"]["changed"]) == (True, False)
    assert results["text"]["stdout_lines"] == ["text", "more"]


@pytest.mark.slow
@pytest.mark.ansible_release
def test_only_a_unit_in_the_wanted_state_costs_no_module(tmp_path):
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    tasks = {}
    for name, (arguments, answers) in UNITS.items():
        (tmp_path / name).write_text(answers)
        tasks[name] = {"b2ct.cloud.systemd_service": {"name": name, **arguments}}

    results, ran_module = run_tasks(tmp_path, tasks)

    for name in ("file_removed", "file_invalid", "only_enabled_invalid"):
        assert results[name]["failed"], name
    assert ran_module == set(UNITS) - {"running", "stopped", "enabled"}
    assert (results["running"]["changed"], results["running"]["failed"]) == (False, False)


@pytest.mark.slow
@pytest.mark.ansible_release
def test_short_names_stay_ansibles_in_a_play_that_lists_the_collection(tmp_path):
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    (tmp_path / "unit").write_text("enabled active")
    path = str(tmp_path / "plain")
    arguments = {
        "stat": {"path": path, "get_mime": False},
        "copy": {"content": "text\n", "dest": path},
        "file": {"path": path, "state": "file"},
        "systemd_service": {"name": "unit", "state": "started"},
    }
    tasks = {name: {name: arguments[name], "collections": ["b2ct.cloud"]} for name in arguments}

    results, _ = run_tasks(tmp_path, tasks)

    assert results["stat"]["stat"]["isreg"]
    assert results["copy"]["size"] == results["file"]["size"] == len("text\n")
    assert results["systemd_service"]["status"]["ActiveState"] == "active"


def test_copy_does_not_read_a_large_source_into_memory(tmp_path):
    """The role rocci copies the archive of a whole system, in a worker for each host."""
    from ansible.parsing.dataloader import DataLoader
    from ansible_collections.b2ct.cloud.plugins.action.copy import ActionModule

    size = 16 << 20
    source = tmp_path / "archive"
    source.write_bytes(bytes(size))
    action = ActionModule.__new__(ActionModule)
    action._task = SimpleNamespace(args={"src": str(source), "dest": "/archive"})
    action._loader = DataLoader()
    action._find_needle = lambda _, name: name
    tracemalloc.start()
    try:
        assert action._wanted_file()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak < size // 4


@pytest.mark.slow
@pytest.mark.parametrize(("file", "found"), [("other", False), ("unit-1", True), ("last", True)])
def test_traces_are_those_that_the_role_declares(tmp_path, file, found):
    feature = {"traces": [f"{tmp_path}/unit-*", f"{tmp_path}/last"]}
    (tmp_path / "meta").mkdir()
    (tmp_path / "meta/b2ct.yml").write_text(json.dumps({"feature": feature}))
    (tmp_path / file).touch()
    task = {"b2ct.cloud.traces": {}, "vars": {"role_path": str(tmp_path)}}

    results, ran_module = run_tasks(tmp_path, {"search": task})

    assert (results["search"]["found"], ran_module) == (found, set())


def test_roles_write_files_with_owner_and_mode_and_ask_the_shell_first():
    """ansible-lint demands a mode only of the actions that it knows."""

    def all_tasks(tasks):
        for task in tasks or ():
            yield task
            for key in ("block", "rescue", "always"):
                yield from all_tasks(task.get(key))

    faults = []
    for file in ROOT.glob("roles/*/tasks/*.yml"):
        for task in all_tasks(yaml.safe_load(file.read_text())):
            if "ansible.builtin.template" in task:
                faults.append(f"{file}: {task['name']}: use b2ct.cloud.template")
            for action in ("copy", "template", "config_file", "file"):
                arguments = task.get(f"b2ct.cloud.{action}", {"state": "absent"})
                if arguments.get("state") != "absent" and not {"owner", "mode"} <= {*arguments}:
                    faults.append(f"{file}: {task['name']}: give owner and mode")
    assert faults == []

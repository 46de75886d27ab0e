"""Each option that b2ct passes on to another program has a test with the real program.

The options are found in the source. Add a new one to the test in which that program receives it.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
FLAG = r"--[a-z][a-z-]+"
#: For each program: a regex that identifies the files that call it, and a regex for its options at
#: the start of a string.
CALLERS = {
    "ansible": (r"ANSIBLE_[A-Z]|--extra-vars|\.play\(", rf"{FLAG}|-i$|(ANSIBLE|MITOGEN)_[A-Z_]+$"),
    "ssh": (
        r'"-o", f?"[A-Z]|"-o\{|\["ssh", |"-o", option',
        r"[A-Z][a-z]+([A-Z][A-Za-z]+)*(?==)|-[A-Za-z]$",
    ),
    "restic": (r'restic\.(run|snapshots)\(|\["restic", ', FLAG),
    "installer": (r'_ARGUMENTS = |b2ct\.node=|"inst\.ks"$', r"[\w./]+(?==)|inst\.ks$|ks$"),
}
#: For each program: the tests (by name prefix) that run it, and the options that each test passes.
TESTED_OPTIONS = {
    "ansible": {
        "unit/remote/test_options.py::test_ansible_playbook_receives_every_option_of_the_call": """
            -i --limit --check --diff --user --vault-id --extra-vars --tags --skip-tags
            ANSIBLE_FORKS
            ANSIBLE_ASK_VAULT_PASS ANSIBLE_BECOME_ASK_PASS ANSIBLE_FORCE_COLOR ANSIBLE_NOCOLOR
            ANSIBLE_GATHERING ANSIBLE_PIPELINING ANSIBLE_INJECT_FACT_VARS
            ANSIBLE_VAULT_IDENTITY_LIST ANSIBLE_VAULT_PASSWORD_FILE
            ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED""",
        "contract/test_direction.py::test_commands_ignore_a_copy": "ANSIBLE_COLLECTIONS_PATH",
        "unit/remote/test_logins.py::test_ansible_uses_only": "ANSIBLE_SSH_EXTRA_ARGS",
        "unit/remote/test_logins.py::test_ansible_gets_sudo_password": """
            --become-password-file ANSIBLE_CALLBACKS_ENABLED""",
        "unit/deploy/test_mitogen.py::test_plan_is_identical_with_mitogen_and_plain_ssh": """
            ANSIBLE_STRATEGY ANSIBLE_STRATEGY_PLUGINS ANSIBLE_INJECT_INVOCATION""",
        "unit/deploy/test_mitogen.py::test_mitogen_debug_log": "MITOGEN_LOG_LEVEL",
    },
    "ssh": {
        "unit/remote/test_options.py::test_ssh_uses_ansible_ssh_settings_from_host_vars": """
            -o -p -l -i -O ControlPath BatchMode IdentitiesOnly ConnectTimeout
            StrictHostKeyChecking""",
        "unit/remote/test_options.py::test_new_system_is_probed": """
            UserKnownHostsFile GlobalKnownHostsFile ForwardAgent ClearAllForwardings""",
        "unit/deploy/test_site_lock.py::test_a_run_that_was_killed_releases_the_lock": """
            ControlMaster ControlPersist""",
        "unit/maintain/test_rotate_ssh.py::test_old_host_key_stays_trusted": """
            HostKeyAlias UpdateHostKeys""",
        "unit/opennebula/test_vm_try.py::test_script_runs_on_the_trial_vm": """
            -F -T IdentityAgent LogLevel PreferredAuthentications""",
        "boot/test_rehearse.py::test_single_server_cloud_passes_rehearsal": "ProxyJump",
        "lab/test_ha.py::test_drills_in_a_row_lose_nothing": """
            HostName Port ProxyCommand ServerAliveInterval ServerAliveCountMax""",
    },
    "restic": {
        "unit/maintain/test_backup.py::test_first_backup_needs_init": """
            --repo --password-file --host --tag --stdin --stdin-filename --time --json --quiet --add
            --no-lock""",
        "unit/maintain/test_backup_days.py::test_reading_a_backup_needs_no": "--no-cache",
    },
    "installer": {
        "boot/test_debian_installer.py::test_known_server": "DEBIAN_FRONTEND TERM",
        "boot/test_image_install.py::test_usb_key_installs_image": "boot",
        "el/cases.py::install_from_usb_key": "inst.ks",
    },
}
#: The options that no test gives to the real program, and why.
UNTESTED_OPTIONS = {
    "installer": {
        "ks": "only EL 6's Anaconda reads it, which has never run",
        "rescue/enable": "no test starts the rescue mode of Debian's installer",
        "console": "no test gives a real installer the console that b2ct has put in the menu",
        "b2ct.node": "b2ct's script reads it; no test chooses a node before a real installer",
        "b2ct.ask": "likewise",
    },
}
#: Options that the same files pass to other programs, such as sudo and Python, or mention in
#: messages.
UNRELATED_OPTIONS = {
    "ansible": {
        *("--ask-vault-pass", "--backup", "--ignore-check", "--is-off", "--only"),
        "--vault-password-file",
    },
    "ssh": {"-I", "-S", "-c", "-m", "-n", "-q", "-t", "-x"},
}


def string_literals(node: ast.AST) -> Iterator[str]:
    """Iterate over the strings of a module, without those that declare b2ct's own options."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif not (isinstance(node, ast.Call) and ast.unparse(node.func).endswith("option")):
        for child in ast.iter_child_nodes(node):
            yield from string_literals(child)


@cache
def product_sources() -> list[str]:
    files = [*ROOT.glob("b2ct/**/*.py"), *ROOT.glob("iso_builder/**/*.py")]
    files.append(ROOT / "b2ct/shared/node/programs/trial_hypervisor.py")
    return [file.read_text() for file in files if "verify/checks" not in str(file)]


def passed_options(program: str) -> set[str]:
    """Return the options that b2ct's source passes to a program."""
    caller_pattern, option_pattern = CALLERS[program]
    callers = [
        source for source in product_sources() if re.search(caller_pattern, source, re.MULTILINE)
    ]
    texts = [text for source in callers for text in string_literals(ast.parse(source))]
    if program == "installer":
        texts = [token for text in texts if "\n" not in text for token in text.split()]
    return {match[0] for text in texts if (match := re.match(option_pattern, text))}


@pytest.mark.parametrize("program", CALLERS)
def test_each_passed_option_is_listed_as_tested_or_untested(program: str) -> None:
    """Each option that b2ct's source passes to a program needs a test with the real program.

    ``TESTED_OPTIONS`` names that test, or ``UNTESTED_OPTIONS`` says why there is none.
    """
    listed = {
        *" ".join(TESTED_OPTIONS[program].values()).split(),
        *UNTESTED_OPTIONS.get(program, ()),
    }
    passed = passed_options(program) - UNRELATED_OPTIONS.get(program, set())
    assert not passed - listed, f"no test gives these options to the real {program}"
    assert not listed - passed, "b2ct no longer passes these options on"


@pytest.mark.parametrize("test", [test for tests in TESTED_OPTIONS.values() for test in tests])
def test_each_test_named_in_tested_options_exists(test: str) -> None:
    file, name = test.split("::")
    assert f"\ndef {name}" in (ROOT / "tests" / file).read_text()

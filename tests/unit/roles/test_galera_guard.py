"""Tests of the Galera changes that the mariadb role refuses, to protect existing data.

The real Ansible runs on data folders without a database server. The scenario galera_conversion uses
the real MariaDB and Galera.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

TABLE_FILES = {"opennebula/vm_pool.frm": ""}
GALERA_FILES = {"defaults": "--wsrep-cluster-address=gcomm://192.0.2.1", "galera.cache": ""}
MEMBER_FILES = (
    TABLE_FILES | GALERA_FILES | {"grastate.dat": "uuid:    aaaa\nsafe_to_bootstrap: 0\n"}
)
PRIMARY_STATUS = "wsrep_cluster_status\tPrimary\nwsrep_cluster_state_uuid\taaaa\n"
#: The files in each kind of data folder. The fake mariadbd prints ``defaults``, and the fake
#: mariadb prints ``status``.
DATA_FOLDERS = {
    "empty": {"mysql/user.frm": "", "sys/version.frm": ""},
    "uninstalled": {},
    "single": TABLE_FILES,
    "wiki": {"wiki/page.frm": ""},
    "configured": TABLE_FILES | {"defaults": GALERA_FILES["defaults"]},
    "unsynced": TABLE_FILES | GALERA_FILES,
    "stopped": MEMBER_FILES,
    "last": MEMBER_FILES | {"grastate.dat": "uuid:    aaaa\nsafe_to_bootstrap: 1\n"},
    "running": MEMBER_FILES | {"status": PRIMARY_STATUS},
    "foreign": MEMBER_FILES | {"grastate.dat": "uuid:    bbbb\n"},
    "former": MEMBER_FILES | {"defaults": ""},
}
#: Each case has the servers in order, extra variables, and the start of the refusal (None if the
#: change is accepted).
CASES = {
    "new": ("uninstalled empty", {}, None),
    "data_first": ("single empty", {}, None),
    "data_chosen": ("empty single", {"mariadb_galera_bootstrap_from": "data_chosen-single"}, None),
    "data_last": ("uninstalled single", {}, None),
    "wrong": ("empty single", {"mariadb_galera_bootstrap_from": "wrong-empty"}, "single holds"),
    "data_twice": ("single wiki", {}, "single, data_twice-wiki holds data"),
    "outside": (
        "empty wiki single",
        {"mariadb_galera_servers": {"outside-empty": "", "outside-wiki": ""}},
        "single, outside-wiki holds data",
    ),
    "copy": (
        "empty former single",
        {"mariadb_galera_servers": {"copy-empty": "", "copy-former": ""}},
        "former holds data",
    ),
    "half_converted": ("empty unsynced", {}, "unsynced holds data"),
    "never_started": ("running configured", {}, "configured holds data"),
    "rejoin": ("empty unsynced stopped running", {}, None),
    "other_cluster": ("foreign running", {}, "foreign holds data"),
    "old_state": ("former stopped", {}, "former holds data"),
    "outdated": ("stopped", {"mariadb_galera": False}, "stopped may lack"),
    "last_member": ("last", {"mariadb_galera": False}, None),
    "consent": (
        "stopped",
        {"mariadb_galera": False, "mariadb_galera_bootstrap_from": "consent-stopped"},
        None,
    ),
}


def play_for_case(case, hosts):
    """Return a play that runs the data guard and prints each host's refusal or seed node."""
    guard = {"name": "b2ct.cloud.mariadb", "tasks_from": "protect_data.yml"}
    variables = {"mariadb_galera": True, "mariadb_galera_servers": dict.fromkeys(hosts, "")}
    verdict = {"msg": "VERDICT {{ inventory_hostname }} {{ ansible_failed_result.msg }}"}
    seed = {"msg": "SEED {{ inventory_hostname }} {{ __mariadb_seed | default(None) }}"}
    block = [{"import_role": guard}, {"debug": seed}]
    return {
        "hosts": hosts,
        "gather_facts": False,
        "vars": variables | CASES[case][1],
        "environment": {"DATA": "{{ __mariadb_data }}"},
        "tasks": [{"block": block, "rescue": [{"debug": verdict}]}],
    }


@pytest.fixture(scope="module")
def playbook_output(tmp_path_factory):
    """Run the plays of all cases in one check-mode run, and provide its output."""
    folder = tmp_path_factory.mktemp("guard")
    for program, file in (("mariadb", "status"), ("mariadbd", "defaults")):
        (folder / program).write_text(f'#!/bin/sh\ncat "$DATA/{file}"\n')
        (folder / program).chmod(0o755)
    plays = []
    for case, (servers, _, _) in CASES.items():
        plays.append(play_for_case(case, [f"{case}-{kind}" for kind in servers.split()]))
        for kind in servers.split():
            for name, text in DATA_FOLDERS[kind].items():
                file = folder / f"{case}-{kind}" / name
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(text)
    (folder / "play.json").write_text(json.dumps(plays))
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "__mariadb_data": f"{folder}/{{{{ inventory_hostname }}}}",
        "__mariadb_program": "mariadbd",
    }
    inventory = "".join(f"{host}," for entry in plays for host in entry["hosts"])
    argv = [Path(sys.executable).with_name("ansible-playbook"), "--check", "-i", inventory]
    environment = {
        "PATH": f"{folder}:{os.environ['PATH']}",
        "ANSIBLE_HOME": str(folder),
        "ANSIBLE_PIPELINING": "true",
    }
    return subprocess.check_output(
        [*argv, "-e", json.dumps(variables), "play.json"],
        cwd=folder,
        env=os.environ | environment,
        stdin=subprocess.DEVNULL,
        text=True,
    )


@pytest.mark.parametrize("case", CASES)
def test_all_servers_accept_or_refuse_the_galera_change_as_expected(case, playbook_output):
    """The mariadb role refuses a change to or from Galera that could lose data.

    Each server is named CASE-KIND, where KIND describes its data folder. A server that refuses
    prints "VERDICT", its name and the message.
    """
    servers, _, refusal = CASES[case]
    for kind in servers.split():
        if refusal:
            assert f"VERDICT {case}-{kind} {case}-{refusal}" in playbook_output
        else:
            assert f"ok: [{case}-{kind}]" in playbook_output
            assert f"VERDICT {case}-{kind} " not in playbook_output


def test_new_cluster_bootstraps_from_the_server_that_has_tables(playbook_output):
    """Each server prints "SEED", its name, and the server that bootstraps the cluster.

    In the case ``data_last``, only ``single`` has tables. In the case ``new`` none has, so the
    first server is chosen.
    """
    assert "SEED data_last-uninstalled data_last-single" in playbook_output
    assert "SEED data_last-single data_last-single" in playbook_output
    assert "SEED new-empty new-uninstalled" in playbook_output

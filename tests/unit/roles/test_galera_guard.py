"""Which changes the role mariadb refuses: Ansible itself, on data folders without a server.

The scenario galera_conversion has the real MariaDB and Galera.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

TABLE = {"opennebula/vm_pool.frm": ""}
GALERA = {"defaults": "--wsrep-cluster-address=gcomm://192.0.2.1", "galera.cache": ""}
MEMBER = TABLE | GALERA | {"grastate.dat": "uuid:    aaaa\nsafe_to_bootstrap: 0\n"}
PRIMARY = "wsrep_cluster_status\tPrimary\nwsrep_cluster_state_uuid\taaaa\n"
#: The files of a data folder. The test doubles print ``defaults`` and ``status``.
NODES = {
    "empty": {"mysql/user.frm": "", "sys/version.frm": ""},
    "uninstalled": {},
    "single": TABLE,
    "wiki": {"wiki/page.frm": ""},
    "configured": TABLE | {"defaults": GALERA["defaults"]},
    "unsynced": TABLE | GALERA,
    "stopped": MEMBER,
    "last": MEMBER | {"grastate.dat": "uuid:    aaaa\nsafe_to_bootstrap: 1\n"},
    "running": MEMBER | {"status": PRIMARY},
    "foreign": MEMBER | {"grastate.dat": "uuid:    bbbb\n"},
    "former": MEMBER | {"defaults": ""},
}
#: The servers in their order, other variables, and the beginning of the refusal.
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


def play(case, hosts):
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
def output(tmp_path_factory):
    folder = tmp_path_factory.mktemp("guard")
    for program, file in (("mariadb", "status"), ("mariadbd", "defaults")):
        (folder / program).write_text(f'#!/bin/sh\ncat "$DATA/{file}"\n')
        (folder / program).chmod(0o755)
    plays = []
    for case, (servers, _, _) in CASES.items():
        plays.append(play(case, [f"{case}-{kind}" for kind in servers.split()]))
        for kind in servers.split():
            for name, text in NODES[kind].items():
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
def test_all_servers_come_to_the_expected_verdict(case, output):
    servers, _, refusal = CASES[case]
    for kind in servers.split():
        if refusal:
            assert f"VERDICT {case}-{kind} {case}-{refusal}" in output
        else:
            assert f"ok: [{case}-{kind}]" in output
            assert f"VERDICT {case}-{kind} " not in output


def test_a_new_cluster_starts_where_the_tables_are(output):
    assert "SEED data_last-uninstalled data_last-single" in output
    assert "SEED data_last-single data_last-single" in output
    assert "SEED new-empty new-uninstalled" in output

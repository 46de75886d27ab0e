"""What roles ask of SELinux' policy, by SELinux' own programs on a small policy of the tests'.

A kernel without SELinux lets them change a policy, its ports, booleans and the labels of files.
Only whether SELinux is on, the value of a boolean and ``restorecon`` are played.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.ansible.templates import evaluate, load

ROOT = Path(__file__).parents[3]
GALERA = (ROOT / "roles/mariadb/files/b2ct_galera.cil").read_text()
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="labels of files need root"),
]

#: Types, port labels and the boolean as the policy of EL 9 has them.
POLICY = """
(handleunknown allow)
(mls true)
(sid kernel)
(sidorder (kernel))
(sensitivity s0)
(sensitivityorder (s0))
(category c0)
(categoryorder (c0))
(sensitivitycategory s0 (c0))
(class file (getattr setattr open read write lock ioctl map execute execute_no_trans))
(class dir (search))
(class system (module_request))
(class capability (dac_override fowner fsetid))
(class netlink_generic_socket (create bind getattr getopt setopt read write))
(class process (setpgid))
(class sock_file (getattr write))
(class tcp_socket (name_bind name_connect))
(class unix_stream_socket (connectto))
(classorder (file dir system capability netlink_generic_socket process sock_file tcp_socket
  unix_stream_socket))
(user system_u)
(role object_r)
(role system_r)
(userrole system_u system_r)
(userrole system_u object_r)
(userlevel system_u (s0))
(userrange system_u ((s0) (s0 (c0))))
(selinuxuserdefault system_u ((s0) (s0 (c0))))
(typeattribute port_type)
(expandtypeattribute (port_type) false)
(typeattributeset port_type (http_port_t pki_ocsp_port_t kerberos_port_t unreserved_port_t))
(type http_port_t)
(type pki_ocsp_port_t)
(type kerberos_port_t)
(type unreserved_port_t)
(type inetd_child_port_t)
(type websm_port_t)
(typeattributeset port_type (inetd_child_port_t websm_port_t))
(type cluster_t)
(type cluster_var_log_t)
(type debugfs_t)
(type drbd_t)
(type kernel_t)
(type httpd_t)
(type httpd_sys_content_t)
(type keepalived_t)
(type nrpe_t)
(type nrpe_etc_t)
(type var_lock_t)
(type ephemeral_port_t)
(type hostname_exec_t)
(type mysqld_t)
(type mysqld_db_t)
(type rsync_exec_t)
(type stunnel_exec_t)
(type unconfined_service_t)
(type var_run_t)
(type virt_image_t)
(typeattribute device_node)
(expandtypeattribute (device_node) false)
(typeattributeset device_node (var_run_t))
(allow mysqld_t device_node (file (getattr)))
(typeattribute file_type)
(expandtypeattribute (file_type) false)
(typeattributeset file_type (httpd_sys_content_t mysqld_db_t nrpe_etc_t virt_image_t))
(typeattribute non_auth_file_type)
(typeattribute non_security_file_type)
(roletype object_r file_type)
(allow nrpe_t inetd_child_port_t (tcp_socket (name_bind)))
(boolean keepalived_connect_any false)
(booleanif keepalived_connect_any
  (true (allow keepalived_t port_type (tcp_socket (name_connect)))))
(allow mysqld_t file_type (file (getattr)))
(boolean virt_use_nfs false)
(booleanif virt_use_nfs (true (allow mysqld_t virt_image_t (file (read)))))
(roletype object_r port_type)
(roletype object_r mysqld_db_t)
(roletype system_r httpd_t)
(roletype system_r mysqld_t)
(allow mysqld_t mysqld_db_t (file (getattr open read)))
(allow httpd_t http_port_t (tcp_socket (name_bind)))
(boolean httpd_can_network_connect false)
(booleanif httpd_can_network_connect
  (true (allow httpd_t port_type (tcp_socket (name_connect)))))
(sidcontext kernel (system_u system_r httpd_t ((s0) (s0))))
(portcon tcp 8443 (system_u object_r http_port_t ((s0) (s0))))
(portcon tcp 9090 (system_u object_r websm_port_t ((s0) (s0))))
(portcon tcp 9443 (system_u object_r pki_ocsp_port_t ((s0) (s0))))
(portcon tcp (11443 11446) (system_u object_r pki_ocsp_port_t ((s0) (s0))))
(filecon "/.*" any (system_u object_r mysqld_db_t ((s0) (s0))))
"""
DATABASE_LABEL = "system_u:object_r:mysqld_db_t:s0"
IMAGE_LABEL = "system_u:object_r:virt_image_t:s0"
MODULE = "b2ct.cloud.selinux"
PROGRAMS = {
    "selinuxenabled": "exit 0",
    "getsebool": """semanage boolean -l -n | sed -n "s/^$1 *(\\([a-z]*\\) .*/$1 --> \\1/p" """,
    # As restorecon does, it looks at a folder alone unless it is told to go through all it holds.
    "restorecon": """
        labels=/etc/selinux/default/contexts/files/file_contexts
        [ "$1" = -R ] && exec setfiles "$labels" "$2"
        setfiles -n -v "$labels" "$3" | grep " $3 from "
    """,
}
CALL = """
import json, runpy, sys
from ansible.module_utils import basic
basic._ANSIBLE_ARGS = json.dumps({"ANSIBLE_MODULE_ARGS": json.loads(sys.argv[1])}).encode()
basic._ANSIBLE_PROFILE = "legacy"
runpy.run_module("ansible_collections.b2ct.cloud.plugins.modules.selinux", run_name="__main__")
"""
#: Whether the policy allows something: a process of a type, on a type or on a port.
ALLOWED = """
import glob, setools, sys
source, target, kind, permission = sys.argv[1:]
policy = setools.SELinuxPolicy(glob.glob("/etc/selinux/default/policy/policy.*")[0])
if target.isdecimal():
    # The kernel takes the first entry that has the port.
    target = next(
        port.context.type_ for port in policy.portcons()
        if port.protocol.name == "tcp" and port.ports.low <= int(target) <= port.ports.high
    )
rules = setools.TERuleQuery(
    policy, ruletype=["allow"], source=source, target=str(target), tclass=[kind], perms=[permission]
)
print(next(rules.results(), None) is not None)
"""


def tasks(role: str, file: str = "main.yml") -> Iterator[dict[str, Any]]:
    """Yield the tasks of a role in the order in which they run."""
    path = str(ROOT / "roles" / role / "tasks" / file)
    for task in load(path):
        if included := task.get("ansible.builtin.include_tasks"):
            yield from tasks(role, included)
        else:
            yield task


@dataclass(frozen=True)
class Machine:
    """A machine with a policy of its own."""

    folder: Path

    def run(self, *argv: str) -> str:
        """Run a program where the machine's policy is that of the system."""
        script = f"""
            mount --bind {self.folder}/store /var/lib/selinux &&
            mount --bind {self.folder}/etc /etc/selinux && exec "$@"
        """
        done = subprocess.run(
            ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, "sh", *argv],
            env=os.environ | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}:/usr/sbin:/sbin"},
            cwd=self.folder,
            check=False,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def module(self, *, check: bool = False, **arguments: Any) -> list[str]:
        """Call the module; return its steps."""
        given = {"_ansible_check_mode": check, "_ansible_remote_tmp": str(self.folder), **arguments}
        answer = json.loads(self.run(sys.executable, "-c", CALL, json.dumps(given)))
        assert answer["changed"] == bool(answer["steps"])
        return list(answer["steps"])

    def set_up(self, role: str, **variables: Any) -> None:
        """Do what a role asks of SELinux, from the task on that mounts volumes if it has one."""
        found = list(tasks(role))
        mounts = ["b2ct.cloud.pacemaker_configuration" in task for task in found]
        variables["ansible_search_path"] = [str(ROOT / "roles" / role)]
        for task in found[mounts.index(True) if any(mounts) else 0 :]:
            if "b2ct.cloud.selinux" in task:
                self.module(**evaluate(task["b2ct.cloud.selinux"], variables))

    def allows(self, *what: str) -> bool:
        """Whether the policy allows it; see ALLOWED."""
        return self.run("/usr/bin/python3", "-c", ALLOWED, *what) == "True\n"

    def label(self, path: Path) -> str:
        """Return the label of a file; empty if it has none."""
        try:
            return os.getxattr(path, "security.selinux").rstrip(b"\0").decode()
        except OSError:
            return ""


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    for name in ("store", "etc", "bin", "database"):
        (tmp_path / name).mkdir()
    (tmp_path / "etc/config").write_text("SELINUX=enforcing\nSELINUXTYPE=default\n")
    (tmp_path / "etc/semanage.conf").write_text("module-store = direct\n")
    for name, text in PROGRAMS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    (tmp_path / "base.cil").write_text(POLICY)
    found = Machine(tmp_path)
    found.run("semodule", "-i", "base.cil")
    return found


def test_the_policy_allows_what_the_roles_set_up(machine: Machine) -> None:
    (machine.folder / "database/ibdata1").touch()
    wanted: dict[str, Any] = {
        "booleans": ["httpd_can_network_connect"],
        # Within a range of another type, by itself of another type, and already of this one.
        "ports": {"11443": "http_port_t", "9443": "http_port_t", "8443": "http_port_t"},
        "policies": {"b2ct_galera": GALERA},
        "paths": [str(machine.folder / "database"), str(machine.folder / "missing")],
    }
    steps = [
        "switch the boolean httpd_can_network_connect on",
        "label port 11443 as http_port_t",
        "label port 9443 as http_port_t",
        "install the policy module b2ct_galera",
        f"restore the labels of {machine.folder}/database",
    ]
    assert machine.module(check=True, **wanted) == steps
    assert machine.module(**wanted) == steps, "check mode has changed something"
    assert machine.module(**wanted) == []
    assert "http_port_t tcp 9443, 11443, 8443" in " ".join(
        machine.run("semanage", "port", "-l", "-n").split()
    )
    assert machine.label(machine.folder / "database/ibdata1") == DATABASE_LABEL


@pytest.mark.parametrize(
    ("role", "variables", "needed"),
    [
        # A joining member of Galera gets the data through rsync in stunnel.
        ("mariadb", {}, ("mysqld_t", "stunnel_exec_t", "file", "execute")),
        ("drbd", {}, ("drbd_t", "drbd_t", "netlink_generic_socket", "create")),
        ("rocci", {"rocci_port": 11443}, ("httpd_t", "11443", "tcp_socket", "name_bind")),
        (
            "rocci",
            {"rocci_port": 11443},
            ("httpd_t", "unconfined_service_t", "unix_stream_socket", "connectto"),
        ),
    ],
)
def test_the_roles_allow_their_services_what_the_distribution_does_not(
    machine: Machine, role: str, variables: dict[str, Any], needed: tuple[str, ...]
) -> None:
    assert not machine.allows(*needed)
    machine.set_up(role, **variables)
    assert machine.allows(*needed)


@pytest.mark.parametrize(
    ("role", "label"), [("pair_pacemaker", DATABASE_LABEL), ("san", IMAGE_LABEL)]
)
def test_a_new_volume_gets_its_labels_once_it_is_mounted(
    machine: Machine, role: str, label: str
) -> None:
    volume = machine.folder / "database"
    assert machine.label(volume) == ""
    machine.set_up(role, pair_pacemaker_volumes=[{"mount": str(volume)}], san_mount=str(volume))
    assert machine.label(volume) == label


@pytest.mark.parametrize(
    ("by_opennebula", "findmnt", "state"), [(False, 1, "off"), (True, 1, "on"), (False, 0, "on")]
)
def test_a_hypervisor_labels_its_datastores_for_good_and_allows_nfs_if_it_has_some(
    machine: Machine, by_opennebula: bool, findmnt: int, state: str
) -> None:
    volume = machine.folder / "big.1"
    link = machine.folder / "datastores"
    volume.mkdir()
    link.symlink_to(volume)
    (volume / "disk.0").touch()
    (task,) = (t for b in tasks("opennebula_node") for t in b.get("block", ()) if MODULE in t)
    variables = {
        "opennebula_node_datastore_folders": [str(link)],
        "opennebula_node_nfs": by_opennebula,
        "__opennebula_node_nfs_mounts": {"rc": findmnt},
    }
    arguments = evaluate(task[MODULE], variables)
    assert machine.module(**arguments)
    assert machine.module(**arguments) == []
    machine.run("restorecon", "-R", str(volume))
    assert machine.label(volume / "disk.0") == IMAGE_LABEL
    # QEMU must read the link, too.
    assert os.getxattr(link, "security.selinux", follow_symlinks=False).startswith(
        IMAGE_LABEL.encode()
    )
    assert machine.run("getsebool", "virt_use_nfs").split()[-1] == state


def test_a_director_may_check_any_port(machine: Machine) -> None:
    machine.set_up("lvs")
    assert machine.run("getsebool", "keepalived_connect_any").split()[-1] == "on"


def test_nginx_may_serve_the_status_page_and_nrpe_may_answer(machine: Machine) -> None:
    page = machine.folder / "status/index.html"
    page.parent.mkdir()
    page.touch()
    variables = {
        "monitoring_page_port": 9443,
        "monitoring_page_folder": str(page.parent),
        "monitoring_nrpe_port": 11444,
        "ansible_search_path": [str(ROOT / "roles/monitoring")],
        **load(str(ROOT / "roles/monitoring/vars/main.yml")),
    }
    folder = ROOT / "roles/monitoring/tasks"
    labels = {}
    for task in (*load(f"{folder}/page.yml"), *load(f"{folder}/nrpe.yml")):
        arguments = evaluate(task.get(MODULE, {}), variables)
        # These paths are the host's own here, so they are only looked up.
        paths = arguments.pop("paths", [])
        if arguments:
            machine.module(**arguments)
        labels |= {path: machine.run("matchpathcon", "-n", path).split(":")[2] for path in paths}
    assert labels == {
        "/etc/nagios/b2ct-nrpe.cfg": "nrpe_etc_t",
        "/etc/nagios/b2ct-prometheus.password": "nrpe_etc_t",
        "/var/lib/b2ct/metrics": "b2ct_metrics_t",
    }
    assert machine.label(page) == "system_u:object_r:httpd_sys_content_t:s0"
    assert machine.allows("httpd_t", "9443", "tcp_socket", "name_bind")
    assert machine.allows("nrpe_t", "11444", "tcp_socket", "name_bind")
    assert machine.allows("nrpe_t", "9090", "tcp_socket", "name_connect")
    assert machine.allows("nrpe_t", "b2ct_metrics_t", "file", "read")


def test_a_new_text_of_a_policy_module_replaces_the_old_one(machine: Machine) -> None:
    assert machine.module(policies={"b2ct_galera": "(type b2ct_t)"})
    assert machine.module(policies={"b2ct_galera": GALERA})
    assert machine.module(policies={"b2ct_galera": GALERA}) == []


def test_nothing_is_done_where_selinux_is_off(machine: Machine) -> None:
    (machine.folder / "bin/selinuxenabled").write_text("#!/bin/sh\nexit 1\n")
    assert machine.module(booleans=["httpd_can_network_connect"], policies={"x": "(no CIL"}) == []


def test_the_real_findmnt_says_when_there_is_no_nfs() -> None:
    tasks = (ROOT / "roles/opennebula_node/tasks/selinux.yml").read_text()
    argv = yaml.safe_load(re.findall(r"argv: (\[findmnt.*)", tasks)[0])
    done = subprocess.run([*argv[:-1], "unknown"], check=False)
    assert (argv[-1], done.returncode) == ("nfs,nfs4", 1)

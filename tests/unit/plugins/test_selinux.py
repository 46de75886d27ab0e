"""Tests of the roles' SELinux settings, with the real SELinux tools and a small test policy.

The tools can change a policy, its ports, its booleans and file labels even on a kernel without
SELinux. Only ``selinuxenabled``, ``getsebool`` and ``restorecon`` are faked.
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
GALERA_POLICY = (ROOT / "roles/mariadb/files/b2ct_galera.cil").read_text()
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="labels of files need root"),
]

#: The types, port labels and booleans match those in the EL 9 policy.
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
FAKE_PROGRAMS = {
    "selinuxenabled": "exit 0",
    "getsebool": """semanage boolean -l -n | sed -n "s/^$1 *(\\([a-z]*\\) .*/$1 --> \\1/p" """,
    # Like the real restorecon, this handles a folder's contents only with -R.
    "restorecon": """
        labels=/etc/selinux/default/contexts/files/file_contexts
        [ "$1" = -R ] && exec setfiles "$labels" "$2"
        setfiles -n -v "$labels" "$3" | grep " $3 from "
    """,
}
RUN_MODULE_SCRIPT = """
import json, runpy, sys
from ansible.module_utils import basic
basic._ANSIBLE_ARGS = json.dumps({"ANSIBLE_MODULE_ARGS": json.loads(sys.argv[1])}).encode()
basic._ANSIBLE_PROFILE = "legacy"
runpy.run_module("ansible_collections.b2ct.cloud.plugins.modules.selinux", run_name="__main__")
"""
#: Prints whether the policy grants a source type a permission on a target type or TCP port.
QUERY_POLICY_SCRIPT = """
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
        included = task.get("ansible.builtin.include_tasks") or task.get(
            "ansible.builtin.import_tasks"
        )
        # A file that is chosen at run time cannot be followed.
        if included and "{{" not in included:
            yield from tasks(role, included)
        else:
            yield task


@dataclass(frozen=True)
class SelinuxNode:
    """A simulated node with its own SELinux policy store in ``folder``."""

    folder: Path

    def run(self, *argv: str) -> str:
        """Run a program in a mount namespace where this node's policy is the system policy."""
        script = f"""
            mount --bind {self.folder}/store /var/lib/selinux &&
            mount --bind {self.folder}/etc /etc/selinux && exec "$@"
        """
        result = subprocess.run(
            ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, "sh", *argv],
            env=os.environ | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}:/usr/sbin:/sbin"},
            cwd=self.folder,
            check=False,
            capture_output=True,
            text=True,
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def run_module(self, *, check: bool = False, **arguments: Any) -> list[str]:
        """Run the ``b2ct.cloud.selinux`` module and return the steps that it reports."""
        module_args = {
            "_ansible_check_mode": check,
            "_ansible_remote_tmp": str(self.folder),
            **arguments,
        }
        result = json.loads(
            self.run(sys.executable, "-c", RUN_MODULE_SCRIPT, json.dumps(module_args))
        )
        assert result["changed"] == bool(result["steps"])
        return list(result["steps"])

    def apply_role(self, role: str, **variables: Any) -> None:
        """Run a role's SELinux tasks.

        If the role has a task that mounts volumes through Pacemaker, start there. A volume that is
        labelled before it is mounted then stays without a label.
        """
        all_tasks = list(tasks(role))
        is_mount_task = ["b2ct.cloud.pacemaker_configuration" in task for task in all_tasks]
        variables["ansible_search_path"] = [str(ROOT / "roles" / role)]
        for task in all_tasks[is_mount_task.index(True) if any(is_mount_task) else 0 :]:
            if "b2ct.cloud.selinux" in task:
                self.run_module(**evaluate(task["b2ct.cloud.selinux"], variables))

    def allows(self, *access: str) -> bool:
        """Return whether the policy allows (source, target or port, class, permission)."""
        return self.run("/usr/bin/python3", "-c", QUERY_POLICY_SCRIPT, *access) == "True\n"

    def label(self, path: Path) -> str:
        """Return the label of a file; empty if it has none."""
        try:
            return os.getxattr(path, "security.selinux").rstrip(b"\0").decode()
        except OSError:
            return ""


@pytest.fixture
def node(tmp_path: Path) -> SelinuxNode:
    """Provide a simulated node with SELinux enabled and the test policy installed."""
    for name in ("store", "etc", "bin", "database"):
        (tmp_path / name).mkdir()
    (tmp_path / "etc/config").write_text("SELINUX=enforcing\nSELINUXTYPE=default\n")
    (tmp_path / "etc/semanage.conf").write_text("module-store = direct\n")
    for name, text in FAKE_PROGRAMS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    (tmp_path / "base.cil").write_text(POLICY)
    selinux_node = SelinuxNode(tmp_path)
    selinux_node.run("semodule", "-i", "base.cil")
    return selinux_node


def test_module_applies_booleans_ports_policies_and_labels_idempotently(node: SelinuxNode) -> None:
    (node.folder / "database/ibdata1").touch()
    arguments: dict[str, Any] = {
        "booleans": ["httpd_can_network_connect"],
        # 11443 is in a range of another type, 9443 itself has another type, and 8443 already has
        # this type.
        "ports": {"11443": "http_port_t", "9443": "http_port_t", "8443": "http_port_t"},
        "policies": {"b2ct_galera": GALERA_POLICY},
        "paths": [str(node.folder / "database"), str(node.folder / "missing")],
    }
    steps = [
        "switch the boolean httpd_can_network_connect on",
        "label port 11443 as http_port_t",
        "label port 9443 as http_port_t",
        "install the policy module b2ct_galera",
        f"restore the labels of {node.folder}/database",
    ]
    assert node.run_module(check=True, **arguments) == steps
    assert node.run_module(**arguments) == steps, "check mode has changed something"
    assert node.run_module(**arguments) == []
    assert "http_port_t tcp 9443, 11443, 8443" in " ".join(
        node.run("semanage", "port", "-l", "-n").split()
    )
    assert node.label(node.folder / "database/ibdata1") == DATABASE_LABEL


@pytest.mark.parametrize(
    ("role", "variables", "access"),
    [
        # A node that joins Galera receives the data through rsync over stunnel.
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
def test_roles_grant_permissions_missing_from_distribution_policy(
    node: SelinuxNode, role: str, variables: dict[str, Any], access: tuple[str, ...]
) -> None:
    """``access`` is (source type, target type or TCP port, class, permission)."""
    assert not node.allows(*access)
    node.apply_role(role, **variables)
    assert node.allows(*access)


@pytest.mark.parametrize(
    ("role", "label"), [("pair_pacemaker", DATABASE_LABEL), ("san", IMAGE_LABEL)]
)
def test_new_volume_is_labelled_after_it_is_mounted(
    node: SelinuxNode, role: str, label: str
) -> None:
    """``apply_role`` skips any SELinux tasks that come before Pacemaker mounts the volumes."""
    volume = node.folder / "database"
    assert node.label(volume) == ""
    node.apply_role(role, pair_pacemaker_volumes=[{"mount": str(volume)}], san_mount=str(volume))
    assert node.label(volume) == label


@pytest.mark.parametrize(
    ("nfs_datastore", "findmnt_rc", "virt_use_nfs"),
    [(False, 1, "off"), (True, 1, "on"), (False, 0, "on")],
)
def test_host_labels_datastores_persistently_and_allows_nfs_only_if_used(
    node: SelinuxNode, nfs_datastore: bool, findmnt_rc: int, virt_use_nfs: str
) -> None:
    """The datastore directory is a symlink, and its label must survive ``restorecon``.

    NFS is in use if the site has an NFS datastore, or if findmnt finds an NFS mount (exit code 0).
    """
    volume = node.folder / "big.1"
    link = node.folder / "datastores"
    volume.mkdir()
    link.symlink_to(volume)
    (volume / "disk.0").touch()
    (task,) = (task for task in tasks("opennebula_node") if MODULE in task)
    variables = {
        "opennebula_node_datastore_folders": [str(link)],
        "opennebula_node_nfs": nfs_datastore,
        "__opennebula_node_nfs_mounts": {"rc": findmnt_rc},
    }
    arguments = evaluate(task[MODULE], variables)
    assert node.run_module(**arguments)
    assert node.run_module(**arguments) == []
    node.run("restorecon", "-R", str(volume))
    assert node.label(volume / "disk.0") == IMAGE_LABEL
    # QEMU must read the link, too.
    assert os.getxattr(link, "security.selinux", follow_symlinks=False).startswith(
        IMAGE_LABEL.encode()
    )
    assert node.run("getsebool", "virt_use_nfs").split()[-1] == virt_use_nfs


def test_lvs_role_lets_keepalived_connect_to_any_port(node: SelinuxNode) -> None:
    node.apply_role("lvs")
    assert node.run("getsebool", "keepalived_connect_any").split()[-1] == "on"


def test_monitoring_role_allows_nginx_status_page_and_nrpe(node: SelinuxNode) -> None:
    page = node.folder / "status/index.html"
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
        # These paths would be real files of the test host, so only look up their labels.
        paths = arguments.pop("paths", [])
        if arguments:
            node.run_module(**arguments)
        labels |= {path: node.run("matchpathcon", "-n", path).split(":")[2] for path in paths}
    assert labels == {
        "/etc/nagios/b2ct-nrpe.cfg": "nrpe_etc_t",
        "/etc/nagios/b2ct-prometheus.password": "nrpe_etc_t",
        "/var/lib/b2ct/metrics": "b2ct_metrics_t",
    }
    assert node.label(page) == "system_u:object_r:httpd_sys_content_t:s0"
    assert node.allows("httpd_t", "9443", "tcp_socket", "name_bind")
    assert node.allows("nrpe_t", "11444", "tcp_socket", "name_bind")
    assert node.allows("nrpe_t", "9090", "tcp_socket", "name_connect")
    assert node.allows("nrpe_t", "b2ct_metrics_t", "file", "read")


def test_changed_policy_module_replaces_installed_version(node: SelinuxNode) -> None:
    assert node.run_module(policies={"b2ct_galera": "(type b2ct_t)"})
    assert node.run_module(policies={"b2ct_galera": GALERA_POLICY})
    assert node.run_module(policies={"b2ct_galera": GALERA_POLICY}) == []


def test_module_changes_nothing_when_selinux_is_disabled(node: SelinuxNode) -> None:
    (node.folder / "bin/selinuxenabled").write_text("#!/bin/sh\nexit 1\n")
    assert node.run_module(booleans=["httpd_can_network_connect"], policies={"x": "(no CIL"}) == []


def test_roles_findmnt_command_exits_with_1_when_no_mount_matches() -> None:
    """The role takes exit code 0 to mean that the host has an NFS mount.

    The test replaces the NFS types with one that no mount has.
    """
    tasks_text = (ROOT / "roles/opennebula_node/tasks/selinux.yml").read_text()
    argv = yaml.safe_load(re.findall(r"argv: (\[findmnt.*)", tasks_text)[0])
    result = subprocess.run([*argv[:-1], "unknown"], check=False)
    assert (argv[-1], result.returncode) == ("nfs,nfs4", 1)

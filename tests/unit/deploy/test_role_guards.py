"""Test the roles' own guards under plain ansible-playbook, with folders as fake nodes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from itertools import dropwhile
from pathlib import Path

import pytest
import yaml

from b2ct.declarations import stages
from b2ct.deploy import mitogen
from tests.support.deploy.deployed_site import (
    CEPH,
    DeployedSite,
    add_old_ceph,
    add_program,
    pair_site,
    small_site,
)
from tests.support.deploy.fixtures import PASSWORD, ROOT

pytestmark = pytest.mark.slow
FINAL_PLAY = {"hosts": "all", "tasks": [{"debug": {"msg": "WENT ON"}}]}


def guard_play(role, hosts, *tasks):
    """Return a play that runs the role's protect.yml on ``hosts``, and then ``tasks``."""
    protect = {"import_role": {"name": f"b2ct.cloud.{role}", "tasks_from": "protect.yml"}}
    return {"hosts": hosts, "tasks": [protect, *tasks]}


def template_task(role, file, dest):
    """Return a task that renders a role's template to ``HOST-dest`` in the scratch folder."""
    source = str(ROOT / "roles" / role / "templates" / f"{file}.j2")
    return {
        "template": {
            "src": source,
            "dest": f"{{{{ scratch }}}}/{{{{ inventory_hostname }}}}-{dest}",
        }
    }


def run_plays(deployed, *plays, limit="all"):
    """Run the plays with ansible-playbook, and return its output.

    A final play prints "WENT ON", so the output shows whether a guard ended the run.
    """
    deployed.save()
    file = deployed.folder / "play.json"
    file.write_text(json.dumps([*plays, FINAL_PLAY]))
    argv = [Path(sys.executable).with_name("ansible-playbook"), "--vault-password-file", PASSWORD]
    extra_env = {"ANSIBLE_GATHERING": "explicit", "ANSIBLE_PIPELINING": "true"}
    result = subprocess.run(
        [*argv, "-i", "site.yml", "--limit", limit, file],
        cwd=deployed.folder,
        env=os.environ | extra_env | {"ANSIBLE_HOME": str(deployed.folder.parent / "ansible")},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return result.stdout + result.stderr


@pytest.mark.parametrize(
    ("role", "hosts", "setting", "value"),
    [
        ("base", "all", "ha.engine", "pacemaker"),
        ("base", "all", "ha.services", []),
        ("drbd", "ha", "ha.engine", "pacemaker"),
        ("pair_heartbeat", "ha", "ha.volumes.images.filesystem", "xfs"),
        ("pair_heartbeat", "ha", "ha.services", []),
        ("cluster", "cluster", "cluster.name", "other"),
        ("san", "san", "san.filesystem.name", "other"),
    ],
)
def test_guard_that_refuses_an_edit_ends_the_run_on_all_nodes(site, role, hosts, setting, value):
    """A guard is a role's protect.yml. A last play on all nodes would print "WENT ON"."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit(setting, value)
    output = run_plays(deployed, guard_play(role, hosts))
    assert f"{setting} changes from" in output
    assert "WENT ON" not in output


@pytest.mark.parametrize(
    ("role", "file", "variable"),
    [
        ("san", "inspect.yml", "san_luns"),
        ("cluster", "sbd_prepare.yml", "cluster_sbd_disks"),
    ],
)
def test_disk_missing_on_one_member_stops_all_members(site, role, file, variable):
    """Only node2 is told to expect a disk, which does not exist. "WENT ON" is from a later play."""
    deployed = DeployedSite(site, pair_site()).deploy()
    # Run only the first task: the others would act on the host that runs the tests.
    first_task = yaml.safe_load((ROOT / "roles" / role / "tasks" / file).read_text())[0]
    defaults = yaml.safe_load((ROOT / "roles" / role / "defaults/main.yml").read_text())
    variables = defaults | {
        "missing": {"disk1": {"wwid": "3" + "0" * 32, "paths": 1}},
        variable: "{{ missing if inventory_hostname == 'node2' else {} }}",
    }
    output = run_plays(deployed, {"hosts": "san", "vars": variables, "tasks": [first_task]})
    assert "ok: [node1]" in output
    assert "fatal: [node2]" in output
    assert "WENT ON" not in output


def test_heartbeat_role_defaults_do_not_trip_guard_of_pacemaker_pair(site):
    """Even a skipped import of pair_heartbeat exposes its defaults to the base role's guard.

    A last play prints "WENT ON" if no guard has ended the run.
    """
    deployed = DeployedSite(site, pair_site("pacemaker")).deploy()
    unused_role = guard_play("pair_heartbeat", "control1")["tasks"][0] | {"when": False}
    assert "WENT ON" in run_plays(
        deployed, guard_play("base", "control1", unused_role), limit="control1"
    )


def test_base_keeps_ha_units_that_are_passed_only_to_the_ha_role(site):
    deployed = DeployedSite(site, pair_site()).deploy()
    frontend = deployed.node("control1")
    resources = frontend.read("etc/ha.d/haresources")
    # With an admin's own inventory, the base role sees only the default of the pair_heartbeat role.
    variables = {"b2ct_site": "", "pair_heartbeat_units": []}
    withdraw = {"import_role": {"name": "b2ct.cloud.base", "tasks_from": "withdraw.yml"}}
    base_play = guard_play("base", "control1", withdraw) | {"vars": variables}
    assert "WENT ON" in run_plays(deployed, base_play, limit="control1")
    assert frontend.read("etc/ha.d/haresources") == resources


def test_base_refuses_replaced_ha_node_before_writing_firewall(site):
    """The base role's guard must end the run, so the last play never prints "WENT ON"."""
    deployed = DeployedSite(site, pair_site("pacemaker")).deploy()
    deployed.rename("control2", "control3")
    output = run_plays(deployed, guard_play("base", "control1"))
    assert "ha.nodes changes from" in output
    assert "WENT ON" not in output


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_reordered_volumes_and_nodes_keep_drbd_minors_and_node_ids(site, scratch, engine):
    """Reverse the volumes and the HA nodes in site.yml, and reinstall control2.

    After each role's guard has read the deployed numbers, its templates are rendered to the scratch
    folder. The DRBD resources, the fence handler and the resource group must keep the old numbers
    and order. "WENT ON" shows that no guard ended the run.
    """
    deployed = DeployedSite(site, pair_site(engine)).deploy()
    deployed.edit("ha.volumes", dict(reversed(deployed.data["ha"]["volumes"].items())))
    deployed.edit("ha.nodes", ["control2", "control1"])
    deployed.reinstall("control2")
    deployed.variables |= {"__drbd_password": "x", "__drbd_read": {"stdout": ""}}
    resource_task = template_task("drbd", "etc/drbd.d/resource.res", "{{ item.name }}")
    fencer_task = template_task("drbd", "usr/local/sbin/b2ct-drbd-cluster", "fencer")
    load_el_vars = {"include_vars": str(ROOT / "roles/drbd/vars/RedHat.yml")}
    file = "etc/ha.d/haresources" if engine == "heartbeat" else "resources.json"
    group_task = template_task(f"pair_{engine}", file, "group") | {
        "vars": {"__pair_pacemaker_units": []}
    }
    output = run_plays(
        deployed,
        guard_play("base", "all"),
        guard_play(
            "drbd",
            "ha",
            load_el_vars,
            resource_task | {"loop": "{{ __drbd_resources }}"},
            fencer_task,
        ),
        guard_play(f"pair_{engine}", "control1", group_task),
    )
    assert "WENT ON" in output and "fatal" not in output, output
    number_pattern = re.compile(r"/dev/drbd\d|on \S+ \{[^}]*\}")
    for volume in ("database", "images"):
        before = number_pattern.findall(deployed.node("control1").read(f"etc/drbd.d/{volume}.res"))
        for name in ("control1", "control2"):
            assert {*number_pattern.findall((scratch / f"{name}-{volume}").read_text())} == {
                *before
            }
    assert "DRBD_NODE_ID_0=control1" in (scratch / "control2-fencer").read_text()
    mounts = re.findall(r"/dev/drbd\d|/var/lib/\w+", (scratch / "control1-group").read_text())
    assert mounts == ["/dev/drbd0", "/var/lib/mysql", "/dev/drbd1", "/var/lib/one"]


def test_members_keep_their_corosync_ids(site, scratch):
    """The variables swap the IDs, but even reinstalled node1 must keep the deployed ones."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.reinstall("node1")
    deployed.variables["cluster_members"] = {
        "node1": {"id": 22, "addresses": ["10.20.0.21"]},
        "node2": {"id": 21, "addresses": ["10.20.0.22"]},
    }
    write_conf = template_task("cluster", "etc/corosync/corosync.conf", "conf")
    output = run_plays(
        deployed, guard_play("cluster", "cluster", write_conf), guard_play("san", "san")
    )
    assert "WENT ON" in output, output
    assert re.findall(r"nodeid: (\d+)", (scratch / "node1-conf").read_text()) == ["21", "22"]


@pytest.mark.parametrize(
    ("role", "hosts", "message"),
    [
        ("tls", "all", "The site CA is on control1, but control2 would create a new one"),
        ("opennebula_frontend", "control", "there are VMs or a front-end on control1, node1."),
    ],
)
def test_guards_refuse_second_ca_and_cloud_on_new_first_control_node(site, role, hosts, message):
    """The first deployment passes ("WENT ON"). Listing control2 first afterwards is refused."""
    deployed = DeployedSite(site, small_site())
    # The tasks that preselect nodes check paths on the test host, not in the fake nodes' folders.
    preselected = {"__tls_key_file": "/", "__opennebula_frontend_peer_file": "/"}
    guarded_play = guard_play(role, hosts)
    guarded_play["tasks"].insert(0, {"set_fact": preselected})
    output = run_plays(deployed, guarded_play)
    assert "WENT ON" in output and "fatal" not in output, output
    deployed.deploy().list_first("control2")
    output = run_plays(deployed, guarded_play)
    assert message in output
    assert "WENT ON" not in output


def test_guard_accepts_deployed_frontend_and_its_standby(site):
    """A last play prints "WENT ON" if the guard has not ended the run."""
    deployed = DeployedSite(site, small_site()).deploy()
    output = run_plays(deployed, guard_play("opennebula_frontend", "control"))
    assert "WENT ON" in output and "fatal" not in output, output


def test_heartbeat_finds_its_group_after_reordering_also_with_mitogen(site, monkeypatch):
    """Heartbeat names a resource group after its first resource, which must stay "database"."""
    for name, value in mitogen.mitogen_environment().items():
        monkeypatch.setenv(name, value)
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("ha.volumes", dict(reversed(deployed.data["ha"]["volumes"].items())))
    print_group_key = {"debug": {"msg": "takegroup {{ __pair_heartbeat_key }}"}}
    output = run_plays(deployed, guard_play("pair_heartbeat", "control1", print_group_key))
    assert "takegroup drbddisk::database" in output, output


def test_guards_accept_first_deployment_of_ha_pair(site):
    """The two DRBD volumes get the minors 0 and 1, and the last play prints "WENT ON"."""
    deployed = DeployedSite(site, pair_site("pacemaker"))
    print_minors = {
        "debug": {"msg": "MINORS {{ __drbd_resources | map(attribute='minor') | join }}"}
    }
    other_roles = ("cluster", "pair_pacemaker", "opennebula_frontend")
    output = run_plays(
        deployed,
        guard_play("drbd", "ha", print_minors),
        *(guard_play(role, "ha") for role in other_roles),
    )
    assert "MINORS 01" in output
    assert "WENT ON" in output and "fatal" not in output, output


@pytest.mark.parametrize(
    ("stage", "limit"), [("base", "node1"), ("database", "control2"), ("opennebula", "control1")]
)
def test_first_play_of_stage_refuses_changed_first_control_node(site, stage, limit):
    """The play refuses whichever node the run is limited to, so "WENT ON" is never printed.

    ``__tls_key_file`` is looked up on the test host, so it is set to a path that exists.
    """
    deployed = DeployedSite(site, small_site()).deploy()
    deployed.list_first("control2")
    first_play = stages.read_plays(stages.playbook(stage))[0] | {"become": False}
    first_play["tasks"].insert(0, {"set_fact": {"__tls_key_file": "/"}})
    output = run_plays(deployed, first_play, limit=limit)
    assert "List control1 as the first control node" in output
    assert "WENT ON" not in output


def test_reinstalled_director_takes_lvs_marks_from_unselected_peer(site, scratch):
    """Only lvs2 has the deployed keepalived.conf, and the services are then reversed.

    A run on lvs1 alone must still render the old firewall marks, which follow "notify" in the file.
    """
    data = yaml.safe_load((ROOT / "tests/lab/sites/lvs4/site.yml").read_text())
    deployed = DeployedSite(site, data)
    file = "etc/keepalived/keepalived.conf"
    write_conf = guard_play("lvs", "lvs1", template_task("lvs", file, "conf"))
    assert "fatal" not in run_plays(deployed, write_conf, limit="lvs1")
    before = (scratch / "lvs1-conf").read_text()
    deployed.node("lvs2").write(file, before)
    deployed.edit("lvs.services", dict(reversed(data["lvs"]["services"].items())))
    assert "WENT ON" in run_plays(deployed, write_conf, limit="lvs1")
    assert (scratch / "lvs1-conf").read_text().split("notify")[1] == before.split("notify")[1]


@pytest.mark.parametrize("limit", ["all", "node2"])
def test_reordered_and_reinstalled_nodes_keep_their_update_windows(site, limit, monkeypatch):
    """node1 already updates at 03:00, so node2 gets 05:00, although it is now listed first.

    The run that is limited to node2 uses Mitogen, and must still read node1's timer.
    """
    for name, value in mitogen.mitogen_environment().items() if limit != "all" else ():
        monkeypatch.setenv(name, value)
    deployed = DeployedSite(site, pair_site())
    timer = "etc/systemd/system/dnf-automatic.timer.d/b2ct.conf"
    deployed.node("node1").write(timer, "OnCalendar=\nOnCalendar=*-*-* 03:00\n")
    deployed.list_first("node2")
    choose_window = {"import_role": {"name": "b2ct.cloud.base", "tasks_from": "update_turn.yml"}}
    print_window = {"debug": {"msg": "{{ inventory_hostname }} at {{ __base_updates_begin }}"}}
    output = run_plays(
        deployed, {"hosts": "all", "tasks": [choose_window, print_window]}, limit=limit
    )
    assert "node2 at 05:00" in output, output
    assert ("node1 at 03:00" in output) == ("control2 at 05:00" in output) == (limit == "all")


def test_guard_refuses_new_ceph_fsid_while_old_cluster_has_images(site):
    """Only node1 knows the old cluster, where ``rbd`` lists image 3. The whole run must end."""
    deployed = DeployedSite(site, small_site())
    deployed.edit("ceph", CEPH)
    deployed.variables["vault_ceph_key"] = "key"
    add_old_ceph(deployed.node("node1"), "echo one-3")
    output = run_plays(deployed, guard_play("ceph_client", "ceph_client"))
    assert "ceph.fsid changes from old-id" in output
    assert "ok: [node2]" in output
    assert "WENT ON" not in output


def test_guard_refuses_new_database_server_until_it_has_the_tables(site, scratch):
    """vm_pool.frm stands for OpenNebula's tables; "WENT ON" shows that the guard passed."""
    deployed = DeployedSite(site, small_site()).deploy()
    deployed.variables["opennebula_frontend_db_server"] = "10.20.0.12"
    table = scratch / "vm_pool.frm"
    guarded_play = guard_play("opennebula_frontend", "control1")
    guarded_play["tasks"].insert(0, {"set_fact": {"__opennebula_frontend_table_file": str(table)}})
    output = run_plays(deployed, guarded_play)
    assert "would move from localhost to 10.20.0.12" in output
    assert "WENT ON" not in output
    table.touch()
    output = run_plays(deployed, guarded_play)
    assert "WENT ON" in output and "fatal" not in output, output


@pytest.mark.skipif(Path("/sys/module/drbd").exists(), reason="this kernel has loaded DRBD")
def test_node_without_drbd_module_fails_with_advice_to_reboot(site):
    deployed = DeployedSite(site, pair_site())
    add_program(deployed.node("control1"), "modprobe", "false")
    add_program(deployed.node("control2"), "modprobe", "true")
    tasks = yaml.safe_load((ROOT / "roles/drbd/tasks/install.yml").read_text())
    # Skip the earlier tasks: they would install packages on the host that runs the tests.
    modprobe_tasks = list(dropwhile(lambda task: "modprobe" not in str(task), tasks))
    facts = {"setup": {"gather_subset": ["!all", "!min", "platform"]}}
    output = run_plays(deployed, {"hosts": "ha", "tasks": [facts, *modprobe_tasks]})
    assert re.findall(r"fatal: \[(\w+)", output) == ["control1"]
    assert f"kernel {os.uname().release} has no DRBD module" in output
    assert "reboot this node and run the stage again" in output


def test_unselected_peer_without_python_does_not_stop_lvs_director(site):
    """lvs1 asks lvs2 for its update window and firewall marks, and goes on without an answer."""
    data = yaml.safe_load((ROOT / "tests/lab/sites/lvs4/site.yml").read_text())
    deployed = DeployedSite(site, data)
    Path(deployed.node("lvs2").python).unlink()
    choose_window = {"import_role": {"name": "b2ct.cloud.base", "tasks_from": "update_turn.yml"}}
    lvs_play = guard_play("lvs", "lvs1", {"debug": {"msg": "{{ __lvs_services }}"}})
    output = run_plays(
        deployed, {"hosts": "lvs1", "tasks": [choose_window]}, lvs_play, limit="lvs1"
    )
    assert "WENT ON" in output, output


def test_guard_refuses_disabling_nat_while_vms_use_it(site):
    """node1 runs NAT for VM 7, but site.yml has no NAT network until the second run.

    A last play prints "WENT ON" if the guard has not ended the run.
    """
    deployed = DeployedSite(site, small_site()).deploy()
    node = deployed.node("node1")
    node.write("etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service")
    node.write("sys/class/net/br-vms/brif/one-7-0")
    output = run_plays(deployed, guard_play("base", "all"))
    assert "nat changes from true to false, but the old value is in use by VM 7" in output
    assert "WENT ON" not in output
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    deployed.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "WENT ON" in run_plays(deployed, guard_play("base", "all"))


def test_installed_packages_of_opennebula_need_no_repository(site):
    """No repository is reachable. ``rpm`` finds the packages on node1, but not on node2."""
    deployed = DeployedSite(site, pair_site())
    for name, rpm in (("node1", "true"), ("node2", "false")):
        add_program(deployed.node(name), "rpm", rpm)
        add_program(deployed.node(name), "dnf", "false")  # as with any unreachable repository
    role = {"name": "b2ct.cloud.opennebula_repository", "tasks_from": "available.yml"}
    task = {"import_role": role, "vars": {"ansible_facts": {"pkg_mgr": "dnf"}}}
    output = run_plays(deployed, {"hosts": "hypervisor", "tasks": [task]}, limit="hypervisor")
    assert re.findall(r"fatal: \[(\w+)", output) == ["node2"], output
    assert "No repository has the package" in output

"""`b2ct deploy` and `b2ct plan` compare site.yml with the nodes and oned before the first stage."""

from __future__ import annotations

import json
import shutil
import sys
from contextlib import nullcontext

import pytest
from ansible_collections.b2ct.cloud.plugins.filter.network_files import network_files
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy.run import Outcome, StageRunner
from b2ct.node.network_drivers import NAT_BRIDGE
from b2ct.remote.hosts import CommandResult, RemoteHosts
from tests.support.deploy.deployed_site import (
    CEPH,
    DATASTORES,
    DeployedSite,
    add_disk,
    add_old_ceph,
    add_program,
    pair_site,
    render,
    small_site,
)
from tests.support.deploy.fixtures import PASSWORD
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import ModuleCloud

pytestmark = pytest.mark.slow
WWID, OTHER_WWID, SBD_WWID = (f"3600508b400105e2100009000004{digit}0000" for digit in "9ab")


@pytest.fixture
def refusal(b2ct, monkeypatch):
    """Return a function that deploys one stage, and returns the refusal; empty if Ansible began."""
    begun = []
    monkeypatch.setattr(StageRunner, "prepare", lambda *_: None)
    monkeypatch.setattr(StageRunner, "run", lambda *_: begun.append(True) or Outcome(()))
    monkeypatch.setattr("b2ct.deploy.session.search_selected", lambda *_: None)

    def deploy(deployed, *words):
        deployed.save()
        begun.clear()
        done = b2ct("deploy", "--stage", "base", *words)
        assert done.exit_code == (0 if begun else 2), (done.output, done.exception)
        assert "is not compared" not in done.output
        assert begun or "change-settings.md" in done.output, done.output
        return "" if begun else done.output

    return deploy


@pytest.fixture
def small(site):
    return DeployedSite(site, small_site()).deploy()


@pytest.fixture
def cloud(small, tmp_path):
    login = tmp_path / "one_auth"
    login.touch(mode=0o600)
    login.write_text("oneadmin:correct-horse\n")
    with Oned(login) as oned:
        small.variables["opennebula_objects_endpoint"] = oned.endpoint
        small.variables["opennebula_objects_auth_file"] = str(login)
        cloud = ModuleCloud(oned, login)
        cloud.stage = OnedStage(oned, "node1", "node2")
        yield cloud


@pytest.mark.parametrize("engine", ["", "heartbeat", "pacemaker"])
def test_a_first_deploy_an_unchanged_one_and_reinstalled_nodes_pass(site, refusal, engine):
    deployed = DeployedSite(site, pair_site(engine) if engine else small_site())
    assert not refusal(deployed)
    assert not refusal(deployed.deploy())
    deployed.reinstall("node2")
    # The other node of a pair has the data, even while its volumes are not mounted.
    deployed.reinstall("control1" if engine else "control2")
    assert not refusal(deployed)


@pytest.mark.parametrize(
    ("engine", "setting", "value", "expected"),
    [
        ("heartbeat", "ha.engine", "pacemaker", "heartbeat to pacemaker"),
        ("pacemaker", "ha.engine", "heartbeat", "pacemaker to heartbeat"),
        ("heartbeat", "ha.volumes.images.filesystem", "xfs", "ext4 to xfs"),
        ("pacemaker", "ha.volumes.images.mount", DATASTORES, f"/var/lib/one to {DATASTORES}"),
        ("pacemaker", "ha.links", ["service"], "10.21.0.11, 10.20.0.11 to 10.20.0.11"),
        ("heartbeat", "ha.services", [], "a list with mariadb to one without it"),
        ("pacemaker", "ha.services", ["mariadb"], "a list with opennebula to one without it"),
        ("pacemaker", "site.name", "other", "reference-ha to other-ha"),
        ("heartbeat", "cluster.name", "other", "reference to other"),
        ("heartbeat", "san.filesystem.mount", f"{DATASTORES}/0", f"{DATASTORES} to {DATASTORES}/0"),
        ("heartbeat", "san.filesystem.name", "other", "one to other"),
    ],
)
def test_an_edit_is_refused_while_the_cluster_runs(site, refusal, engine, setting, value, expected):
    deployed = DeployedSite(site, pair_site(engine)).deploy()
    deployed.edit(setting, value)
    assert f"{setting} changes from {expected}" in refusal(deployed)
    deployed.stop_clusters()
    assert not refusal(deployed)


@pytest.mark.parametrize(
    ("old", "new"), [(None, "control1"), ("control1", "control2"), ("control1", None)]
)
def test_the_arbitrator_changes_only_in_a_stopped_cluster(site, refusal, old, new):
    deployed = DeployedSite(site, pair_site())
    cluster = deployed.data["cluster"]
    deployed.edit("cluster", cluster | ({"arbitrator": old} if old else {}))
    assert not refusal(deployed.deploy())
    deployed.edit("cluster", cluster | ({"arbitrator": new} if new else {}))
    assert "cluster.arbitrator changes from" in refusal(deployed)
    deployed.stop_clusters()
    assert not refusal(deployed)


def test_removed_sections_are_refused_with_only_one_hypervisor_selected(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.data = small_site()
    output = refusal(deployed, "node2")
    assert "ha.engine changes from heartbeat to none" in output
    assert "cluster.nodes changes from member to no member" in output


def test_clusters_that_b2ct_does_not_manage_are_left_alone(small, refusal):
    small.node("node1").write("etc/corosync/corosync.conf", "totem { cluster_name: debian }")
    small.node("node1").write("proc/7/comm", "corosync\n")
    assert not refusal(small)


def test_heartbeat_needs_one_link_that_stays(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("ha.links", ["replica"])
    assert not refusal(deployed)
    deployed.deploy().edit("ha.links", ["service"])
    assert "ha.links changes from eno2 to eno1" in refusal(deployed)


@pytest.mark.parametrize(
    ("setting", "value", "expected"),
    [
        ("nodes.control1.attach.replica.bridge", "br-new", "eno2 to br-new"),
        ("networks.replica.vlan", 7, "eno2 to eno2.7"),
        ("nodes.control2.addresses.replica", "10.21.0.99", "10.21.0.12 to 10.21.0.99"),
    ],
)
def test_the_only_link_of_heartbeat_changes_once_the_peer_has_stopped(
    site, refusal, setting, value, expected
):
    deployed = DeployedSite(site, pair_site())
    deployed.edit("ha.links", ["replica"])
    deployed.deploy().edit(setting, value)
    assert f"ha.links changes from {expected}" in refusal(deployed)
    (deployed.node("control2").root / "proc/7/comm").unlink()
    add_program(deployed.node("control1"), "cl_status", '[ "$2" = control2 ] && echo dead')
    assert not refusal(deployed)


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_a_running_pair_gets_no_other_node(site, refusal, engine):
    deployed = DeployedSite(site, pair_site(engine)).deploy()
    deployed.rename("control2", "control3")
    deployed.edit("nodes.control3.addresses", {"service": "10.20.0.13", "replica": "10.21.0.13"})
    assert "ha.nodes changes from control1, control2 to control1, control3" in refusal(deployed)
    deployed.stop_clusters()
    assert not refusal(deployed)


def test_a_member_is_deleted_from_the_site_once_it_has_left_the_cluster(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.rename("node2", "node3")
    deployed.edit("nodes.node3.addresses.service", "10.20.0.23")
    add_program(deployed.node("node1"), "crm_node", "echo node1 node2")
    assert "cluster.nodes changes from a list with node2 to one without it" in refusal(deployed)
    add_program(deployed.node("node1"), "crm_node", "exit 102")
    assert "cluster.nodes changes from a list with node2 to one without it" in refusal(deployed)
    add_program(deployed.node("node1"), "crm_node", "echo node1")
    assert not refusal(deployed)


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_a_volume_with_images_stays_in_the_pair(site, refusal, engine):
    deployed = DeployedSite(site, pair_site(engine))
    for volume, mount in (("stores", DATASTORES), ("own", "/srv/own")):
        deployed.edit(f"ha.volumes.{volume}.mount", mount)
        for name in ("control1", "control2"):
            deployed.edit(f"nodes.{name}.volumes.{volume}", {"purpose": "drbd", "size": "1GiB"})
    front = deployed.deploy().node("control1")
    front.write("srv/own/notes")
    deployed.data = pair_site(engine)
    assert "ha.volumes changes from a list with stores to one without it" in refusal(deployed)
    shutil.rmtree(front.root / f".{DATASTORES}/1")
    assert not refusal(deployed)


def test_the_domain_is_fixed_only_where_drbd_knows_it(site, refusal):
    deployed = DeployedSite(site, pair_site("pacemaker")).deploy()
    deployed.edit("site.domain", "new.example.org")
    assert not refusal(deployed)
    deployed.variables["base_hostname"] = "{{ inventory_hostname }}.new.example.org"
    deployed.node("control1").write("proc/sys/kernel/hostname", "control1.cloud.example.org")
    assert "site.domain changes from cloud.example.org to new.example.org" in refusal(deployed)


def test_an_empty_gfs2_may_move(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    for name in ("node1", "node2"):
        shutil.rmtree(deployed.node(name).root / f".{DATASTORES}/0/7")
        deployed.node(name).write(f"{DATASTORES}/0/.monitor")
    deployed.edit("san.filesystem.mount", f"{DATASTORES}/0")
    assert not refusal(deployed)


def test_plan_shows_line_values_users_procedure_and_risk(site, b2ct):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("ha.engine", "pacemaker")
    deployed.save()
    line = (site / "site.yml").read_text().splitlines().index("  engine: pacemaker") + 1
    done = b2ct("plan", "--stage", "cache")
    assert done.exit_code == 1
    assert done.stdout.splitlines() == [
        f"{site}/site.yml:{line}: ha.engine changes from heartbeat to pacemaker, but the old value"
        " is in use by the running HA pair on control1 and the running HA pair on control2; this"
        " is fixed while in use: see docs/guides/change-settings.md, The HA pair  [data]",
        "A deployment is refused. Highest risk: data (data may be lost).",
    ]
    plan = json.loads(b2ct("plan", "--json").stdout)
    assert (plan["risk"], plan["settings"][0]["change_class"]) == ("data", "fixed")


def test_another_first_control_node_is_refused_also_with_consent(small, refusal):
    small.list_first("control2")
    output = refusal(small, "node2", "--consent")
    assert "from control1 to control2 as the first control node" in output
    assert "list control1 above the other control nodes" in output
    assert "mariadb.nodes changes from control1 to control2" in output


def test_a_pair_in_another_order_keeps_its_ca(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.list_first("control2")
    assert "in use by the site CA on control1" in refusal(deployed)
    deployed.node("control2").write("etc/b2ct/ca/key.pem")  # as a restore does
    assert not refusal(deployed)


def test_a_stolen_ca_can_be_replaced(small, refusal):
    shutil.rmtree(small.node("control1").root / "etc/b2ct/ca")
    assert not refusal(small)


def test_an_empty_cloud_is_refused_while_a_node_outside_the_run_has_vms(small, refusal):
    small.edit("nodes.control1", None)
    assert "in use by VM 7 on node1" in refusal(small, "control2")
    shutil.rmtree(small.node("node1").root / f".{DATASTORES}/0")
    assert not refusal(small, "control2")


def test_an_unreachable_front_end_is_not_taken_for_empty(small, refusal, monkeypatch):
    run = RemoteHosts.run

    def without_control1(hosts, name, *words, **options):
        if name == "control1":
            return CommandResult(-1, "", "No route to host")
        return run(hosts, name, *words, **options)

    monkeypatch.setattr(RemoteHosts, "run", without_control1)
    assert not refusal(small, "node1")


def test_galera_takes_one_database_in_any_order_and_keeps_its_name(small, refusal):
    small.edit("mariadb", {"mode": "galera", "nodes": ["node1", "control2", "control1"]})
    assert not refusal(small)
    node = small.node("node1")
    node.write("var/lib/mysql/opennebula/vm_pool.frm")
    node.write("var/lib/mysql/gvwstate.dat")
    node.write("etc/my.cnf.d/z-b2ct.cnf", "wsrep-cluster-name = old\n")
    output = refusal(small)
    assert "separate databases on control1 and node1" in output
    assert "site.name changes from old to reference" in output


def test_backend_datastore_directory_and_nfs_source_are_reported_together(small, refusal):
    small.edit("opennebula.database", "sqlite")
    small.edit("opennebula.settings.DATASTORE_LOCATION", "/var/lib/one/new")
    small.edit("nfs.data", {"source": "new:/data", "mount": "/srv/data"})
    small.node("node1").write("proc/mounts", "old:/data /srv/data nfs4 rw 0 0\n")
    output = refusal(small)
    assert "opennebula.database changes from mariadb to sqlite" in output
    assert f"DATASTORE_LOCATION changes from {DATASTORES} to /var/lib/one/new" in output
    assert "nfs.data.source changes from old:/data to new:/data" in output


def test_a_removed_datastore_directory_differs_from_an_adopted_one(small, refusal):
    from plugins.module_utils.oned_conf import replace_settings

    front = small.node("control1")
    front.write("srv/stores/1/image")
    front.write("etc/one/oned.conf", "DATASTORE_LOCATION = /srv/stores\n")
    assert not refusal(small)
    front.write(
        "etc/one/oned.conf", replace_settings("PORT = 1\n", {"DATASTORE_LOCATION": "/srv/stores"})
    )
    assert f"from /srv/stores to {DATASTORES}" in refusal(small)


def test_a_hypervisor_is_renamed_in_opennebula_and_on_the_node_first(small, cloud, refusal):
    small.rename("node1", "node9")
    assert "from node1 to node9, but the old value is in use by OpenNebula's host node1" in refusal(
        small, "control1"
    )
    cloud.stage.host("node1")["name"] = "node9"
    assert "in use by VM 7 on node9" in refusal(small)
    small.node("node9").write("proc/sys/kernel/hostname", "node9\n")
    assert not refusal(small)


def test_the_module_registers_no_server_twice(small, cloud, monkeypatch):
    monkeypatch.setenv("B2CT_NODE_ROOT", str(small.node("control1").root))
    hosts = [{"name": "node9"}]
    failure = cloud.run_failing("host", hosts=hosts, addresses={"node9": "10.20.0.21"})
    assert "node9 has the address of the host node1" in failure
    assert cloud.find_object("host", "node9") is None
    cloud.run_ok("host", hosts=hosts, addresses={"node9": "10.20.0.29"}, wait=False)


def test_dropping_a_hypervisor_needs_consent_only_if_vms_are_cut_off(
    small, cloud, refusal, monkeypatch
):
    getent = small.node("control1").write("dns/getent", "#!/bin/sh\nexit 2\n")
    getent.chmod(0o755)
    monkeypatch.setenv("PATH", str(getent.parent), prepend=":")
    small.edit("nodes.node2", None)
    assert not refusal(small)
    cloud.stage.add_vm("node2")
    assert "in use by VM 0; deploy needs --consent" in refusal(small)
    assert not refusal(small, "--consent")
    getent.write_text("#!/bin/sh\necho 10.20.0.22 STREAM node2\n")
    assert not refusal(small)
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "deploy needs --consent" in refusal(small)


def test_moving_the_slurm_controller_away_from_its_homes_needs_consent(small, refusal):
    size = {"cpu": 1, "memory": "4GiB", "disk": "80GiB"}
    workers = {"organisation": "belle", "image": "worker", "network": "service", "size": size}
    small.edit("workers.jobs", {"started_by": "slurm", "number": 1, **workers})
    small.edit("opennebula.images.worker", {"existing": True})
    small.edit("nodes.control2.roles", ["control", "cache"])
    small.edit("squid.size", "1GiB")
    small.edit("batch.node", "control2")
    small.node("control1").write("etc/exports.d/b2ct-batch.exports")
    small.node("control1").write("srv/batch/ada/.profile")
    assert not refusal(small)
    small.node("control1").write("srv/batch/ada/thesis.tex")
    small.node("control2").write("srv/batch/bob/notes")
    assert "batch.node changes from control1 to control2" in refusal(small)
    small.node("control2").write("srv/batch/ada/thesis.tex")
    assert not refusal(small)


def test_objects_are_fixed_only_while_a_vm_uses_them(small, cloud, refusal):
    ranges = [{"type": "IP4", "ip": "10.20.0.200", "size": 50}]
    cloud.run_ok("network", name="service", vn_mad="fw", bridge="br-service", address_ranges=ranges)
    cloud.run_ok("image", name="data", datastore="default", type="datablock", size=1)
    small.edit("opennebula.datastores.system", {"tm_mad": "ssh"})
    small.edit("opennebula.images.data", {"type": "datablock", "size": "1MiB", "persistent": True})
    small.edit("hardware.server.attach.service.bridge", "br-new")
    small.edit("networks.service.ipv4.vm_ranges", [{"first": "10.20.0.200", "last": "10.20.0.209"}])
    assert not refusal(small)
    cloud.stage.add_vm(
        "node1", extra_template="DISK=[IMAGE_ID=0]\nNIC=[NETWORK_ID=0,IP=10.20.0.240]"
    )
    output = refusal(small, "node2")
    assert "system.tm_mad changes from local to ssh, but the old value is in use by VM 0" in output
    assert "data.persistent changes from false to true" in output
    assert "from 'br-service' to 'br-new'" in output
    assert "ranges of network 'service' cannot change" in output


def test_a_new_driver_and_a_reused_vlan_id_are_refused(small, cloud, refusal):
    ranges = [{"type": "IP4", "ip": "10.74.0.1", "size": 5}]

    def network(vlan_id):
        attributes = {"PHYDEV": "eno1", "VLAN_ID": vlan_id}
        own = [{"type": "IP4", "ip": f"10.{vlan_id}.0.1", "size": 5}]
        return {"vn_mad": "802.1Q", "attributes": attributes, "ranges": own}

    tagged = {"vn_mad": "802.1Q", "phydev": "eno1", "vlan_id": "75", "bridge": "onebr.74"}
    cloud.run_ok("network", name="a", **tagged)
    cloud.run_ok("network", name="c", vn_mad="fw", bridge="br-c", address_ranges=ranges)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    networks = {"a": network(75), "b": network(74), "c": network(76)}
    small.edit("opennebula.virtual_networks", networks)
    output = refusal(small)
    assert "from 'fw' to '802.1Q'" in output
    assert "network 'b' needs eno1.74" in output


def test_ceph_keeps_the_pool_and_cluster_of_its_images(small, cloud, refusal):
    from b2ct.derived.datastores import ceph_datastores
    from b2ct.load import load_site

    small.edit("ceph", dict(CEPH))
    small.edit("opennebula.datastores.rbd", {"ds_mad": "ceph"})
    small.save()
    template = ceph_datastores(load_site(small.folder))["rbd"]
    cloud.run_ok("datastore", name="rbd", ds_mad="ceph", tm_mad="ceph", template=template)
    cloud.run_ok("image", name="data", datastore="rbd", type="datablock", size=1)
    small.edit("ceph.user", "other")
    assert not refusal(small)
    small.edit("ceph.pool", "other")
    small.edit("ceph.fsid", CEPH["fsid"].replace("1", "9"))
    output = refusal(small)
    assert "ceph.pool changes from one to other, but the old value is in use by image 0" in output
    assert "ceph.fsid changes" in output


def test_a_run_without_due_roles_compares_nothing(small, b2ct, monkeypatch):
    monkeypatch.setattr("b2ct.deploy.receipts.Receipts._reason_to_run", lambda *_: "")
    monkeypatch.setattr(StageRunner, "run", lambda *_: Outcome(()))
    monkeypatch.setattr("b2ct.deploy.session.find_unsafe_changes", None)
    assert b2ct("plan").exit_code == 0


def test_a_host_name_that_was_changed_by_hand_is_repaired(small, refusal):
    small.node("node1").write("proc/sys/kernel/hostname", "typo\n")
    assert not refusal(small)


def test_reordered_datastores_do_not_swap_their_mounts(small, cloud, refusal):
    cloud.run_ok("datastore", name="a", type="system", tm_mad="qcow2")
    cloud.run_ok("datastore", name="b", type="system", tm_mad="local")
    small.data |= {section: pair_site()[section] for section in ("cluster", "san")}
    small.edit("san.filesystem.mount", f"{DATASTORES}/100")
    small.edit("opennebula.datastores", {name: {"type": "system"} for name in "ab"})
    assert not refusal(small)
    small.edit("opennebula.datastores", {name: {"type": "system"} for name in "ba"})
    assert "from a to b in the position of ID 100" in refusal(small)


def test_the_format_of_an_image_is_compared_in_any_case(small, cloud, refusal):
    cloud.run_ok("image", name="data", datastore="default", type="datablock", size=1, format="raw")
    small.edit("opennebula.images.data", {"type": "datablock", "size": "1MiB", "format": "RAW"})
    assert not refusal(small)
    small.edit("opennebula.images.data.format", "qcow2")
    assert "data.format changes from raw to qcow2" in refusal(small)


def test_ceph_keeps_a_cluster_that_may_have_disks_also_while_oned_is_down(small, refusal):
    small.edit("ceph", CEPH)
    add_old_ceph(small.node("node1"), "echo one-sys-7-0")
    assert "ceph.fsid changes from old-id to 1111" in refusal(small)
    add_old_ceph(small.node("node1"), "false")
    assert "which cannot be listed" in refusal(small)
    add_old_ceph(small.node("node1"), "echo foreign")
    assert not refusal(small)


@pytest.mark.parametrize("has_multipath", [True, False])
def test_a_lun_of_the_volume_group_leaves_only_with_consent(site, refusal, has_multipath):
    deployed = DeployedSite(site, pair_site()).deploy()
    node = deployed.node("node1")
    old, new = ({"wwid": wwid, "paths": 2} for wwid in (WWID, OTHER_WWID))
    add_disk(node, "/dev/disk1", f"dm-uuid-mpath-{WWID}" if has_multipath else f"wwn-0x{WWID[1:]}")
    if has_multipath:
        luns = {"__san_named": {"disk1": old, "disk2": new}, "__san_detections": {}}
        text = render("san", "etc/multipath.conf", luns | {"san_multipath": {}})
        node.write("etc/multipath.conf", text)
    add_program(node, "pvs", "echo /dev/disk1 /dev/added-by-hand")
    assert not refusal(deployed)
    add_program(node, "pvs", "echo /dev/disk1")
    deployed.edit("san.luns", {"renamed": old, "added": new})
    assert not refusal(deployed)
    deployed.edit("san.luns", {"disk2": new})
    assert "san.luns changes from a list with /dev/disk1 to one without" in refusal(deployed)
    assert not refusal(deployed, "--consent")
    add_program(node, "pvs", "echo '[unknown]'")  # it is lost
    assert not refusal(deployed)


@pytest.fixture
def with_sbd(site):
    deployed = DeployedSite(site, pair_site())
    disks = {"sbd1": {"wwid": SBD_WWID, "paths": 2}}
    deployed.edit("cluster.sbd", {"disks": disks, "watchdog_timeout": 60, "msgwait": 120})
    for name in ("node1", "node2"):
        deployed.edit(f"nodes.{name}.fence", [{"agent": "fence_sbd"}])
    node = deployed.deploy().node("node1")
    seen = {"__cluster_sbd_seen": {"devices": {"sbd1": "/dev/mapper/sbd1"}}}
    node.write("etc/default/sbd", render("cluster", "etc/default/sbd", seen))
    node.write("proc/9/comm", "sbd\n")
    add_disk(node, "/dev/mapper/sbd1", f"dm-uuid-mpath-{SBD_WWID}")
    header = "UUID               : 12-ab\nTimeout (watchdog) : 60\nTimeout (msgwait)  : 120"
    add_program(node, "sbd", f"echo '{header}'")
    return deployed


def test_new_sbd_timeouts_need_a_stopped_cluster_and_the_erase_line(with_sbd, refusal):
    assert not refusal(with_sbd)
    with_sbd.edit("cluster.sbd.msgwait", 130)
    with_sbd.edit("cluster.sbd.erase", {"sbd1": "SBD 12-ab"})
    assert "cluster.sbd.msgwait changes from 120 to 130" in refusal(with_sbd, "--consent")
    (with_sbd.node("node1").root / "proc/9/comm").unlink()
    assert not refusal(with_sbd)
    with_sbd.edit("cluster.sbd.erase", {"sbd1": "SBD earlier"})
    assert "erase: {sbd1: 'SBD 12-ab'}" in refusal(with_sbd)


def test_only_a_lost_sbd_disk_is_replaced_without_consent(with_sbd, refusal):
    with_sbd.edit("cluster.sbd.disks.sbd1.wwid", OTHER_WWID)
    assert "cluster.sbd.disks changes from a list with /dev/mapper/sbd1" in refusal(with_sbd)
    assert not refusal(with_sbd, "--consent")
    add_program(with_sbd.node("node1"), "sbd", "false")
    assert not refusal(with_sbd)


def test_sbd_is_disabled_before_its_section_is_removed(with_sbd, refusal):
    units = with_sbd.node("node1").write("etc/systemd/system/sbd.service.d/b2ct.conf").parents[1]
    link = units / "corosync.service.requires/sbd.service"
    link.parent.mkdir()
    link.symlink_to("/lib/systemd/system/sbd.service")
    assert not refusal(with_sbd)
    with_sbd.data = pair_site()
    assert "in use by the enabled SBD on node1; deploy needs --consent" in refusal(with_sbd)
    link.unlink()
    assert not refusal(with_sbd)


def test_a_range_is_replaced_only_without_leases(small, cloud, refusal):
    ranges = [{"type": "IP4", "ip": "10.20.0.200", "size": 50}]
    cloud.run_ok("network", name="service", vn_mad="fw", bridge="br-service", address_ranges=ranges)
    networks = [{"name": "service", "ranges": ranges}]
    cloud.run_ok("record", moment="after", objects={"networks": networks})
    small.edit("networks.service.ipv4.vm_ranges", [{"first": "10.20.0.150", "last": "10.20.0.159"}])
    assert not refusal(small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    output = refusal(small)
    assert "service.ranges changes from IP4 10.20.0.200" in output, output
    assert "to IP4 10.20.0.150 × 10, but the old value is in use by" in output, output


def test_thin_volumes_are_chosen_before_the_first_image(small, cloud, refusal):
    thin = {"LVM_THIN_ENABLE": True}
    small.edit("opennebula.datastores.default.attributes", thin)
    small.edit("opennebula.datastores.thin", {"ds_mad": "fs", "attributes": dict(thin)})
    cloud.run_ok("datastore", name="thin", ds_mad="fs", tm_mad="local", template=thin)
    cloud.run_ok("image", name="a", datastore="thin", type="datablock", size=1)
    assert not refusal(small)
    cloud.run_ok("image", name="b", datastore="default", type="datablock", size=1)
    assert "LVM_THIN_ENABLE changes from none to YES" in refusal(small)
    assert "would strand image 1" in cloud.run_failing("datastore", name="default", template=thin)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("systemd/network/20-b2ct-eno1.2.netdev", "[VLAN]\nId={}\n"),
        ("NetworkManager/system-connections/eno1.2.nmconnection", "[vlan]\nflags=1\nid={}\n"),
        ("sysconfig/network-scripts/ifcfg-eno1.2", "VLAN_ID={}\n"),
    ],
)
def test_only_a_new_vlan_is_refused_for_an_automatic_id(small, cloud, refusal, file, text):
    cloud.run_ok("network", name="a", vn_mad="802.1Q", phydev="eno1", vlan_id="automatic")
    attributes = {"PHYDEV": "eno1", "AUTOMATIC_VLAN_ID": "YES"}
    small.edit("opennebula.virtual_networks.a", {"vn_mad": "802.1Q", "attributes": attributes})
    small.edit(
        "networks.more", {"purpose": "private", "vlan": 2, "ipv4": {"subnet": "10.2.0.0/24"}}
    )
    small.edit("nodes.node1.attach.more", {"device": "eno1"})
    small.edit("nodes.node1.addresses.more", "10.2.0.21")
    small.node("node1").write(f"etc/{file}", text.format(2))
    assert not refusal(small)
    small.node("node1").write(f"etc/{file}", text.format(20))
    assert "automatic VLAN_ID 2, which another network" in refusal(small)


@pytest.mark.parametrize("backend", ["networkd", "NetworkManager"])
def test_a_bridge_with_running_vms_stays(small, refusal, backend):
    node = small.node("node1")
    bridges = [{"name": name, "type": "bridge"} for name in ("br-service", "br-removed")]
    for file in network_files(bridges, backend, "node1", [], []):
        node.write(file["path"], file["content"])
    for port in ("br-service/brif/one-7-0", "onebr3/brif/one-7-1", "br-removed/brif/eno2"):
        node.write(f"sys/class/net/{port}")
    assert not refusal(small)
    node.write("sys/class/net/br-removed/brif/one-8-0")
    output = refusal(small)
    assert "node1.attach changes from the bridge br-removed to none" in output
    assert "in use by VM 8 on node1" in output


def test_nat_stays_while_vms_have_leases(small, cloud, refusal):
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    cloud.run_ok("network", name="vms", vn_mad="fw", bridge="br-vms", address_ranges=ranges)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    enabled = small.node("control1").write(unit)
    assert not refusal(small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    expected = "networks.vms.nat changes from true to false, but the old value is in use by VM 0"
    assert expected in refusal(small, "control1")
    small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not refusal(small)
    small.edit("networks.vms.nat", False)
    assert expected in refusal(small)
    enabled.unlink()  # an earlier release has applied the edit
    assert not refusal(small)


def test_a_hypervisor_keeps_its_role_while_it_has_vms_behind_nat(small, refusal):
    node = small.node("node1")
    node.write("etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service")
    tap = node.write(f"sys/class/net/{NAT_BRIDGE}/brif/one-7-0")
    assert not refusal(small)
    small.edit("nodes.node1.roles", ["cache"])
    small.edit("squid.size", "1GiB")
    assert "node1.roles changes from hypervisor to other roles" in refusal(small)
    tap.unlink()
    assert not refusal(small)


def test_a_new_gateway_behind_nat_needs_consent_while_vms_have_leases(small, cloud, refusal):
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.2", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    cloud.run_ok("network", name="vms", address_ranges=ranges, **network)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    small.node("control1").write(unit)
    small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not refusal(small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    assert "networks.vms.ipv4.gateway changes from 10.9.0.1 to 10.9.0.2" in refusal(small)
    assert not refusal(small, "--consent")
    small.edit("networks.vms.ipv4.gateway", "10.9.0.1")
    assert not refusal(small)


def test_replacing_the_nat_network_needs_consent_while_vms_use_its_gateway(small, cloud, refusal):
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    cloud.run_ok("network", name="vms", address_ranges=ranges, **network)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    front = small.node("control1")
    front.write("etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service")
    unit = "etc/systemd/system/b2ct-vm-gateway.service"
    front.write(unit, render("vm_network", unit, {"vm_network_gateway": "10.9.0.1/24"}))
    ipv4 = {"subnet": "10.8.0.0/16", "gateway": "10.8.0.1", "vm_ranges": ["10.8.0.10-10.8.9.20"]}
    small.edit("networks.larger", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "from 10.9.0.1 to 10.8.0.1, but the old value is in use by VM 0" in refusal(small)
    front.write(unit, render("vm_network", unit, {"vm_network_gateway": "10.8.0.1/16"}))
    assert not refusal(small)


def test_a_vm_on_a_reservation_uses_the_gateway_of_its_parent(small, cloud, refusal):
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.2", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    for name in ("vms", "reserved"):
        cloud.run_ok("network", name=name, address_ranges=ranges, **network)
    cloud.stage.world.get("vn", 1)["parent"] = 0
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    small.node("control1").write(unit)
    small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "to 10.9.0.2, but the old value is in use by VM 0" in refusal(small)


def test_the_gateway_of_a_users_network_with_the_same_name_is_not_compared(small, cloud, refusal):
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    for name, gateway in (("vms", "10.9.0.1"), ("reserved", "10.9.0.10")):
        network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": gateway}}
        cloud.run_ok("network", name=name, address_ranges=ranges, **network)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    cloud.run_ok("user", name="alice", password="a-long-password")
    cloud.stage.world.get("vn", 1).update(name="vms", uid=2, gid=1)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    small.node("control1").write(unit)
    small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not refusal(small)


def test_a_new_nfs_mount_hides_no_files(small, refusal):
    node = small.node("node1")
    small.edit("nfs.data", {"source": "nas:/data", "mount": "/srv/data"})
    node.write("srv/data/0/.monitor")
    assert not refusal(small)
    node.write("srv/data/thesis")
    output = refusal(small)
    assert "nfs.data.mount changes from a local folder to /srv/data" in output
    assert "/srv/data/thesis on node1" in output
    node.write("proc/mounts", "nas:/data /srv/data nfs4 rw 0 0\n")
    assert not refusal(small)


def test_another_version_is_refused_with_its_line(small, b2ct, monkeypatch):
    monkeypatch.setattr(
        "b2ct.deploy.installed.version_command", lambda _: "echo it has 7.0; exit 3"
    )
    line = (small.folder / "site.yml").read_text().splitlines().index("  version: '7.4'") + 1
    done = b2ct("deploy", "--stage", "base")
    assert done.exit_code == 2
    assert f"site.yml:{line}: control1" in done.output
    assert "b2ct upgrade" in done.output


def test_a_san_on_lvm_stays_while_it_has_volumes(site, refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.stop_clusters()
    node = deployed.node("node1")
    node.write("etc/lvm/lvm.conf", 'devices {\n\thints = "none"\n}\n')
    add_program(node, "vgs", "echo '  vg-one-0'")
    add_program(node, "lvs", "echo '  vg-one-0 lv-one-7-0'")
    assert "san.driver changes from lvm to gfs2" in refusal(deployed)
    deployed.data = small_site()
    assert "san.driver changes from lvm to none" in refusal(deployed)
    add_program(node, "lvs", "true")
    assert not refusal(deployed)


def test_a_datastore_with_images_gets_no_bridge(small, cloud, refusal):
    bridge = {"BRIDGE_LIST": "node1"}
    small.edit("opennebula.datastores.default.attributes", bridge)
    assert not refusal(small)
    cloud.run_ok("image", name="a", datastore="default", type="datablock", size=1)
    assert "BRIDGE_LIST changes from none to node1" in refusal(small)
    assert "would strand image 0" in cloud.run_failing("datastore", name="default", template=bridge)
    cloud.run_ok("datastore", name="default", template=bridge, only_registered_bridges=True)


def test_san_grow_compares_too(site, stages, monkeypatch):
    monkeypatch.setattr(StageRunner, "stage", lambda *_: pytest.fail("Ansible has begun"))
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("cluster.name", "other")
    deployed.save()
    done = CliRunner().invoke(main, ["san", "grow", str(site), "--vault-password-file", PASSWORD])
    assert done.exit_code == 2
    assert "cluster.name changes from reference to other" in done.output


def test_a_database_restore_needs_no_consent_for_pending_edits(with_sbd, site, monkeypatch):
    monkeypatch.setattr(StageRunner, "stage", lambda *_: sys.exit("Ansible has begun"))
    monkeypatch.setattr("b2ct.maintain.backups.restore_dump.recorded", lambda *_: nullcontext())
    units = with_sbd.node("node1").write("etc/systemd/system/sbd.service.d/b2ct.conf").parents[1]
    link = units / "corosync.service.requires/sbd.service"
    link.parent.mkdir()
    link.symlink_to("/lib/systemd/system/sbd.service")
    with_sbd.data = pair_site()
    with_sbd.save()
    words = ["database", "restore", str(site), "a.sql.gz", "--consent"]
    done = CliRunner().invoke(main, [*words, "--vault-password-file", PASSWORD])
    assert "Ansible has begun" in done.output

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
from b2ct.deploy.controller import AnsibleController
from b2ct.deploy.deployment import Deployment
from b2ct.deploy.results import Outcome
from b2ct.deploy.run import StageRunner
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.shared.node.network_drivers import NAT_BRIDGE
from tests.support.deploy.deployed_site import (
    CEPH,
    DATASTORES,
    GUEST_RULES,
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
def deploy_refusal(b2ct, monkeypatch):
    """Return a function that deploys the base stage and returns the refusal message.

    The message is empty if the deployment was allowed and Ansible started.
    """
    ansible_runs = []
    monkeypatch.setattr(AnsibleController, "start", lambda *_: None)
    monkeypatch.setattr(
        Deployment,
        "run",
        lambda _, decision, __: ansible_runs.append(True) or (decision, Outcome(())),
    )
    monkeypatch.setattr("b2ct.deploy.session.search_selected", lambda *_: None)

    def deploy(deployed, *args):
        deployed.save()
        ansible_runs.clear()
        result = b2ct("deploy", "--stage", "base", *args)
        assert result.exit_code == (0 if ansible_runs else 2), (result.output, result.exception)
        assert "is not compared" not in result.output
        assert ansible_runs or "change-settings.md" in result.output, result.output
        return "" if ansible_runs else result.output

    return deploy


@pytest.fixture
def deployed_small(site):
    """Return a small site without HA whose fake nodes look deployed."""
    return DeployedSite(site, small_site()).deploy()


@pytest.fixture
def cloud(deployed_small, tmp_path):
    """Yield a fake oned for the small site, with the hosts node1 and node2."""
    auth_file = tmp_path / "one_auth"
    auth_file.touch(mode=0o600)
    auth_file.write_text("oneadmin:correct-horse\n")
    with Oned(auth_file) as oned:
        deployed_small.variables["opennebula_objects_endpoint"] = oned.endpoint
        deployed_small.variables["opennebula_objects_auth_file"] = str(auth_file)
        cloud = ModuleCloud(oned, auth_file)
        cloud.stage = OnedStage(oned, "node1", "node2")
        yield cloud


@pytest.mark.parametrize("engine", ["", "heartbeat", "pacemaker"])
def test_first_deploy_unchanged_site_and_reinstalled_nodes_are_allowed(
    site, deploy_refusal, engine
):
    """``engine`` is the HA engine, or empty for a site without HA."""
    deployed = DeployedSite(site, pair_site(engine) if engine else small_site())
    assert not deploy_refusal(deployed)
    assert not deploy_refusal(deployed.deploy())
    deployed.reinstall("node2")
    # The HA peer still has the data, even while its volumes are not mounted.
    deployed.reinstall("control1" if engine else "control2")
    assert not deploy_refusal(deployed)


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
def test_ha_and_san_edits_are_refused_until_clusters_stop(
    site, deploy_refusal, engine, setting, value, expected
):
    deployed = DeployedSite(site, pair_site(engine)).deploy()
    deployed.edit(setting, value)
    assert f"{setting} changes from {expected}" in deploy_refusal(deployed)
    deployed.stop_clusters()
    assert not deploy_refusal(deployed)


@pytest.mark.parametrize(
    ("old", "new"), [(None, "control1"), ("control1", "control2"), ("control1", None)]
)
def test_the_arbitrator_changes_only_in_a_stopped_cluster(site, deploy_refusal, old, new):
    deployed = DeployedSite(site, pair_site())
    cluster = deployed.data["cluster"]
    deployed.edit("cluster", cluster | ({"arbitrator": old} if old else {}))
    assert not deploy_refusal(deployed.deploy())
    deployed.edit("cluster", cluster | ({"arbitrator": new} if new else {}))
    assert "cluster.arbitrator changes from" in deploy_refusal(deployed)
    deployed.stop_clusters()
    assert not deploy_refusal(deployed)


def test_removing_ha_and_cluster_is_refused_even_in_run_on_one_node(site, deploy_refusal):
    """The small site has neither an ``ha`` nor a ``cluster`` section."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.data = small_site()
    output = deploy_refusal(deployed, "node2")
    assert "ha.engine changes from heartbeat to none" in output
    assert "cluster.nodes changes from member to no member" in output


def test_clusters_that_b2ct_does_not_manage_are_left_alone(deployed_small, deploy_refusal):
    """node1 runs Corosync with the distribution's default configuration."""
    deployed_small.node("node1").write(
        "etc/corosync/corosync.conf", "totem { cluster_name: debian }"
    )
    deployed_small.node("node1").write("proc/7/comm", "corosync\n")
    assert not deploy_refusal(deployed_small)


def test_heartbeat_links_change_only_if_one_link_is_kept(site, deploy_refusal):
    """The HA pair starts with two links: replica (eno2) and service (eno1)."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("ha.links", ["replica"])
    assert not deploy_refusal(deployed)
    deployed.deploy().edit("ha.links", ["service"])
    assert "ha.links changes from eno2 to eno1" in deploy_refusal(deployed)


@pytest.mark.parametrize(
    ("setting", "value", "expected"),
    [
        ("nodes.control1.attach.replica.bridge", "br-new", "eno2 to br-new"),
        ("networks.replica.vlan", 7, "eno2 to eno2.7"),
        ("nodes.control2.addresses.replica", "10.21.0.99", "10.21.0.12 to 10.21.0.99"),
    ],
)
def test_sole_heartbeat_link_may_change_only_after_peer_stops(
    site, deploy_refusal, setting, value, expected
):
    """In the end, Heartbeat (process 7) is gone on control2, and control1 reports it dead."""
    deployed = DeployedSite(site, pair_site())
    deployed.edit("ha.links", ["replica"])
    deployed.deploy().edit(setting, value)
    assert f"ha.links changes from {expected}" in deploy_refusal(deployed)
    (deployed.node("control2").root / "proc/7/comm").unlink()
    add_program(deployed.node("control1"), "cl_status", '[ "$2" = control2 ] && echo dead')
    assert not deploy_refusal(deployed)


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_replacing_node_of_running_ha_pair_is_refused(site, deploy_refusal, engine):
    deployed = DeployedSite(site, pair_site(engine)).deploy()
    deployed.rename("control2", "control3")
    deployed.edit("nodes.control3.addresses", {"service": "10.20.0.13", "replica": "10.21.0.13"})
    assert "ha.nodes changes from control1, control2 to control1, control3" in deploy_refusal(
        deployed
    )
    deployed.stop_clusters()
    assert not deploy_refusal(deployed)


def test_removing_member_is_refused_until_it_has_left_the_cluster(site, deploy_refusal):
    """node3 replaces node2. A failing ``crm_node`` does not prove that node2 has left."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.rename("node2", "node3")
    deployed.edit("nodes.node3.addresses.service", "10.20.0.23")
    add_program(deployed.node("node1"), "crm_node", "echo node1 node2")
    assert "cluster.nodes changes from a list with node2 to one without it" in deploy_refusal(
        deployed
    )
    add_program(deployed.node("node1"), "crm_node", "exit 102")
    assert "cluster.nodes changes from a list with node2 to one without it" in deploy_refusal(
        deployed
    )
    add_program(deployed.node("node1"), "crm_node", "echo node1")
    assert not deploy_refusal(deployed)


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
def test_removing_ha_volume_is_refused_while_it_holds_images(site, deploy_refusal, engine):
    """Two volumes are removed. Only the images in datastore 1 block that, not the admin's files."""
    deployed = DeployedSite(site, pair_site(engine))
    for volume, mount in (("stores", DATASTORES), ("own", "/srv/own")):
        deployed.edit(f"ha.volumes.{volume}.mount", mount)
        for name in ("control1", "control2"):
            deployed.edit(f"nodes.{name}.volumes.{volume}", {"purpose": "drbd", "size": "1GiB"})
    frontend = deployed.deploy().node("control1")
    frontend.write("srv/own/notes")
    deployed.data = pair_site(engine)
    assert "ha.volumes changes from a list with stores to one without it" in deploy_refusal(
        deployed
    )
    shutil.rmtree(frontend.root / f".{DATASTORES}/1")
    assert not deploy_refusal(deployed)


def test_domain_change_is_refused_only_if_drbd_host_names_include_it(site, deploy_refusal):
    deployed = DeployedSite(site, pair_site("pacemaker")).deploy()
    deployed.edit("site.domain", "new.example.org")
    assert not deploy_refusal(deployed)
    deployed.variables["base_hostname"] = "{{ inventory_hostname }}.new.example.org"
    deployed.node("control1").write("proc/sys/kernel/hostname", "control1.cloud.example.org")
    assert "site.domain changes from cloud.example.org to new.example.org" in deploy_refusal(
        deployed
    )


def test_mount_point_of_empty_gfs2_may_change(site, deploy_refusal):
    """VM 7's directory is deleted. OpenNebula's ``.monitor`` file does not count as data."""
    deployed = DeployedSite(site, pair_site()).deploy()
    for name in ("node1", "node2"):
        shutil.rmtree(deployed.node(name).root / f".{DATASTORES}/0/7")
        deployed.node(name).write(f"{DATASTORES}/0/.monitor")
    deployed.edit("san.filesystem.mount", f"{DATASTORES}/0")
    assert not deploy_refusal(deployed)


def test_plan_reports_refused_change_with_line_values_guide_and_risk(site, b2ct):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("ha.engine", "pacemaker")
    deployed.save()
    line = (site / "site.yml").read_text().splitlines().index("  engine: pacemaker") + 1
    result = b2ct("plan", "--stage", "cache")
    assert result.exit_code == 1
    assert result.stdout.splitlines() == [
        f"{site}/site.yml:{line}: ha.engine changes from heartbeat to pacemaker, but the old value"
        " is in use by the running HA pair on control1 and the running HA pair on control2; this"
        " is fixed while in use: see docs/guides/change-settings.md, The HA pair  [data]",
        "A deployment is refused. Highest risk: data (data may be lost).",
    ]
    plan = json.loads(b2ct("plan", "--json").stdout)
    assert (plan["risk"], plan["settings"][0]["change_class"]) == ("data", "fixed")


def test_changing_first_control_node_is_refused_even_with_consent(deployed_small, deploy_refusal):
    """Without HA, the first control node in site.yml is the front-end and has the database."""
    deployed_small.list_first("control2")
    output = deploy_refusal(deployed_small, "node2", "--consent")
    assert "from control1 to control2 as the first control node" in output
    assert "list control1 above the other control nodes" in output
    assert "mariadb.nodes changes from control1 to control2" in output


def test_reordering_ha_pair_is_refused_until_new_first_node_has_ca(site, deploy_refusal):
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.list_first("control2")
    assert "in use by the site CA on control1" in deploy_refusal(deployed)
    deployed.node("control2").write("etc/b2ct/ca/key.pem")  # as a restore does
    assert not deploy_refusal(deployed)


def test_deploy_is_allowed_after_ca_was_deleted(deployed_small, deploy_refusal):
    """An admin replaces a stolen CA by deleting it and deploying again."""
    for file in (deployed_small.node("control1").root / "etc/b2ct/ca").glob("*.pem"):
        file.unlink()
    assert not deploy_refusal(deployed_small)


def test_new_empty_frontend_is_refused_while_unselected_node_has_vms(
    deployed_small, deploy_refusal
):
    """Removing control1 makes control2 the front-end, and its new database would lack VM 7.

    The VM's disk is on node1, which the run on control2 does not include.
    """
    deployed_small.edit("nodes.control1", None)
    assert "in use by VM 7 on node1" in deploy_refusal(deployed_small, "control2")
    shutil.rmtree(deployed_small.node("node1").root / f".{DATASTORES}/0")
    assert not deploy_refusal(deployed_small, "control2")


def test_unreachable_frontend_is_not_treated_as_empty(deployed_small, deploy_refusal, monkeypatch):
    """An empty front-end would be refused, because node1 has a VM."""
    real_run = RemoteHosts.run

    def without_control1(hosts, name, *words, **options):
        if name == "control1":
            return CommandResult(-1, "", "No route to host")
        return real_run(hosts, name, *words, **options)

    monkeypatch.setattr(RemoteHosts, "run", without_control1)
    assert not deploy_refusal(deployed_small, "node1")


def test_galera_allows_any_node_order_but_no_second_database_or_rename(
    deployed_small, deploy_refusal
):
    """In the second half, node1 has its own database, from a Galera cluster named "old"."""
    deployed_small.edit("mariadb", {"mode": "galera", "nodes": ["node1", "control2", "control1"]})
    assert not deploy_refusal(deployed_small)
    node = deployed_small.node("node1")
    node.write("var/lib/mysql/opennebula/vm_pool.frm")
    node.write("var/lib/mysql/gvwstate.dat")
    node.write("etc/my.cnf.d/z-b2ct.cnf", "wsrep-cluster-name = old\n")
    output = deploy_refusal(deployed_small)
    assert "separate databases on control1 and node1" in output
    assert "site.name changes from old to reference" in output


def test_several_refused_changes_are_reported_together(deployed_small, deploy_refusal):
    deployed_small.edit("opennebula.database", "sqlite")
    deployed_small.edit("opennebula.settings.DATASTORE_LOCATION", "/var/lib/one/new")
    deployed_small.edit("nfs.data", {"source": "new:/data", "mount": "/srv/data"})
    deployed_small.node("node1").write("proc/mounts", "old:/data /srv/data nfs4 rw 0 0\n")
    output = deploy_refusal(deployed_small)
    assert "opennebula.database changes from mariadb to sqlite" in output
    assert f"DATASTORE_LOCATION changes from {DATASTORES} to /var/lib/one/new" in output
    assert "nfs.data.source changes from old:/data to new:/data" in output


def test_unset_datastore_location_is_refused_only_if_b2ct_wrote_old_one(
    deployed_small, deploy_refusal
):
    """site.yml does not set DATASTORE_LOCATION, but oned.conf does.

    A value that the admin wrote by hand stays. A value that b2ct wrote would revert to the default,
    away from the images.
    """
    from b2ct.shared.oned_conf import replace_settings

    frontend = deployed_small.node("control1")
    frontend.write("srv/stores/1/image")
    frontend.write("etc/one/oned.conf", "DATASTORE_LOCATION = /srv/stores\n")
    assert not deploy_refusal(deployed_small)
    frontend.write(
        "etc/one/oned.conf", replace_settings("PORT = 1\n", {"DATASTORE_LOCATION": "/srv/stores"})
    )
    assert f"from /srv/stores to {DATASTORES}" in deploy_refusal(deployed_small)


def test_hypervisor_rename_is_refused_until_oned_and_node_have_new_name(
    deployed_small, cloud, deploy_refusal
):
    deployed_small.rename("node1", "node9")
    assert (
        "from node1 to node9, but the old value is in use by OpenNebula's host node1"
        in deploy_refusal(deployed_small, "control1")
    )
    cloud.stage.host("node1")["name"] = "node9"
    assert "in use by VM 7 on node9" in deploy_refusal(deployed_small)
    deployed_small.node("node9").write("proc/sys/kernel/hostname", "node9\n")
    assert not deploy_refusal(deployed_small)


def test_host_module_refuses_address_of_registered_host(deployed_small, cloud, monkeypatch):
    """node1 has 10.20.0.21, so the Ansible module must not register it again as node9."""
    monkeypatch.setenv("B2CT_NODE_ROOT", str(deployed_small.node("control1").root))
    hosts = [{"name": "node9"}]
    failure = cloud.run_failing("host", hosts=hosts, addresses={"node9": "10.20.0.21"})
    assert "node9 has the address of the host node1" in failure
    assert cloud.find_object("host", "node9") is None
    cloud.run_ok("host", hosts=hosts, addresses={"node9": "10.20.0.29"}, wait=False)


def test_dropping_a_hypervisor_needs_consent_only_if_vms_are_cut_off(
    deployed_small, cloud, deploy_refusal, monkeypatch
):
    """VMs are cut off if DNS does not know their host's name, or if the site uses NAT.

    The fake ``getent`` plays the DNS lookup: it first fails, and later resolves node2.
    """
    getent = deployed_small.node("control1").write("dns/getent", "#!/bin/sh\nexit 2\n")
    getent.chmod(0o755)
    monkeypatch.setenv("PATH", str(getent.parent), prepend=":")
    deployed_small.edit("nodes.node2", None)
    assert not deploy_refusal(deployed_small)
    cloud.stage.add_vm("node2")
    assert "in use by VM 0; deploy needs --consent" in deploy_refusal(deployed_small)
    assert not deploy_refusal(deployed_small, "--consent")
    getent.write_text("#!/bin/sh\necho 10.20.0.22 STREAM node2\n")
    assert not deploy_refusal(deployed_small)
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    deployed_small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "deploy needs --consent" in deploy_refusal(deployed_small)


def test_moving_slurm_controller_is_refused_until_user_files_are_copied(
    deployed_small, deploy_refusal
):
    """The home directories in /srv/batch move with it. Dot files do not count as user data."""
    size = {"cpu": 1, "memory": "4GiB", "disk": "80GiB"}
    workers = {"organisation": "belle", "image": "worker", "network": "service", "size": size}
    deployed_small.edit("workers.jobs", {"started_by": "slurm", "number": 1, **workers})
    deployed_small.edit("opennebula.images.worker", {"existing": True})
    deployed_small.edit("nodes.control2.roles", ["control", "cache"])
    deployed_small.edit("squid.size", "1GiB")
    deployed_small.edit("batch.node", "control2")
    deployed_small.node("control1").write("etc/exports.d/b2ct-batch.exports")
    deployed_small.node("control1").write("srv/batch/ada/.profile")
    assert not deploy_refusal(deployed_small)
    deployed_small.node("control1").write("srv/batch/ada/thesis.tex")
    deployed_small.node("control2").write("srv/batch/bob/notes")
    assert "batch.node changes from control1 to control2" in deploy_refusal(deployed_small)
    deployed_small.node("control2").write("srv/batch/ada/thesis.tex")
    assert not deploy_refusal(deployed_small)


def test_datastore_image_and_network_edits_are_refused_only_while_in_use(
    deployed_small, cloud, deploy_refusal
):
    ranges = [{"type": "IP4", "ip": "10.20.0.200", "size": 50}]
    cloud.run_ok("network", name="service", vn_mad="fw", bridge="br-service", address_ranges=ranges)
    cloud.run_ok("image", name="data", datastore="default", type="datablock", size=1)
    deployed_small.edit("opennebula.datastores.system", {"tm_mad": "ssh"})
    deployed_small.edit(
        "opennebula.images.data", {"type": "datablock", "size": "1MiB", "persistent": True}
    )
    deployed_small.edit("hardware.server.attach.service.bridge", "br-new")
    deployed_small.edit(
        "networks.service.ipv4.vm_ranges", [{"first": "10.20.0.200", "last": "10.20.0.209"}]
    )
    assert not deploy_refusal(deployed_small)
    cloud.stage.add_vm(
        "node1", extra_template="DISK=[IMAGE_ID=0]\nNIC=[NETWORK_ID=0,IP=10.20.0.240]"
    )
    output = deploy_refusal(deployed_small, "node2")
    assert "system.tm_mad changes from local to ssh, but the old value is in use by VM 0" in output
    assert "data.persistent changes from false to true" in output
    assert "from 'br-service' to 'br-new'" in output
    assert "ranges of network 'service' cannot change" in output


def test_network_driver_change_and_reused_vlan_id_are_refused(
    deployed_small, cloud, deploy_refusal
):
    """A VM uses network c, whose driver changes. The new network b asks for VLAN 74.

    Network a now has VLAN 75, but still holds the bridge of VLAN 74.
    """
    ranges = [{"type": "IP4", "ip": "10.74.0.1", "size": 5}]

    def network(vlan_id):
        attributes = {"PHYDEV": "eno1", "VLAN_ID": vlan_id}
        vlan_ranges = [{"type": "IP4", "ip": f"10.{vlan_id}.0.1", "size": 5}]
        return {"vn_mad": "802.1Q", "attributes": attributes, "ranges": vlan_ranges}

    tagged = {"vn_mad": "802.1Q", "phydev": "eno1", "vlan_id": "75", "bridge": "onebr.74"}
    cloud.run_ok("network", name="a", **tagged)
    cloud.run_ok("network", name="c", vn_mad="fw", bridge="br-c", address_ranges=ranges)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    networks = {"a": network(75), "b": network(74), "c": network(76)}
    deployed_small.edit("opennebula.virtual_networks", networks)
    output = deploy_refusal(deployed_small)
    assert "from 'fw' to '802.1Q'" in output
    assert "network 'b' needs eno1.74" in output


def test_ceph_pool_and_fsid_changes_are_refused_while_images_exist(
    deployed_small, cloud, deploy_refusal
):
    from b2ct.derived.datastores import ceph_datastores
    from b2ct.load import load_site

    deployed_small.edit("ceph", dict(CEPH))
    deployed_small.edit("opennebula.datastores.rbd", {"ds_mad": "ceph"})
    deployed_small.save()
    template = ceph_datastores(load_site(deployed_small.folder))["rbd"]
    cloud.run_ok("datastore", name="rbd", ds_mad="ceph", tm_mad="ceph", template=template)
    cloud.run_ok("image", name="data", datastore="rbd", type="datablock", size=1)
    deployed_small.edit("ceph.user", "other")
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("ceph.pool", "other")
    deployed_small.edit("ceph.fsid", CEPH["fsid"].replace("1", "9"))
    output = deploy_refusal(deployed_small)
    assert "ceph.pool changes from one to other, but the old value is in use by image 0" in output
    assert "ceph.fsid changes" in output


def test_settings_are_not_compared_if_no_role_needs_to_run(deployed_small, b2ct, monkeypatch):
    """The comparison function is replaced with None, so calling it would fail."""
    monkeypatch.setattr("b2ct.deploy.due._reason_to_run", lambda *_: None)
    monkeypatch.setattr(Deployment, "run", lambda _, decision, __: (decision, Outcome(())))
    monkeypatch.setattr("b2ct.deploy.session.find_unsafe_changes", None)
    assert b2ct("plan").exit_code == 0


def test_manually_changed_host_name_does_not_block_deploy(deployed_small, deploy_refusal):
    deployed_small.node("node1").write("proc/sys/kernel/hostname", "typo\n")
    assert not deploy_refusal(deployed_small)


def test_reordering_datastores_is_refused_if_it_swaps_their_mounts(
    deployed_small, cloud, deploy_refusal
):
    """The SAN is mounted on the directory of ID 100, which the first listed datastore gets."""
    cloud.run_ok("datastore", name="a", type="system", tm_mad="qcow2")
    cloud.run_ok("datastore", name="b", type="system", tm_mad="local")
    deployed_small.data |= {section: pair_site()[section] for section in ("cluster", "san")}
    deployed_small.edit("san.filesystem.mount", f"{DATASTORES}/100")
    deployed_small.edit("opennebula.datastores", {name: {"type": "system"} for name in "ab"})
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("opennebula.datastores", {name: {"type": "system"} for name in "ba"})
    assert "from a to b in the position of ID 100" in deploy_refusal(deployed_small)


def test_image_format_is_compared_case_insensitively(deployed_small, cloud, deploy_refusal):
    cloud.run_ok("image", name="data", datastore="default", type="datablock", size=1, format="raw")
    deployed_small.edit(
        "opennebula.images.data", {"type": "datablock", "size": "1MiB", "format": "RAW"}
    )
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("opennebula.images.data.format", "qcow2")
    assert "data.format changes from raw to qcow2" in deploy_refusal(deployed_small)


def test_fsid_change_without_oned_is_refused_if_old_ceph_may_hold_disks(
    deployed_small, deploy_refusal
):
    """With oned down, b2ct lists the old Ceph pool with ``rbd``.

    The fake ``rbd`` first lists a VM's disk, then fails, and then lists only an image that is not
    OpenNebula's.
    """
    deployed_small.edit("ceph", CEPH)
    add_old_ceph(deployed_small.node("node1"), "echo one-sys-7-0")
    assert "ceph.fsid changes from old-id to 1111" in deploy_refusal(deployed_small)
    add_old_ceph(deployed_small.node("node1"), "false")
    assert "which cannot be listed" in deploy_refusal(deployed_small)
    add_old_ceph(deployed_small.node("node1"), "echo foreign")
    assert not deploy_refusal(deployed_small)


@pytest.mark.parametrize("has_multipath", [True, False])
def test_removing_lun_of_volume_group_needs_consent(site, deploy_refusal, has_multipath):
    """Renaming or adding a LUN needs no consent, nor does removing one that is already lost.

    The fake ``pvs`` lists the volume group's disks. A disk that was added by hand is ignored.
    """
    deployed = DeployedSite(site, pair_site()).deploy()
    node = deployed.node("node1")
    old, new = ({"wwid": wwid, "paths": 2} for wwid in (WWID, OTHER_WWID))
    add_disk(node, "/dev/disk1", f"dm-uuid-mpath-{WWID}" if has_multipath else f"wwn-0x{WWID[1:]}")
    if has_multipath:
        luns = {"__san_named": {"disk1": old, "disk2": new}, "__san_detections": {}}
        text = render("san", "etc/multipath.conf", luns | {"san_multipath": {}})
        node.write("etc/multipath.conf", text)
    add_program(node, "pvs", "echo /dev/disk1 /dev/added-by-hand")
    assert not deploy_refusal(deployed)
    add_program(node, "pvs", "echo /dev/disk1")
    deployed.edit("san.luns", {"renamed": old, "added": new})
    assert not deploy_refusal(deployed)
    deployed.edit("san.luns", {"disk2": new})
    assert "san.luns changes from a list with /dev/disk1 to one without" in deploy_refusal(deployed)
    assert not deploy_refusal(deployed, "--consent")
    add_program(node, "pvs", "echo '[unknown]'")  # the LUN is lost
    assert not deploy_refusal(deployed)


@pytest.fixture
def sbd_site(site):
    """Return a deployed HA site that fences with SBD, which is running on node1."""
    deployed = DeployedSite(site, pair_site())
    disks = {"sbd1": {"wwid": SBD_WWID, "paths": 2}}
    deployed.edit("cluster.sbd", {"disks": disks, "watchdog_timeout": 60, "msgwait": 120})
    for name in ("node1", "node2"):
        deployed.edit(f"nodes.{name}.fence", [{"agent": "fence_sbd"}])
    node = deployed.deploy().node("node1")
    sbd_variables = {"__cluster_sbd_seen": {"devices": {"sbd1": "/dev/mapper/sbd1"}}}
    node.write("etc/default/sbd", render("cluster", "etc/default/sbd", sbd_variables))
    node.write("proc/9/comm", "sbd\n")
    add_disk(node, "/dev/mapper/sbd1", f"dm-uuid-mpath-{SBD_WWID}")
    header = "UUID               : 12-ab\nTimeout (watchdog) : 60\nTimeout (msgwait)  : 120"
    add_program(node, "sbd", f"echo '{header}'")
    return deployed


def test_new_sbd_timeouts_need_stopped_cluster_and_erase_setting(sbd_site, deploy_refusal):
    """The timeouts are in the SBD disk's header, so ``erase`` must name that header's UUID.

    Process 9 is the running SBD daemon.
    """
    assert not deploy_refusal(sbd_site)
    sbd_site.edit("cluster.sbd.msgwait", 130)
    sbd_site.edit("cluster.sbd.erase", {"sbd1": "SBD 12-ab"})
    assert "cluster.sbd.msgwait changes from 120 to 130" in deploy_refusal(sbd_site, "--consent")
    (sbd_site.node("node1").root / "proc/9/comm").unlink()
    assert not deploy_refusal(sbd_site)
    sbd_site.edit("cluster.sbd.erase", {"sbd1": "SBD earlier"})
    assert "erase: {sbd1: 'SBD 12-ab'}" in deploy_refusal(sbd_site)


def test_only_a_lost_sbd_disk_is_replaced_without_consent(sbd_site, deploy_refusal):
    """The disk counts as lost once ``sbd`` fails to read its header."""
    sbd_site.edit("cluster.sbd.disks.sbd1.wwid", OTHER_WWID)
    assert "cluster.sbd.disks changes from a list with /dev/mapper/sbd1" in deploy_refusal(sbd_site)
    assert not deploy_refusal(sbd_site, "--consent")
    add_program(sbd_site.node("node1"), "sbd", "false")
    assert not deploy_refusal(sbd_site)


def test_removing_sbd_section_needs_consent_while_sbd_is_enabled(sbd_site, deploy_refusal):
    """The symlink is what enables sbd.service. ``pair_site()`` has no SBD section."""
    units = sbd_site.node("node1").write("etc/systemd/system/sbd.service.d/b2ct.conf").parents[1]
    link = units / "corosync.service.requires/sbd.service"
    link.parent.mkdir()
    link.symlink_to("/lib/systemd/system/sbd.service")
    assert not deploy_refusal(sbd_site)
    sbd_site.data = pair_site()
    assert "in use by the enabled SBD on node1; deploy needs --consent" in deploy_refusal(sbd_site)
    link.unlink()
    assert not deploy_refusal(sbd_site)


def test_replacing_address_range_is_refused_while_it_has_leases(
    deployed_small, cloud, deploy_refusal
):
    """The ``record`` module notes the old range as b2ct's, as a deployment would."""
    ranges = [{"type": "IP4", "ip": "10.20.0.200", "size": 50}]
    cloud.run_ok("network", name="service", vn_mad="fw", bridge="br-service", address_ranges=ranges)
    networks = [{"name": "service", "ranges": ranges}]
    cloud.run_ok("record", moment="after", objects={"networks": networks})
    deployed_small.edit(
        "networks.service.ipv4.vm_ranges", [{"first": "10.20.0.150", "last": "10.20.0.159"}]
    )
    assert not deploy_refusal(deployed_small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    output = deploy_refusal(deployed_small)
    assert "service.ranges changes from IP4 10.20.0.200" in output, output
    assert "to IP4 10.20.0.150 × 10, but the old value is in use by" in output, output


def test_enabling_lvm_thin_is_refused_once_datastore_has_images(
    deployed_small, cloud, deploy_refusal
):
    """Only an image in ``default`` blocks the edit: the datastore ``thin`` was always thin.

    The Ansible module refuses the same change.
    """
    thin = {"LVM_THIN_ENABLE": True}
    deployed_small.edit("opennebula.datastores.default.attributes", thin)
    deployed_small.edit("opennebula.datastores.thin", {"ds_mad": "fs", "attributes": dict(thin)})
    cloud.run_ok("datastore", name="thin", ds_mad="fs", tm_mad="local", template=thin)
    cloud.run_ok("image", name="a", datastore="thin", type="datablock", size=1)
    assert not deploy_refusal(deployed_small)
    cloud.run_ok("image", name="b", datastore="default", type="datablock", size=1)
    assert "LVM_THIN_ENABLE changes from none to YES" in deploy_refusal(deployed_small)
    assert "would strand image 1" in cloud.run_failing("datastore", name="default", template=thin)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("systemd/network/20-b2ct-eno1.2.netdev", "[VLAN]\nId={}\n"),
        ("NetworkManager/system-connections/eno1.2.nmconnection", "[vlan]\nflags=1\nid={}\n"),
        ("sysconfig/network-scripts/ifcfg-eno1.2", "VLAN_ID={}\n"),
    ],
)
def test_clash_with_automatic_vlan_id_is_refused_only_for_new_vlan(
    deployed_small, cloud, deploy_refusal, file, text
):
    """OpenNebula gave network a the VLAN ID 2, which site.yml also uses on node1.

    That is allowed if node1's network files already have VLAN 2, and refused if they have only VLAN
    20.
    """
    cloud.run_ok("network", name="a", vn_mad="802.1Q", phydev="eno1", vlan_id="automatic")
    attributes = {"PHYDEV": "eno1", "AUTOMATIC_VLAN_ID": "YES"}
    deployed_small.edit(
        "opennebula.virtual_networks.a", {"vn_mad": "802.1Q", "attributes": attributes}
    )
    deployed_small.edit(
        "networks.more", {"purpose": "private", "vlan": 2, "ipv4": {"subnet": "10.2.0.0/24"}}
    )
    deployed_small.edit("nodes.node1.attach.more", {"device": "eno1"})
    deployed_small.edit("nodes.node1.addresses.more", "10.2.0.21")
    deployed_small.node("node1").write(f"etc/{file}", text.format(2))
    assert not deploy_refusal(deployed_small)
    deployed_small.node("node1").write(f"etc/{file}", text.format(20))
    assert "automatic VLAN_ID 2, which another network" in deploy_refusal(deployed_small)


@pytest.mark.parametrize("backend", ["networkd", "NetworkManager"])
def test_removing_bridge_is_refused_while_vms_are_attached(deployed_small, deploy_refusal, backend):
    """Only ``br-removed`` is not in site.yml. A bridge port ``one-8-0`` is a NIC of VM 8."""
    node = deployed_small.node("node1")
    bridges = [{"name": name, "type": "bridge"} for name in ("br-service", "br-removed")]
    for file in network_files(bridges, backend, "node1", [], []):
        node.write(file["path"], file["content"])
    node.write("etc/b2ct/port-filter.json", '{"isolate": true}')
    for port in ("br-service/brif/one-7-0", "onebr3/brif/one-7-1", "br-removed/brif/eno2"):
        node.write(f"sys/class/net/{port}")
    assert not deploy_refusal(deployed_small)
    node.write("sys/class/net/br-removed/brif/one-8-0")
    output = deploy_refusal(deployed_small)
    assert "node1.attach changes from the bridge br-removed to none" in output
    assert "in use by VM 8 on node1" in output


@pytest.mark.parametrize("choice", [True, False])
def test_first_isolation_of_running_vms_needs_a_choice(deployed_small, deploy_refusal, choice):
    node = deployed_small.node("node1")
    node.write("sys/class/net/br-vms/brif/one-6-0")
    assert not deploy_refusal(deployed_small)
    node.write("sys/class/net/br-service/brif/one-7-0")
    output = deploy_refusal(deployed_small)
    assert "existing VMs would no longer reach the nodes, the site's equipment, " in output
    assert "set opennebula.isolate_vms to true to accept this, or to false" in output
    deployed_small.edit("opennebula.isolate_vms", choice)
    assert not deploy_refusal(deployed_small)


def test_first_isolation_needs_a_choice_although_all_vms_are_off(deployed_small, deploy_refusal):
    node = deployed_small.node("node1")
    node.write("var/lib/one/datastores/0/6/deployment.0", "\t<source bridge='br-vms'/>\n")
    node.write("var/lib/one/datastores/0/7/deployment.2", "\t<source bridge='br-service'/>\n")
    assert not deploy_refusal(deployed_small)  # a new host, which shares the datastore
    node.write("var/tmp/one/VERSION")
    assert "existing VMs would no longer reach" in deploy_refusal(deployed_small)
    node.write("etc/b2ct/port-filter.json", '{"isolate": true}')
    assert not deploy_refusal(deployed_small)


@pytest.mark.parametrize(
    ("variable", "value"),
    [("opennebula_node_may_drop_vlan_tags", True), ("base_firewall_guest_ports", [])],
)
def test_first_drop_of_vlan_tags_needs_a_choice(deployed_small, deploy_refusal, variable, value):
    deployed_small.variables["base_firewall"] = False
    (deployed_small.node("node1").root / GUEST_RULES).unlink()
    deployed_small.edit("opennebula.isolate_vms", False)
    deployed_small.node("node1").write("sys/class/net/br-vms/brif/one-6-0")
    output = deploy_refusal(deployed_small)
    assert "existing VMs could no longer use VLAN tags" in output
    assert variable in output
    deployed_small.variables[variable] = value
    assert not deploy_refusal(deployed_small)


def test_nics_that_bypass_the_port_filter_need_an_accepted_risk(deployed_small, deploy_refusal):
    node = deployed_small.node("node1")
    for address, product, kind in (("1", "0x20b5", "0x030200"), ("2", "0x1018", "0x020000")):
        for name, text in (("vendor", "0x15b3"), ("device", product), ("class", kind)):
            node.write(f"sys/bus/pci/devices/0000:0{address}:00.0/{name}", f"{text}\n")
    deployed_small.edit("nodes.node1.passthrough", ["15b3:20b5"])
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("nodes.node1.passthrough", ["15b3:1018"])
    assert "add pci_nics to site.accepted_risks" in deploy_refusal(deployed_small)
    deployed_small.edit("nodes.node1.passthrough", None)
    deployed_small.variables["opennebula_node_virtual_functions"] = [{"device": "e1", "count": 8}]
    assert "add pci_nics to site.accepted_risks" in deploy_refusal(deployed_small)
    deployed_small.edit("site.accepted_risks", ["pci_nics"])
    node.write("sys/class/net/one-7-0/upper_ovs-system")
    assert "add open_vswitch to site.accepted_risks" in deploy_refusal(deployed_small)
    deployed_small.edit("site.accepted_risks", ["pci_nics", "open_vswitch"])
    assert not deploy_refusal(deployed_small)


def test_disabling_nat_is_refused_while_vms_have_leases(deployed_small, cloud, deploy_refusal):
    """The enabled unit shows that NAT is deployed. Removing the network also disables NAT."""
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    cloud.run_ok("network", name="vms", vn_mad="fw", bridge="br-vms", address_ranges=ranges)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    enabled_unit = deployed_small.node("control1").write(unit)
    assert not deploy_refusal(deployed_small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    expected = "networks.vms.nat changes from true to false, but the old value is in use by VM 0"
    assert expected in deploy_refusal(deployed_small, "control1")
    deployed_small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("networks.vms.nat", False)
    assert expected in deploy_refusal(deployed_small)
    enabled_unit.unlink()  # an earlier release has applied the edit
    assert not deploy_refusal(deployed_small)


def test_removing_hypervisor_role_is_refused_while_vms_use_nat(deployed_small, deploy_refusal):
    """The port ``one-7-0`` on the NAT bridge is a NIC of VM 7."""
    node = deployed_small.node("node1")
    node.write("etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service")
    tap = node.write(f"sys/class/net/{NAT_BRIDGE}/brif/one-7-0")
    assert not deploy_refusal(deployed_small)
    deployed_small.edit("nodes.node1.roles", ["cache"])
    deployed_small.edit("squid.size", "1GiB")
    assert "node1.roles changes from hypervisor to other roles" in deploy_refusal(deployed_small)
    tap.unlink()
    assert not deploy_refusal(deployed_small)


def test_a_new_gateway_behind_nat_needs_consent_while_vms_have_leases(
    deployed_small, cloud, deploy_refusal
):
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.2", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    cloud.run_ok("network", name="vms", address_ranges=ranges, **network)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    deployed_small.node("control1").write(unit)
    deployed_small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not deploy_refusal(deployed_small)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    assert "networks.vms.ipv4.gateway changes from 10.9.0.1 to 10.9.0.2" in deploy_refusal(
        deployed_small
    )
    assert not deploy_refusal(deployed_small, "--consent")
    deployed_small.edit("networks.vms.ipv4.gateway", "10.9.0.1")
    assert not deploy_refusal(deployed_small)


def test_replacing_the_nat_network_needs_consent_while_vms_use_its_gateway(
    deployed_small, cloud, deploy_refusal
):
    """The gateway unit records the deployed address. Once it has the new one, nothing changes."""
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    cloud.run_ok("network", name="vms", address_ranges=ranges, **network)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=0]")
    frontend = deployed_small.node("control1")
    frontend.write("etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service")
    unit = "etc/systemd/system/b2ct-vm-gateway.service"
    frontend.write(unit, render("vm_network", unit, {"vm_network_gateway": "10.9.0.1/24"}))
    ipv4 = {"subnet": "10.8.0.0/16", "gateway": "10.8.0.1", "vm_ranges": ["10.8.0.10-10.8.9.20"]}
    deployed_small.edit("networks.larger", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "from 10.9.0.1 to 10.8.0.1, but the old value is in use by VM 0" in deploy_refusal(
        deployed_small
    )
    frontend.write(unit, render("vm_network", unit, {"vm_network_gateway": "10.8.0.1/16"}))
    assert not deploy_refusal(deployed_small)


def test_gateway_change_counts_vms_on_reservations_of_the_network(
    deployed_small, cloud, deploy_refusal
):
    """The only VM is on network 1, a reservation whose parent is the NAT network (ID 0)."""
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.2", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": "10.9.0.1"}}
    for name in ("vms", "reserved"):
        cloud.run_ok("network", name=name, address_ranges=ranges, **network)
    cloud.stage.world.get("vn", 1)["parent"] = 0
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    deployed_small.node("control1").write(unit)
    deployed_small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert "to 10.9.0.2, but the old value is in use by VM 0" in deploy_refusal(deployed_small)


def test_gateway_check_ignores_user_network_with_same_name(deployed_small, cloud, deploy_refusal):
    """The only VM is on alice's network, which is also named "vms" but has another gateway."""
    ipv4 = {"subnet": "10.9.0.0/24", "gateway": "10.9.0.1", "vm_ranges": ["10.9.0.10-10.9.0.20"]}
    ranges = [{"type": "IP4", "ip": "10.9.0.10", "size": 11}]
    for name, gateway in (("vms", "10.9.0.1"), ("reserved", "10.9.0.10")):
        network = {"vn_mad": "fw", "bridge": NAT_BRIDGE, "template": {"GATEWAY": gateway}}
        cloud.run_ok("network", name=name, address_ranges=ranges, **network)
    cloud.stage.add_vm("node1", extra_template="NIC=[NETWORK_ID=1]")
    cloud.run_ok("user", name="alice", password="a-long-password")
    cloud.stage.world.get("vn", 1).update(name="vms", uid=2, gid=1)
    unit = "etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service"
    deployed_small.node("control1").write(unit)
    deployed_small.edit("networks.vms", {"purpose": "private", "nat": True, "ipv4": ipv4})
    assert not deploy_refusal(deployed_small)


def test_new_nfs_mount_is_refused_if_it_would_hide_local_files(deployed_small, deploy_refusal):
    """OpenNebula's ``.monitor`` file does not count, nor do files on the mounted export."""
    node = deployed_small.node("node1")
    deployed_small.edit("nfs.data", {"source": "nas:/data", "mount": "/srv/data"})
    node.write("srv/data/0/.monitor")
    assert not deploy_refusal(deployed_small)
    node.write("srv/data/thesis")
    output = deploy_refusal(deployed_small)
    assert "nfs.data.mount changes from a local folder to /srv/data" in output
    assert "/srv/data/thesis on node1" in output
    node.write("proc/mounts", "nas:/data /srv/data nfs4 rw 0 0\n")
    assert not deploy_refusal(deployed_small)


def test_opennebula_version_change_is_refused_with_line_number(deployed_small, b2ct, monkeypatch):
    """site.yml asks for 7.4, but the mocked version query reports 7.0 on the nodes."""
    monkeypatch.setattr(
        "b2ct.deploy.installed.version_command", lambda _: "echo it has 7.0; exit 3"
    )
    line = (deployed_small.folder / "site.yml").read_text().splitlines().index(
        "  version: '7.4'"
    ) + 1
    result = b2ct("deploy", "--stage", "base")
    assert result.exit_code == 2
    assert f"site.yml:{line}: control1" in result.output
    assert "b2ct upgrade" in result.output


def test_leaving_lvm_san_driver_is_refused_while_volumes_exist(site, deploy_refusal):
    """node1 looks deployed with the LVM driver, and has a logical volume of VM 7."""
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.stop_clusters()
    node = deployed.node("node1")
    node.write("etc/lvm/lvm.conf", 'devices {\n\thints = "none"\n}\n')
    add_program(node, "vgs", "echo '  vg-one-0'")
    add_program(node, "lvs", "echo '  vg-one-0 lv-one-7-0'")
    assert "san.driver changes from lvm to gfs2" in deploy_refusal(deployed)
    deployed.data = small_site()
    assert "san.driver changes from lvm to none" in deploy_refusal(deployed)
    add_program(node, "lvs", "true")
    assert not deploy_refusal(deployed)


def test_adding_bridge_list_is_refused_once_datastore_has_images(
    deployed_small, cloud, deploy_refusal
):
    """BRIDGE_LIST would make the drivers look for the existing images on another host.

    The Ansible module refuses it too, except for a list that b2ct derives from a SAN
    (``only_registered_bridges``).
    """
    bridge_list = {"BRIDGE_LIST": "node1"}
    deployed_small.edit("opennebula.datastores.default.attributes", bridge_list)
    assert not deploy_refusal(deployed_small)
    cloud.run_ok("image", name="a", datastore="default", type="datablock", size=1)
    assert "BRIDGE_LIST changes from none to node1" in deploy_refusal(deployed_small)
    assert "would strand image 0" in cloud.run_failing(
        "datastore", name="default", template=bridge_list
    )
    cloud.run_ok("datastore", name="default", template=bridge_list, only_registered_bridges=True)


def test_san_grow_also_refuses_changed_settings(site, stages, monkeypatch):
    monkeypatch.setattr(StageRunner, "stage", lambda *_: pytest.fail("Ansible has begun"))
    deployed = DeployedSite(site, pair_site()).deploy()
    deployed.edit("cluster.name", "other")
    deployed.save()
    result = CliRunner().invoke(main, ["san", "grow", str(site), "--vault-password-file", PASSWORD])
    assert result.exit_code == 2
    assert "cluster.name changes from reference to other" in result.output


def test_a_database_restore_needs_no_consent_for_pending_edits(sbd_site, site, monkeypatch):
    """Removing the enabled SBD would need consent in a deploy, but must not block a restore.

    The ``--consent`` here is for the restore itself.
    """
    monkeypatch.setattr(StageRunner, "stage", lambda *_: sys.exit("Ansible has begun"))
    monkeypatch.setattr("b2ct.maintain.backups.restore_dump.recorded", lambda *_: nullcontext())
    units = sbd_site.node("node1").write("etc/systemd/system/sbd.service.d/b2ct.conf").parents[1]
    link = units / "corosync.service.requires/sbd.service"
    link.parent.mkdir()
    link.symlink_to("/lib/systemd/system/sbd.service")
    sbd_site.data = pair_site()
    sbd_site.save()
    args = ["database", "restore", str(site), "a.sql.gz", "--consent"]
    result = CliRunner().invoke(main, [*args, "--vault-password-file", PASSWORD])
    assert "Ansible has begun" in result.output

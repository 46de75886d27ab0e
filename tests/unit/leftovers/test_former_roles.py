"""The leftovers of each former role are found, and removed only when nothing depends on them."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from ansible_collections.b2ct.cloud.plugins.modules import package_source
from jinja2 import ChainableUndefined, Environment

from b2ct.errors import B2ctError
from b2ct.leftovers import nodes
from b2ct.leftovers.model import Leftover
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import CommandResult
from b2ct.shared.cib import merged
from tests.support.clusters.scheduler import CIB, ONLINE_MEMBER, STARTED_RESOURCE, simulate  # noqa: F401 - a fixture
from tests.support.deploy.fixtures import ROOT
from tests.support.deploy.folder_node import Node

pytestmark = pytest.mark.integration

UNIT_DIR = "/etc/systemd/system"
AUTHORIZED_KEYS = "/var/lib/one/.ssh/authorized_keys"
KEY_BLOCK = "# BEGIN b2ct: {0}\nssh-rsa AAAA oneadmin@control1\n# END b2ct: {0}\n"
GATEWAY_UNIT = "b2ct-vm-gateway.service"
NETWORK_UNIT = "b2ct-vm-network.service"


class PrunableNode(Node):
    """A fake node that is searched and pruned like `b2ct prune` does, without a site file."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.member_of: tuple[str, ...] = ()
        self.variables: dict[str, Any] = {"ansible_python_interpreter": self.python}

    def leftovers(self, remove: list[str] | None = None) -> dict[str, Leftover]:
        """Return the leftovers by ``kind:name``; first remove ``[kind, name]`` if given."""
        target = Target("node1", ("all", *self.member_of), self.variables, Connection(""))
        fleet = Fleet((target,), {"all": ("node1",)}, lambda name: target.connection)
        command = ["sh", "-c", nodes.search_command(target, fleet, remove)]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        by_id = {}
        for leftover in nodes.parse_search_result(
            "", CommandResult(result.returncode, result.stdout + result.stderr)
        ):
            if not isinstance(leftover, Leftover):
                raise B2ctError(leftover.reason)
            by_id[f"{leftover.kind}:{leftover.name}"] = leftover
        return by_id

    def prune(self, *, access_only: bool = False) -> list[str]:
        """Remove unblocked leftovers that hold no data; return the IDs of the remaining ones.

        These need no consent. With ``access_only``, remove only those that still grant access, as a
        deployment does.
        """
        for leftover in self.leftovers().values():
            if not leftover.blocked and not leftover.data and (leftover.access or not access_only):
                self.leftovers([leftover.kind, leftover.name])
        return list(self.leftovers())

    def list_folder(self, folder: str) -> list[str]:
        return sorted(path.name for path in (self.root / folder).iterdir())

    def add_process(self, name: str) -> Path:
        """Fake a running process with this name; return its ``comm`` file."""
        return self.write("/proc/4711/comm", f"{name}\n")


@pytest.fixture
def node(tmp_path: Path) -> PrunableNode:
    return PrunableNode(tmp_path / "node")


def render_template(template: str, **variables: object) -> str:
    """Render a role's template, given as ``role:path``."""
    environment = Environment(trim_blocks=True, undefined=ChainableUndefined)
    environment.filters["comment"] = "#\n# {}\n#".format
    text = (ROOT / "roles" / template.replace(":", "/templates/")).read_text()
    return environment.from_string(text).render(variables, ansible_managed="Ansible managed") + "\n"


def test_former_cvmfs_client_is_pruned_only_when_nothing_is_mounted(node: PrunableNode) -> None:
    """Only a default.local from b2ct's template counts. The cache is data, so it stays.

    ``prune()`` returns the leftovers that remain.
    """
    node.write("/etc/auto.master.d/cvmfs.autofs")
    node.write("/var/lib/cvmfs/shared/00/object")
    node.write("/etc/cvmfs/default.local", "# Ansible managed\nCVMFS_QUOTA_LIMIT=1\n")
    assert node.leftovers() == {}
    text = render_template("cvmfs_client:etc/cvmfs/default.local.j2", cvmfs_client_quota=1)
    node.write("/etc/cvmfs/default.local", text)
    mounts = node.write("/proc/mounts", "cvmfs2 /cvmfs/belle.cern.ch fuse ro 0 0\n")
    assert all(
        "mounted" in leftover.blocked and not leftover.access
        for leftover in node.leftovers().values()
    )
    assert node.prune() == ["files:cvmfs", "data:cvmfs"]
    mounts.write_text("/etc/auto.cvmfs /cvmfs autofs rw 0 0\n")
    assert node.prune() == ["data:cvmfs"]
    assert not node.has("/etc/auto.master.d/cvmfs.autofs")
    assert "try-reload-or-restart autofs" in node.read("log")


def test_former_certificates_are_no_longer_renewed(node: PrunableNode) -> None:
    """The site no longer has the certificate ``galera``, nor the node ``gone``.

    The folder ``own`` is the admin's, because it has no service.json. The search command must not
    contain private keys.
    """
    node.variables["tls_certificates"] = [{"name": "nrpe", "key": "a secret key"}]
    for name in ("nrpe/service.json", "galera/service.json", "galera/key.pem", "own/key.pem"):
        node.write(f"/etc/b2ct/tls/{name}")
    for host in ("node1", "gone"):
        node.write(f"/etc/b2ct/ca/requests/{host}/galera.json")
        node.write(f"/var/lib/b2ct/tls/{host}/galera.pem")
    assert sorted(node.leftovers()) == ["certificate:galera", "renewal:gone"]
    assert node.prune() == []
    assert node.list_folder("etc/b2ct/tls") == ["nrpe", "own"]
    assert node.list_folder("etc/b2ct/ca/requests") == ["node1"]
    assert node.list_folder("var/lib/b2ct/tls") == ["node1"]
    target = Target("node1", (), node.variables, Connection(""))
    assert "a secret key" not in nodes.search_command(target, Fleet((), {"all": ()}, Connection))


def test_only_former_repositories_written_by_b2ct_are_pruned(node: PrunableNode) -> None:
    node.variables["base_repositories"] = [{"name": "kept"}]
    params = {"gpg_key": "/key", "signed_metadata": False, "suite": "x", "components": ["main"]}
    for name in ("kept", "gone", "opennebula"):
        apt = node.root / f"etc/apt/sources.list.d/{name}.sources"
        dnf = node.root / f"etc/yum.repos.d/{name.replace('gone', 'gone-el')}.repo"
        files = package_source._apt_files(SimpleNamespace(params=params), apt, "https://x", "a:b")
        files |= package_source._dnf_files(params, dnf, "https://x", "a:b")
        for path, (text, _) in files.items():
            node.write(str(path.relative_to(node.root)), text.decode())
    node.write("/etc/yum.repos.d/own.repo", "# Ansible managed\n[own]\nname=own\nenabled=1\n")
    node.write("/etc/apt/sources.list.d/own.sources", "# Ansible managed\nTypes: deb\n")
    assert sorted(node.leftovers()) == ["repository:gone", "repository:gone-el"]
    assert node.prune() == []
    assert not list(node.root.rglob("*gone*"))


def test_former_drbd_volume_is_reported_but_not_removed(node: PrunableNode) -> None:
    """``prune()`` returns the leftovers that remain; site.yml lists only the volume "kept"."""
    node.variables["drbd_resources"] = [{"name": "kept"}]
    for name in ("kept", "gone"):
        item = {"name": name, "minor": 1, "disk": "/dev/vg/x"}
        text = (ROOT / "roles/drbd/templates/etc/drbd.d/resource.res.j2").read_text()
        head = text.partition("    net {")[0].replace(" | comment", "")
        resource_text = (
            Environment().from_string(head).render(item=item, ansible_managed="Ansible managed")
        )
        node.write(f"/etc/drbd.d/{name}.res", resource_text)
    assert node.prune() == ["volume:gone"]


def test_former_hypervisor_keeps_frontend_ssh_key_while_a_vm_runs(node: PrunableNode) -> None:
    """The key also stays while /var/lib/one is on NFS, where other nodes share the file.

    The guest agent ``qemu-ga`` is no VM. ``leftovers([kind, name])`` tries to remove that leftover,
    and ``prune()`` returns those that remain.
    """
    unrelated_key = "ssh-rsa BBBB somebody\n"
    node.write(
        AUTHORIZED_KEYS,
        unrelated_key + KEY_BLOCK.format("the front-ends of this site") + unrelated_key,
    )
    node.write(f"{UNIT_DIR}/b2ct-hugepages.service")
    qemu_process = node.add_process("qemu-system-x86")
    key_leftover = node.leftovers()["service:hypervisor"]
    assert key_leftover.access
    assert "virtual machine runs" in key_leftover.blocked
    with pytest.raises(B2ctError, match="virtual machine runs"):
        node.leftovers(["service", "hypervisor"])
    qemu_process.write_text("qemu-ga\n")
    mounts = node.write("/proc/mounts", "nas:/one /var/lib/one nfs4 rw 0 0\n")
    assert "other nodes" in node.leftovers()["service:hypervisor"].blocked
    mounts.unlink()
    assert node.prune(access_only=True) == ["files:hugepages"]
    assert node.read(AUTHORIZED_KEYS) == unrelated_key + unrelated_key
    assert node.prune() == []


def test_frontend_ssh_keys_on_standby_control_node_are_no_leftover(node: PrunableNode) -> None:
    node.member_of = ("control",)
    node.write(AUTHORIZED_KEYS, KEY_BLOCK.format("the front-ends of this site"))
    assert node.leftovers() == {}


def test_a_running_oned_is_not_pruned(node: PrunableNode) -> None:
    node.write("/etc/nginx/conf.d/b2ct-opennebula.conf")
    node.write("/proc/8/comm", "oned\n")
    node.start("opennebula.service")
    assert "oned runs" in str(node.leftovers())


def test_a_former_front_end_stops_and_keeps_its_data(node: PrunableNode) -> None:
    """Prune in three rounds: services and access, other files, and the data on request.

    Even the last round deletes only the CA key, and keeps the database.
    """
    node.write("/etc/nginx/conf.d/b2ct-opennebula.conf")
    node.write(AUTHORIZED_KEYS, KEY_BLOCK.format("this front-end"))
    for file in ("/var/lib/one/one.db", "/etc/b2ct/ca/key.pem", "/etc/b2ct/fence/node1.json"):
        node.write(file)
    node.write("/usr/local/sbin/b2ct-fence")
    node.write("/var/lib/one/remotes/hooks/b2ct/host_failure")
    node.write("/etc/sudoers.d/b2ct_fence")
    node.start("opennebula.service", "opennebula-gate.service")
    node.prune(access_only=True)
    assert node.list_folder("active") == node.list_folder("enabled") == []
    assert (node.read(AUTHORIZED_KEYS), node.has("/etc/sudoers.d/b2ct_fence")) == ("", False)
    assert node.prune() == ["data:front-end"]
    assert not node.has("/etc/b2ct/fence")
    node.leftovers(["data", "front-end"])
    assert not node.has("/etc/b2ct/ca/key.pem")
    assert node.has("/var/lib/one/one.db")


@pytest.mark.parametrize(
    ("file", "text", "reason"),
    [
        ("/var/lib/mysql/gvwstate.dat", "my_uuid: 1\n", "Galera"),
        ("/proc/net/tcp", " 1: 0100007F:0CEA 0100007F:D2F0 01 00000000:00000000\n", "connected"),
        ("/proc/net/unix", "0: 00000003 0 0 0001 03  4711 /run/mysqld/mysqld.sock\n", "connected"),
        ("/sys/block/drbd0/dev", "147:0\n", "DRBD"),
    ],
)
def test_former_database_is_not_pruned_while_in_use(
    node: PrunableNode, file: str, text: str, reason: str
) -> None:
    """Each ``file`` shows a use: Galera membership, a TCP or socket client, or DRBD.

    In /proc/net/tcp, 0CEA is port 3306. State 01 is a connection, and 0A is only a listener, which
    does not block pruning.
    """
    node.variables["tls_certificates"] = []
    for path in ("/usr/local/sbin/b2ct-database-backup", "/etc/b2ct/tls/galera/service.json"):
        node.write(path)
    node.write("/var/lib/mysql/ibdata1")
    node.start("mariadb.service", "b2ct-database-backup.timer")
    for unit in ("b2ct-database-backup.service", "mariadb.service.d/b2ct-galera.conf"):
        node.write(f"{UNIT_DIR}/{unit}")
    admin_drop_in = node.write(f"{UNIT_DIR}/mariadb.service.d/own.conf")
    in_use_marker = node.write(file, text)
    assert reason in node.leftovers()["files:database"].blocked
    assert [
        name
        for name, leftover in node.leftovers().items()
        if leftover.access or not leftover.blocked
    ] == []
    in_use_marker.unlink()
    node.write("/proc/net/tcp", " 0: 0100007F:0CEA 00000000:0000 0A 00000000:00000000\n")
    assert node.prune() == ["data:database"]
    assert node.list_folder("active") == []
    assert node.has("/var/lib/mysql/ibdata1")
    assert [path for path in (node.root / "etc/systemd").rglob("*") if path.is_file()] == [
        admin_drop_in
    ]


@pytest.mark.parametrize(
    ("name", "role_file", "state_file", "state_text"),
    [
        ("heartbeat", f"{UNIT_DIR}/b2ct-ha-alone.service", "/proc/7/comm", "heartbeat\n"),
        ("cluster", "/etc/corosync/corosync.conf", "/proc/7/comm", "corosync\n"),
        ("failover-pair", "/etc/sysctl.d/65-b2ct-drbd.conf", "/sys/block/drbd0/dev", "147:0\n"),
        ("san", f"{UNIT_DIR}/pacemaker.service.d/b2ct-san.conf", "/proc/mounts", "a /b gfs2 rw\n"),
        ("arbitrator", f"{UNIT_DIR}/garb.service.d/b2ct-galera.conf", "/proc/7/comm", "garbd\n"),
        (
            "qnetd",
            f"{UNIT_DIR}/corosync-qnetd.service.d/b2ct.conf",
            "/proc/net/tcp6",
            ":151B 0:1 01 ",
        ),
    ],
)
def test_a_former_member_is_left_alone_until_it_has_left_its_cluster(
    node: PrunableNode, name: str, role_file: str, state_file: str, state_text: str
) -> None:
    """``role_file`` is what the role left behind; ``state_file`` shows that it is still in use.

    ``prune()`` returns the leftovers that remain.
    """
    node.write(
        role_file, render_template("cluster:etc/corosync/corosync.conf.j2", cluster_members={})
    )
    in_use_marker = node.write(state_file, state_text)
    assert node.prune() == [f"files:{name}"]
    in_use_marker.unlink()
    assert node.prune() == []


def haresources(*units: str) -> str:
    """Return the text of Heartbeat's haresources file for these systemd units."""
    return render_template(
        "pair_heartbeat:etc/ha.d/haresources.j2",
        pair_heartbeat_nodes=[{"name": "node1"}],
        pair_heartbeat_address="10.20.0.5/24",
        pair_heartbeat_units=units,
    ).rstrip("\n") + "\n"  # fmt: skip


def set_up_former_nat(node: PrunableNode, engine: str, *units: str) -> None:
    """Make the node an HA member that still runs the NAT units; it must keep only ``units``."""
    node.member_of = ("control", "ha", f"pair_{engine}")
    node.variables[f"pair_{engine}_units"] = list(units)
    node.start(f"{engine}.service", NETWORK_UNIT)
    for unit in (GATEWAY_UNIT, NETWORK_UNIT):
        node.write(f"{UNIT_DIR}/{unit}")
    for unit in (GATEWAY_UNIT, *units):
        node.write(f"active/{unit}")


def test_prune_stops_former_heartbeat_resources_and_keeps_the_others(node: PrunableNode) -> None:
    """haresources has four units, but site.yml keeps only mariadb and own.service.

    own.service2 tests that names match exactly. The file ``refuse-stop`` makes the mock systemctl
    fail to stop a unit.
    """
    set_up_former_nat(node, "heartbeat", "mariadb.service", "own.service")
    node.write("active/own.service2")
    units = ("mariadb.service", GATEWAY_UNIT, "own.service", "own.service2")
    node.write("/etc/ha.d/haresources", haresources(*units))
    leftovers = node.leftovers()
    assert leftovers[f"resource:{GATEWAY_UNIT}"].access
    assert not any(leftover.blocked for leftover in leftovers.values())
    node.write("refuse-stop")
    with pytest.raises(B2ctError):
        node.leftovers(["resource", "own.service2"])
    (node.root / "refuse-stop").unlink()
    assert node.prune(access_only=True) == ["files:vm-gateway", "files:vm-network"]
    assert node.read("/etc/ha.d/haresources") == haresources("mariadb.service", "own.service")
    running = {"heartbeat.service", "mariadb.service", "own.service"}
    assert set(node.list_folder("active")) == running


def test_unit_still_listed_for_ha_pair_is_not_pruned(node: PrunableNode) -> None:
    set_up_former_nat(node, "heartbeat")
    node.variables["pair_heartbeat_units"] = [GATEWAY_UNIT]
    node.write("/etc/ha.d/haresources", haresources(GATEWAY_UNIT))
    before = node.state()
    assert "service:vm-gateway" in node.prune()
    assert "ha.units" in node.leftovers()["service:vm-gateway"].blocked
    assert node.state() == before


@pytest.mark.slow
@pytest.mark.parametrize("removed_by", ["withdrawal", "the pair's role"])
def test_pacemaker_stops_only_the_removed_resource(
    node: PrunableNode,
    simulate: tuple[str, dict[str, str]],  # noqa: F811 - the fixture
    removed_by: str,
) -> None:
    """Remove the gateway from a resource group, and simulate Pacemaker's reaction.

    Either b2ct withdraws it as a leftover, with cibadmin, or the HA role writes the group without
    it. The units before and after it must not restart.
    """
    program, environment = simulate
    units = ["mariadb", "b2ct-vm-gateway", "own"]

    def with_group(cib: str, units: list[str]) -> str:
        """Return the CIB with a resource group that consists of these units."""
        members = [{"name": f"b2ct-unit-{unit}", "agent": f"systemd:{unit}"} for unit in units]
        group = {"name": "b2ct-services", "members": members, "meta": {"resource-stickiness": 1000}}
        desired = {"properties": {"stonith-enabled": False}, "resources": [group]}
        return re.sub("<configuration>.*</configuration>", merged(cib, desired), cib, flags=re.S)

    running_xml = "".join(
        STARTED_RESOURCE.format(name=f"b2ct-unit-{unit}", kind="systemd", agent=unit)
        for unit in units
    )
    # Add the digest of an empty parameter list; without it, Pacemaker considers each resource
    # changed.
    running_xml = running_xml.replace(
        " rc-code", ' op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8" rc-code'
    )
    states = "".join(
        f'<node_state id="{node_id}" uname="node{node_id}" {ONLINE_MEMBER}><lrm id="{node_id}">'
        f"<lrm_resources>{running}</lrm_resources></lrm></node_state>"
        for node_id, running in ((1, ""), (2, running_xml))
    )
    cib = with_group(CIB.format(here=1, states=states).replace("3.16.2", "3.16.1"), units)
    file = node.write("/var/lib/pacemaker/cib/cib.xml", cib)
    if removed_by == "withdrawal":
        set_up_former_nat(node, "pacemaker", "mariadb.service", "own.service")
        names = ("LD_LIBRARY_PATH", "PCMK_schema_directory")
        env_prefix = " ".join(
            f"{name}={environment[name]}" for name in names if name in environment
        )
        live_cib = node.write("live.xml", cib)
        cibadmin_command = (
            f'{env_prefix} CIB_file={live_cib} exec {Path(program).with_name("cibadmin")} "$@"'
        )
        node.write("bin/cibadmin", f"#!/bin/sh\n{cibadmin_command}\n").chmod(0o755)
        # Remove the resource twice: Pacemaker writes cib.xml with a delay, and the other node
        # deletes the same resource.
        for _ in range(2):
            assert node.leftovers(["resource", GATEWAY_UNIT])[f"resource:{GATEWAY_UNIT}"].access
        shutil.copy(live_cib, file)
        assert node.prune(access_only=True) == ["files:vm-gateway", "files:vm-network"]
    else:
        file.write_text(with_group(cib, ["mariadb", "own"]))
    argv = [program, "-R", "-x", str(file)]
    result = subprocess.run(argv, env=environment, check=True, capture_output=True, text=True)
    actions = re.findall(r"\* (\w+) +(\S+) +\(", result.stdout.partition("Transition Summary")[2])
    assert actions == [("Stop", "b2ct-unit-b2ct-vm-gateway")]


def test_vm_disks_on_former_hypervisor_must_be_deleted_by_hand(node: PrunableNode) -> None:
    node.write(AUTHORIZED_KEYS, KEY_BLOCK.format("the front-ends of this site"))
    disk = node.write("/var/lib/one/datastores/0/7/disk.0", "data")
    assert node.prune() == ["folders:hypervisor"]
    with pytest.raises(B2ctError, match="delete them by hand"):
        node.leftovers(["folders", "hypervisor"])
    assert disk.exists()
    shutil.rmtree(disk.parents[1])
    assert node.prune() == []


def test_a_former_nfs_mount_is_removed_unless_it_is_busy(node: PrunableNode) -> None:
    """site.yml no longer has /a, but still has /b. The units named c are the admin's.

    The file ``refuse-stop`` makes the mock systemctl fail, as for a busy mount.
    """
    for name, text in (("a", "b2ct: NFS folder /a"), ("b", "b2ct: NFS folder /b"), ("c", "Mine")):
        for kind in ("mount", "automount"):
            node.write(f"{UNIT_DIR}/{name}.{kind}", f"[Unit]\nDescription={text}\n")
    node.variables["nfs_client_mounts"] = [{"path": "/b"}]
    busy = node.write("refuse-stop")
    with pytest.raises(B2ctError, match=r"stop a\.mount"):
        node.prune()
    busy.unlink()
    assert node.prune() == []
    assert node.list_folder(UNIT_DIR[1:]) == ["b.automount", "b.mount", "c.automount", "c.mount"]


def test_ceph_key_is_not_pruned_while_a_vm_uses_it(node: PrunableNode) -> None:
    uuid = "3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001"
    node.write("/etc/ceph/b2ct.conf")
    node.write("/etc/ceph/b2ct.key")
    node.write("/etc/ceph/ceph.conf")
    secret = node.write(f"/etc/libvirt/secrets/{uuid}.xml", f"<name>b2ct {uuid}</name>")
    node.write("/etc/libvirt/secrets/other.xml", "<name>client.libvirt secret</name>")
    node.write("bin/virsh", f'#!/bin/sh\nrm {secret.parent}/"$4".xml\n').chmod(0o755)
    running_domain = node.write("/run/libvirt/qemu/one-7.xml", f"protocol='rbd' uuid='{uuid}'")
    assert node.prune() == ["files:ceph", f"secret:{uuid}"]
    running_domain.unlink()
    assert node.prune() == []
    assert node.list_folder("etc/ceph") == ["ceph.conf"]
    assert node.list_folder("etc/libvirt/secrets") == ["other.xml"]

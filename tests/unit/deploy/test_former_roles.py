"""What each role leaves on a node is found, and removed only when nothing counts on it."""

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
from plugins.module_utils.cib import merged
from tests.support.clusters.scheduler import CIB, ONLINE_MEMBER, STARTED_RESOURCE, simulate  # noqa: F401 - a fixture
from tests.support.deploy.fixtures import ROOT
from tests.support.deploy.folder_node import Node

pytestmark = pytest.mark.integration

UNITS = "/etc/systemd/system"
KEYS = "/var/lib/one/.ssh/authorized_keys"
BLOCK = "# BEGIN b2ct: {0}\nssh-rsa AAAA oneadmin@control1\n# END b2ct: {0}\n"
GATEWAY = "b2ct-vm-gateway.service"
NETWORK = "b2ct-vm-network.service"


class Pruned(Node):
    """A node that is searched and pruned as `b2ct prune` does it, without a site file."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.member_of: tuple[str, ...] = ()
        self.variables: dict[str, Any] = {"ansible_python_interpreter": self.python}

    def ask(self, remove: list[str] | None = None) -> dict[str, Leftover]:
        target = Target("node1", ("all", *self.member_of), self.variables, Connection(""))
        fleet = Fleet((target,), {"all": ("node1",)}, lambda name: target.connection)
        command = ["sh", "-c", nodes.search_command(target, fleet, remove)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        found = {}
        for one in nodes.parse_search_result(
            "", CommandResult(done.returncode, done.stdout + done.stderr)
        ):
            if not isinstance(one, Leftover):
                raise B2ctError(one.reason)
            found[f"{one.kind}:{one.name}"] = one
        return found

    def prune(self, *, access_only: bool = False) -> list[str]:
        """Remove what needs no consent; return what is left."""
        for one in self.ask().values():
            if not one.blocked and not one.data and (one.access or not access_only):
                self.ask([one.kind, one.name])
        return list(self.ask())

    def listed(self, folder: str) -> list[str]:
        return sorted(path.name for path in (self.root / folder).iterdir())

    def process(self, name: str) -> Path:
        return self.write("/proc/4711/comm", f"{name}\n")


@pytest.fixture
def node(tmp_path: Path) -> Pruned:
    return Pruned(tmp_path / "node")


def rendered(template: str, **variables: object) -> str:
    environment = Environment(trim_blocks=True, undefined=ChainableUndefined)
    environment.filters["comment"] = "#\n# {}\n#".format
    text = (ROOT / "roles" / template.replace(":", "/templates/")).read_text()
    return environment.from_string(text).render(variables, ansible_managed="Ansible managed") + "\n"


def test_a_former_cvmfs_client_goes_when_nothing_is_mounted(node: Pruned) -> None:
    node.write("/etc/auto.master.d/cvmfs.autofs")
    node.write("/var/lib/cvmfs/shared/00/object")
    node.write("/etc/cvmfs/default.local", "# Ansible managed\nCVMFS_QUOTA_LIMIT=1\n")
    assert node.ask() == {}
    text = rendered("cvmfs_client:etc/cvmfs/default.local.j2", cvmfs_client_quota=1)
    node.write("/etc/cvmfs/default.local", text)
    mounts = node.write("/proc/mounts", "cvmfs2 /cvmfs/belle.cern.ch fuse ro 0 0\n")
    assert all("mounted" in one.blocked and not one.access for one in node.ask().values())
    assert node.prune() == ["files:cvmfs", "data:cvmfs"]
    mounts.write_text("/etc/auto.cvmfs /cvmfs autofs rw 0 0\n")
    assert node.prune() == ["data:cvmfs"]
    assert not node.has("/etc/auto.master.d/cvmfs.autofs")
    assert "try-reload-or-restart autofs" in node.read("log")


def test_former_certificates_are_no_longer_renewed(node: Pruned) -> None:
    node.variables["tls_certificates"] = [{"name": "nrpe", "key": "a secret key"}]
    for name in ("nrpe/service.json", "galera/service.json", "galera/key.pem", "own/key.pem"):
        node.write(f"/etc/b2ct/tls/{name}")
    for host in ("node1", "gone"):
        node.write(f"/etc/b2ct/ca/requests/{host}/galera.json")
        node.write(f"/var/lib/b2ct/tls/{host}/galera.pem")
    assert sorted(node.ask()) == ["certificate:galera", "renewal:gone"]
    assert node.prune() == []
    assert node.listed("etc/b2ct/tls") == ["nrpe", "own"]
    assert node.listed("etc/b2ct/ca/requests") == ["node1"]
    assert node.listed("var/lib/b2ct/tls") == ["node1"]
    target = Target("node1", (), node.variables, Connection(""))
    assert "a secret key" not in nodes.search_command(target, Fleet((), {"all": ()}, Connection))


def test_only_repositories_that_b2ct_wrote_go(node: Pruned) -> None:
    node.variables["base_repositories"] = [{"name": "kept"}]
    given = {"gpg_key": "/key", "signed_metadata": False, "suite": "x", "components": ["main"]}
    for name in ("kept", "gone", "opennebula"):
        apt = node.root / f"etc/apt/sources.list.d/{name}.sources"
        dnf = node.root / f"etc/yum.repos.d/{name.replace('gone', 'gone-el')}.repo"
        files = package_source._apt_files(SimpleNamespace(params=given), apt, "https://x", "a:b")
        files |= package_source._dnf_files(given, dnf, "https://x", "a:b")
        for path, (text, _) in files.items():
            node.write(str(path.relative_to(node.root)), text.decode())
    node.write("/etc/yum.repos.d/own.repo", "# Ansible managed\n[own]\nname=own\nenabled=1\n")
    node.write("/etc/apt/sources.list.d/own.sources", "# Ansible managed\nTypes: deb\n")
    assert sorted(node.ask()) == ["repository:gone", "repository:gone-el"]
    assert node.prune() == []
    assert not list(node.root.rglob("*gone*"))


def test_a_former_volume_of_the_pair_is_only_named(node: Pruned) -> None:
    node.variables["drbd_resources"] = [{"name": "kept"}]
    for name in ("kept", "gone"):
        item = {"name": name, "minor": 1, "disk": "/dev/vg/x"}
        text = (ROOT / "roles/drbd/templates/etc/drbd.d/resource.res.j2").read_text()
        head = text.partition("    net {")[0].replace(" | comment", "")
        made = Environment().from_string(head).render(item=item, ansible_managed="Ansible managed")
        node.write(f"/etc/drbd.d/{name}.res", made)
    assert node.prune() == ["volume:gone"]


def test_a_former_hypervisor_keeps_the_key_while_a_machine_runs(node: Pruned) -> None:
    own = "ssh-rsa BBBB somebody\n"
    node.write(KEYS, own + BLOCK.format("the front-ends of this site") + own)
    node.write(f"{UNITS}/b2ct-hugepages.service")
    machine = node.process("qemu-system-x86")
    key = node.ask()["service:hypervisor"]
    assert key.access
    assert "virtual machine runs" in key.blocked
    with pytest.raises(B2ctError, match="virtual machine runs"):
        node.ask(["service", "hypervisor"])
    machine.write_text("qemu-ga\n")
    mounts = node.write("/proc/mounts", "nas:/one /var/lib/one nfs4 rw 0 0\n")
    assert "other nodes" in node.ask()["service:hypervisor"].blocked
    mounts.unlink()
    assert node.prune(access_only=True) == ["files:hugepages"]
    assert node.read(KEYS) == own + own
    assert node.prune() == []


def test_a_standby_has_a_copy_of_the_active_front_end_s_keys(node: Pruned) -> None:
    node.member_of = ("control",)
    node.write(KEYS, BLOCK.format("the front-ends of this site"))
    assert node.ask() == {}


def test_a_running_oned_is_not_pruned(node: Pruned) -> None:
    node.write("/etc/nginx/conf.d/b2ct-opennebula.conf")
    node.write("/proc/8/comm", "oned\n")
    node.start("opennebula.service")
    assert "oned runs" in str(node.ask())


def test_a_former_front_end_stops_and_keeps_its_data(node: Pruned) -> None:
    node.write("/etc/nginx/conf.d/b2ct-opennebula.conf")
    node.write(KEYS, BLOCK.format("this front-end"))
    for file in ("/var/lib/one/one.db", "/etc/b2ct/ca/key.pem", "/etc/b2ct/fence/node1.json"):
        node.write(file)
    node.write("/usr/local/sbin/b2ct-fence")
    node.write("/var/lib/one/remotes/hooks/b2ct/host_failure")
    node.write("/etc/sudoers.d/b2ct_fence")
    node.start("opennebula.service", "opennebula-gate.service")
    node.prune(access_only=True)
    assert node.listed("active") == node.listed("enabled") == []
    assert (node.read(KEYS), node.has("/etc/sudoers.d/b2ct_fence")) == ("", False)
    assert node.prune() == ["data:front-end"]
    assert not node.has("/etc/b2ct/fence")
    node.ask(["data", "front-end"])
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
def test_a_former_database_stays_while_it_is_used(
    node: Pruned, file: str, text: str, reason: str
) -> None:
    node.variables["tls_certificates"] = []
    for path in ("/usr/local/sbin/b2ct-database-backup", "/etc/b2ct/tls/galera/service.json"):
        node.write(path)
    node.write("/var/lib/mysql/ibdata1")
    node.start("mariadb.service", "b2ct-database-backup.timer")
    for unit in ("b2ct-database-backup.service", "mariadb.service.d/b2ct-galera.conf"):
        node.write(f"{UNITS}/{unit}")
    own = node.write(f"{UNITS}/mariadb.service.d/own.conf")
    sign = node.write(file, text)
    assert reason in node.ask()["files:database"].blocked
    assert [name for name, one in node.ask().items() if one.access or not one.blocked] == []
    sign.unlink()
    node.write("/proc/net/tcp", " 0: 0100007F:0CEA 00000000:0000 0A 00000000:00000000\n")
    assert node.prune() == ["data:database"]
    assert node.listed("active") == []
    assert node.has("/var/lib/mysql/ibdata1")
    assert [path for path in (node.root / "etc/systemd").rglob("*") if path.is_file()] == [own]


@pytest.mark.parametrize(
    ("name", "mark", "file", "text"),
    [
        ("heartbeat", f"{UNITS}/b2ct-ha-alone.service", "/proc/7/comm", "heartbeat\n"),
        ("cluster", "/etc/corosync/corosync.conf", "/proc/7/comm", "corosync\n"),
        ("failover-pair", "/etc/sysctl.d/65-b2ct-drbd.conf", "/sys/block/drbd0/dev", "147:0\n"),
        ("san", f"{UNITS}/pacemaker.service.d/b2ct-san.conf", "/proc/mounts", "a /b gfs2 rw\n"),
        ("arbitrator", f"{UNITS}/garb.service.d/b2ct-galera.conf", "/proc/7/comm", "garbd\n"),
        ("qnetd", f"{UNITS}/corosync-qnetd.service.d/b2ct.conf", "/proc/net/tcp6", ":151B 0:1 01 "),
    ],
)
def test_a_former_member_is_left_alone_until_it_has_left_its_cluster(
    node: Pruned, name: str, mark: str, file: str, text: str
) -> None:
    node.write(mark, rendered("cluster:etc/corosync/corosync.conf.j2", cluster_members={}))
    sign = node.write(file, text)
    assert node.prune() == [f"files:{name}"]
    sign.unlink()
    assert node.prune() == []


def haresources(*units: str) -> str:
    return rendered(
        "pair_heartbeat:etc/ha.d/haresources.j2",
        pair_heartbeat_nodes=[{"name": "node1"}],
        pair_heartbeat_address="10.20.0.5/24",
        pair_heartbeat_units=units,
    ).rstrip("\n") + "\n"  # fmt: skip


def former_nat(node: Pruned, engine: str, *units: str) -> None:
    node.member_of = ("control", "ha", f"pair_{engine}")
    node.variables[f"pair_{engine}_units"] = list(units)
    node.start(f"{engine}.service", NETWORK)
    for unit in (GATEWAY, NETWORK):
        node.write(f"{UNITS}/{unit}")
    for unit in (GATEWAY, *units):
        node.write(f"active/{unit}")


def test_heartbeat_lets_go_of_what_has_left(node: Pruned) -> None:
    former_nat(node, "heartbeat", "mariadb.service", "own.service")
    node.write("active/own.service2")
    units = ("mariadb.service", GATEWAY, "own.service", "own.service2")
    node.write("/etc/ha.d/haresources", haresources(*units))
    found = node.ask()
    assert found[f"resource:{GATEWAY}"].access
    assert not any(one.blocked for one in found.values())
    node.write("refuse-stop")
    with pytest.raises(B2ctError):
        node.ask(["resource", "own.service2"])
    (node.root / "refuse-stop").unlink()
    assert node.prune(access_only=True) == ["files:vm-gateway", "files:vm-network"]
    assert node.read("/etc/ha.d/haresources") == haresources("mariadb.service", "own.service")
    running = {"heartbeat.service", "mariadb.service", "own.service"}
    assert set(node.listed("active")) == running


@pytest.mark.parametrize("variable", ["pair_heartbeat_units", "heartbeat_units"])
def test_a_unit_that_the_pair_shall_start_stays(node: Pruned, variable: str) -> None:
    former_nat(node, "heartbeat")
    node.variables[variable] = [GATEWAY]
    node.write("/etc/ha.d/haresources", haresources(GATEWAY))
    before = node.state()
    assert "service:vm-gateway" in node.prune()
    assert "ha.units" in node.ask()["service:vm-gateway"].blocked
    assert node.state() == before


@pytest.mark.slow
@pytest.mark.parametrize("by", ["withdrawal", "the pair's role"])
def test_pacemaker_stops_what_has_left_and_nothing_else(
    node: Pruned,
    simulate: tuple[str, dict[str, str]],  # noqa: F811 - the fixture
    by: str,
) -> None:
    program, environment = simulate
    units = ["mariadb", "b2ct-vm-gateway", "own"]

    def with_group(cib: str, units: list[str]) -> str:
        members = [{"name": f"b2ct-unit-{unit}", "agent": f"systemd:{unit}"} for unit in units]
        group = {"name": "b2ct-services", "members": members, "meta": {"resource-stickiness": 1000}}
        wanted = {"properties": {"stonith-enabled": False}, "resources": [group]}
        return re.sub("<configuration>.*</configuration>", merged(cib, wanted), cib, flags=re.S)

    runs = "".join(
        STARTED_RESOURCE.format(name=f"b2ct-unit-{u}", kind="systemd", agent=u) for u in units
    )
    # The digest of no parameters: without it, Pacemaker takes each resource for changed.
    runs = runs.replace(" rc-code", ' op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8" rc-code')
    states = "".join(
        f'<node_state id="{number}" uname="node{number}" {ONLINE_MEMBER}><lrm id="{number}">'
        f"<lrm_resources>{running}</lrm_resources></lrm></node_state>"
        for number, running in ((1, ""), (2, runs))
    )
    cib = with_group(CIB.format(here=1, states=states).replace("3.16.2", "3.16.1"), units)
    file = node.write("/var/lib/pacemaker/cib/cib.xml", cib)
    if by == "withdrawal":
        former_nat(node, "pacemaker", "mariadb.service", "own.service")
        names = ("LD_LIBRARY_PATH", "PCMK_schema_directory")
        given = " ".join(f"{name}={environment[name]}" for name in names if name in environment)
        live = node.write("live.xml", cib)
        real = f'{given} CIB_file={live} exec {Path(program).with_name("cibadmin")} "$@"'
        node.write("bin/cibadmin", f"#!/bin/sh\n{real}\n").chmod(0o755)
        # Pacemaker writes its file later, and the other node deletes the same resource.
        for _ in range(2):
            assert node.ask(["resource", GATEWAY])[f"resource:{GATEWAY}"].access
        shutil.copy(live, file)
        assert node.prune(access_only=True) == ["files:vm-gateway", "files:vm-network"]
    else:
        file.write_text(with_group(cib, ["mariadb", "own"]))
    argv = [program, "-R", "-x", str(file)]
    done = subprocess.run(argv, env=environment, check=True, capture_output=True, text=True)
    actions = re.findall(r"\* (\w+) +(\S+) +\(", done.stdout.partition("Transition Summary")[2])
    assert actions == [("Stop", "b2ct-unit-b2ct-vm-gateway")]


def test_what_may_be_the_last_copy_is_named_until_the_admin_has_deleted_it(node: Pruned) -> None:
    node.write(KEYS, BLOCK.format("the front-ends of this site"))
    disk = node.write("/var/lib/one/datastores/0/7/disk.0", "data")
    assert node.prune() == ["folders:hypervisor"]
    with pytest.raises(B2ctError, match="delete them by hand"):
        node.ask(["folders", "hypervisor"])
    assert disk.exists()
    shutil.rmtree(disk.parents[1])
    assert node.prune() == []


def test_a_former_nfs_mount_is_removed_unless_it_is_busy(node: Pruned) -> None:
    for name, text in (("a", "b2ct: NFS folder /a"), ("b", "b2ct: NFS folder /b"), ("c", "Mine")):
        for kind in ("mount", "automount"):
            node.write(f"{UNITS}/{name}.{kind}", f"[Unit]\nDescription={text}\n")
    node.variables["nfs_client_mounts"] = [{"path": "/b"}]
    busy = node.write("refuse-stop")
    with pytest.raises(B2ctError, match=r"stop a\.mount"):
        node.prune()
    busy.unlink()
    assert node.prune() == []
    assert node.listed(UNITS[1:]) == ["b.automount", "b.mount", "c.automount", "c.mount"]


def test_the_key_of_ceph_stays_while_a_machine_uses_it(node: Pruned) -> None:
    uuid = "3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001"
    node.write("/etc/ceph/b2ct.conf")
    node.write("/etc/ceph/b2ct.key")
    node.write("/etc/ceph/ceph.conf")
    secret = node.write(f"/etc/libvirt/secrets/{uuid}.xml", f"<name>b2ct {uuid}</name>")
    node.write("/etc/libvirt/secrets/other.xml", "<name>client.libvirt secret</name>")
    node.write("bin/virsh", f'#!/bin/sh\nrm {secret.parent}/"$4".xml\n').chmod(0o755)
    running = node.write("/run/libvirt/qemu/one-7.xml", f"protocol='rbd' uuid='{uuid}'")
    assert node.prune() == ["files:ceph", f"secret:{uuid}"]
    running.unlink()
    assert node.prune() == []
    assert node.listed("etc/ceph") == ["ceph.conf"]
    assert node.listed("etc/libvirt/secrets") == ["other.xml"]

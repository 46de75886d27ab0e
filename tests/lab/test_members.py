"""Key rotation and node removal with the real Corosync, Pacemaker, SBD and Heartbeat.

Each node is a set of namespaces, with Debian's packages overlaid on the test host's files. There is
no systemd, so a script replaces systemctl, and rendering the roles' templates replaces a
deployment.
"""

from __future__ import annotations

import contextlib
import subprocess
import time
from types import SimpleNamespace

import jinja2
import pytest

from b2ct.data import collection_folder
from b2ct.load import read_site
from b2ct.maintain.access import rotate
from b2ct.maintain.evacuation.remove import remove
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from tests.support.debs import unpack_with_dependencies
from tests.support.maintain.fixtures import (  # noqa: F401 - fixtures
    HYPERVISORS,
    MIGRATION_OPTIONS,
    bench,
    failing_checks,
    perform_successfully,
)
from tests.support.maintain.keys import REAL_SSH, add_cluster, kill_and_resume

pytestmark = pytest.mark.lab

FAKE_SSH = f"""#!/bin/sh
case " $* " in *" -G "*) exec {REAL_SSH} -F /dev/null -o UserKnownHostsFile=/dev/null "$@" ;; esac
for word; do host=$command; command=$word; done
[ ! -e $NODES/$host/down ] || {{ echo "No route to host" >&2; exit 255; }}
exec nsenter --all --target $(cat $NODES/$host/pid) env PATH=$NODES/bin:/usr/bin:/usr/sbin \\
    sh -c "$command"
"""
#: Sets up a node in its namespaces. The control node stays in the host's network, where the mock
#: oned listens.
NODE_INIT_SCRIPT = """cd "$0" && hostname $(cat name) && mkdir -p disk && \
mount -n -t tmpfs none disk
mkdir disk/etc disk/work && cp -a etc/. disk/etc
for folder in run var; do mount -n --bind $folder /$folder; done
mount -n --bind boot_id /proc/sys/kernel/random/boot_id && mount -n -t tmpfs none /dev/shm
mount -n -t overlay -o lowerdir=$1/etc:/etc,upperdir=disk/etc,workdir=disk/work etc /etc
mount -n -t overlay -o lowerdir=$1/usr:/usr usr /usr
ln -s /run /var/run && ln -s /run /var/lock && mkdir -p /var/log/pacemaker /var/tmp /run/heartbeat
cp -a $1/var/lib/. /var/lib && mkdir -p /var/lib/corosync /var/lib/pacemaker/cib
mkdir -p /var/lib/pacemaker/pengine /var/lib/pacemaker/cores /run/resource-agents
chown -R hacluster:haclient /var/lib/pacemaker /var/log/pacemaker
touch ready && while :; do sleep 1000 & wait; done
"""
FAKE_SYSTEMCTL = """#!/bin/sh
daemon=$(echo $2 | sed 's/pacemaker/&d/')
case $1-$2 in
start-heartbeat) /usr/libexec/heartbeat/heartbeat >/dev/null 2>&1; exit 0 ;;
stop-heartbeat) exec /usr/libexec/heartbeat/heartbeat -k ;;
esac
case $1 in
is-*) exit 1 ;;
start) setsid $daemon $([ $2 = pacemaker ] || echo -f) >>/var/log/$2.log 2>&1 </dev/null & ;;
stop) ! pid=$(pidof $daemon) || { kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done; } ;;
esac
"""
#: A fence agent that logs each request to fence a node, and then fails.
FAKE_FENCE_AGENT = """#!/bin/sh
given=$(cat)
case "$given $*" in
*metadata*) echo '<resource-agent name="fence_test"><parameters/><actions/></resource-agent>' ;;
*action=reboot* | *action=off*) echo $given >>/var/log/fenced; exit 1 ;;
esac
"""
FENCE_DEVICE_XML = """<primitive id="fence-{0}-1" class="stonith" type="fence_test">
<instance_attributes id="{0}-a"><nvpair id="{0}-l" name="pcmk_host_list" value="{0}"/>
</instance_attributes></primitive>"""
FENCE_LOCATION_XML = '<rsc_location id="l-{0}" rsc="fence-{0}-1" node="{0}" score="-INFINITY"/>'
FENCE_LEVEL_XML = '<fencing-level id="fl-{0}-1" target="{0}" index="1" devices="fence-{0}-1"/>'
HA_CF = """logfile /var/log/ha.log
keepalive 200ms
warntime 2
deadtime 4
initdead 10
bcast eth0
auto_failback off
node node1 node2
"""
OLD_AUTHKEY = "0123456789abcdef" * 16


@pytest.fixture(scope="module")
def unpacked_packages(tmp_path_factory):
    """Return a folder with the unpacked cluster packages and the fake fence agent."""
    folder = tmp_path_factory.mktemp("packages")
    unpack_with_dependencies(
        folder, "corosync", "pacemaker", "pacemaker-cli-utils", "sbd", "heartbeat"
    )
    (folder / "usr/sbin/fence_test").write_text(FAKE_FENCE_AGENT)
    (folder / "usr/sbin/fence_test").chmod(0o755)
    return folder


def until(condition, limit_s=180):
    deadline = time.monotonic() + limit_s
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.5)


class NamespaceNodes:
    """The nodes of a test site, each a set of namespaces that a fake ssh enters."""

    def __init__(self, site, packages, stack) -> None:
        """Start the namespaces of each node, and connect the hypervisors through a bridge."""
        self.site = site
        self.stack = stack
        self.processes = {}
        self.pids = {}
        add_cluster(site)
        for program in (site.nodes / "bin").iterdir():
            program.unlink()
        site.program(site.nodes / "bin/virsh", "")
        site.program(site.nodes / "bin/systemctl", FAKE_SYSTEMCTL)
        site.program(site.folder.parent / "bin/ssh", FAKE_SSH)
        users = "root:x:0:0::/var/root:/bin/sh\nhacluster:x:189:189::/:/bin/false\n"
        for name in site.data["nodes"]:
            site.put(name, "etc/passwd", f"{users}nobody:x:65534:65534::/:/bin/false\n")
            site.put(name, "etc/group", "root:x:0:\nhaclient:x:189:\nnogroup:x:65534:\n")
            namespace_flags = ["--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"]
            namespace_flags += ["--net"] * (name in HYPERVISORS)
            process = subprocess.Popen(
                [
                    "unshare",
                    *namespace_flags,
                    "sh",
                    "-ec",
                    NODE_INIT_SCRIPT,
                    site.nodes / name,
                    packages,
                ]
            )
            self.processes[name] = stack.enter_context(process)
            stack.callback(process.kill)
            until((site.nodes / name / "ready").exists, 30)
            self.pids[name] = subprocess.check_output(
                ["pgrep", "-P", str(process.pid)], text=True
            ).strip()
            site.put(name, "pid", self.pids[name])
        self.run("node1", "ip link add eth0 type bridge")
        for name in HYPERVISORS[1:]:
            add_veth = ["link", "add", name, "netns", self.pids["node1"], "type", "veth", "peer"]
            subprocess.run(["ip", *add_veth, "name", "eth0", "netns", self.pids[name]], check=True)
            self.run("node1", f"ip link set {name} master eth0 up")
        for name in HYPERVISORS:
            address = f"ip address add 10.20.0.2{name[-1]}/24 brd + dev eth0"
            self.run(name, f"{address} && ip link set eth0 up && ip link set lo up")

    def run(self, name, command, stdin="", check=True):
        """Run a command on a node and return its stdout; with ``check``, assert success."""
        argv = ["ssh", name, command]
        result = subprocess.run(
            argv, input=stdin, capture_output=True, text=True, errors="replace", check=False
        )
        assert not (check and result.returncode), result.stdout + result.stderr
        return result.stdout

    def write_corosync_conf(self, names) -> None:
        """Render the role's corosync.conf for these members, and install it on each."""
        file = collection_folder("roles") / "cluster/templates/etc/corosync/corosync.conf.j2"
        template = jinja2.Template(file.read_text().partition("\n")[2], trim_blocks=True)
        members = {
            member: {"id": member[-1], "addresses": [f"10.20.0.2{member[-1]}"]} for member in names
        }
        settings = {"cluster_name": "unit", "cluster_token": 5000, "__cluster_first": names[0]}
        text = template.render(cluster_members=members, **settings) + "\n"
        for name in names:
            self.run(name, "cat >/etc/corosync/corosync.conf", text)

    def start(self, name) -> None:
        """Start Corosync and then Pacemaker on a node."""
        self.run(name, "systemctl start corosync")
        until(lambda: self.run(name, "corosync-cmapctl -g totem.version", check=False))
        self.run(name, "systemctl start pacemaker")

    def status(self) -> str:
        """Return the output of crm_mon on node1."""
        return self.run("node1", "crm_mon --one-shot --inactive", check=False)

    def fence_log(self) -> str:
        """Return the fencing requests that the fake agent has logged on all nodes."""
        return "".join(
            log_file.read_text() for log_file in self.site.nodes.glob("node?/var/log/fenced")
        )


@pytest.fixture
def members(bench, unpacked_packages, failing_checks, monkeypatch):  # noqa: F811 - fixtures
    """Return the site's nodes as namespaces, with no cluster software running yet.

    ``bench`` is a test site with control1, three hypervisors and a mock oned. The result's
    ``running`` is the ``RunningSite`` that maintenance operations take.
    """
    monkeypatch.setattr("b2ct.maintain.site.PAUSE_S", 1)
    with contextlib.ExitStack() as stack:
        members = NamespaceNodes(bench, unpacked_packages, stack)
        members.running = stack.enter_context(bench.running())
        yield members


@pytest.fixture
def cluster(members, monkeypatch):
    """Return a running three-node Pacemaker cluster with a fence device for each node.

    A deployment is replaced by rewriting and reloading corosync.conf.
    """
    members.write_corosync_conf(HYPERVISORS)
    for name in HYPERVISORS:
        members.run(name, "cat >/etc/corosync/authkey", OLD_AUTHKEY)
        members.start(name)
    until(lambda: "Online: [ node1 node2 node3 ]" in members.status())
    parts = {
        "resources": FENCE_DEVICE_XML,
        "constraints": FENCE_LOCATION_XML,
        "fencing-topology": FENCE_LEVEL_XML,
    }
    xml = "".join(
        f"<{section}>{''.join(map(template.format, HYPERVISORS))}</{section}>"
        for section, template in parts.items()
    )
    create = "cibadmin --modify --allow-create --xml-pipe --scope configuration"
    members.run("node1", create, f"<configuration>{xml}</configuration>")
    until(lambda: members.status().count("Started") == 3)

    def deploy(running):
        members.write_corosync_conf(read_site(running.loaded.path).site.cluster_nodes)
        members.run("node1", "corosync-cfgtool -R")

    monkeypatch.setattr(RunningSite, "deploy", deploy)
    return members


def assert_node3_is_gone(cluster):
    """Assert that neither Corosync nor Pacemaker knows node3 any more."""
    assert "node3" not in cluster.run("node1", "cibadmin --query --scope configuration")
    assert "node3" not in cluster.run("node2", "corosync-cmapctl nodelist")
    assert "Expected votes:   2" in cluster.run("node1", "corosync-quorumtool -s")
    until(lambda: cluster.status().count("Started") == 2)
    assert "node3" not in cluster.status().partition("Fencing")[0]


def test_key_rotation_and_node_removal_fence_no_node(cluster, tmp_path):
    """Rotate the Corosync key with repeated interruptions, then remove node3 and its SBD slot.

    The rotation is killed after 5 commands, and each retry gets 3 more. An unchanged ring ID shows
    that the membership never changed. A second removal has nothing left to do.
    """

    def ring_id():
        return cluster.run("node1", "corosync-quorumtool -s | grep Ring")

    ring_before = ring_id()
    for _ in kill_and_resume(lambda: rotate.plan_cluster_key(cluster.running), [], 5, 3):
        assert ring_id() == ring_before
    # A member that restarts with the new key file can rejoin, which proves that the others use the
    # new key.
    assert cluster.run("node3", "cat /etc/corosync/authkey") != OLD_AUTHKEY
    cluster.run("node3", "systemctl stop pacemaker && systemctl stop corosync")
    cluster.start("node3")
    until(lambda: "Online: [ node1 node2 node3 ]" in cluster.status())

    (tmp_path / "disk").write_bytes(bytes(4 << 20))
    disk = subprocess.check_output(
        ["losetup", "-f", "--show", tmp_path / "disk"], text=True
    ).strip()
    cluster.stack.callback(subprocess.run, ["losetup", "-d", disk], check=True)
    cluster.run("node1", f"sbd -d {disk} create; echo 'SBD_DEVICE=\"{disk}\"' >/etc/default/sbd")
    for name in ("node1", "node3", "node2"):
        cluster.run("node1", f"sbd -d {disk} allocate {name}")
    perform_successfully(remove(cluster.running, "node3", MIGRATION_OPTIONS, dead=False))
    assert_node3_is_gone(cluster)
    slots = cluster.run("node1", f"sbd -d {disk} list").split()
    assert slots == ["0", "node1", "clear", "2", "node2", "clear"]
    assert not cluster.run(
        "node3", "find /etc/corosync/authkey /var/lib/pacemaker -type f", "", False
    )
    assert not cluster.fence_log()
    with cluster.site.running() as running:
        assert not remove(running, "node3", MIGRATION_OPTIONS, dead=False).steps


def test_a_dead_member_that_cannot_be_fenced_is_removed(cluster):
    """node3 is killed, unreachable by SSH, and disabled in OpenNebula (status 1).

    The fake fence agent always fails. Only node3 may ever be its target.
    """
    cluster.site.put("node3", "down")
    cluster.processes["node3"].kill()
    cluster.site.stage.host("node3")["status"] = 1
    until(cluster.fence_log)
    perform_successfully(remove(cluster.running, "node3", MIGRATION_OPTIONS, dead=True))
    assert_node3_is_gone(cluster)
    assert all("node3" in line for line in cluster.fence_log().splitlines())


def test_heartbeat_rejects_no_packet_while_its_key_changes(members, monkeypatch):
    """Rotate the key of a running Heartbeat pair, with repeated interruptions.

    The rotation is killed after 5 commands, and each retry gets 2 more. Both nodes end with the
    same single key of 40 characters, and the active node1 has never restarted Heartbeat.
    """
    pair = HYPERVISORS[:2]
    start_heartbeat = "systemctl start heartbeat"
    state = SimpleNamespace(active=SimpleNamespace(name="node1"))
    monkeypatch.setattr("b2ct.clusters.pair.query_pair_status", lambda _: state)

    def log(*names):
        return "".join(members.run(name, "cat /var/log/ha.log", check=False) for name in names)

    for name in pair:
        members.run(name, "cat >/etc/ha.d/ha.cf && : >/etc/ha.d/haresources", HA_CF)
        members.run(
            name, f"umask 077; cat >/etc/ha.d/authkeys; {start_heartbeat}", "auth 1\n1 sha1 old\n"
        )
    until(lambda: log(*pair).count("Initial resource acquisition complete") >= 2, 60)

    def plan_rotation():
        rotate._plan_heartbeat_key(members.running, pair, work := Work())
        return work

    for work in kill_and_resume(plan_rotation, [], 5, 2):
        if work.done == 2:
            members.run("node2", start_heartbeat)  # as after a restart of the standby
    rejoined_message = "Status update for node node1: status active"
    until(lambda: rejoined_message in log("node2").rpartition("Starting heartbeat")[2], 60)
    (keys,) = {members.run(name, "cat /etc/ha.d/authkeys*") for name in pair}
    assert len(keys) == len("auth 1\n1 sha1 \n") + 40
    assert "authtoken does not match" not in log(*pair)
    assert "node1: is dead" not in log("node2")
    assert log("node1").count("Heartbeat generation:") == 1
    # Heartbeat logs this whenever it would fence a node.
    assert "No STONITH device configured" not in log(*pair)

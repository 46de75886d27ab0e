"""Keys and members of clusters change under the real Corosync, Pacemaker, SBD and Heartbeat.

Each node is a set of namespaces, with Debian's packages on top of this machine's files. There is no
systemd, so a program stands in for systemctl, and the roles' templates for a deployment.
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

SSH = f"""#!/bin/sh
case " $* " in *" -G "*) exec {REAL_SSH} -F /dev/null -o UserKnownHostsFile=/dev/null "$@" ;; esac
for word; do host=$command; command=$word; done
[ ! -e $NODES/$host/down ] || {{ echo "No route to host" >&2; exit 255; }}
exec nsenter --all --target $(cat $NODES/$host/pid) env PATH=$NODES/bin:/usr/bin:/usr/sbin \\
    sh -c "$command"
"""
#: The control node stays in this machine's network, where the double of oned is.
START = """cd "$0" && hostname $(cat name) && mkdir -p disk && mount -n -t tmpfs none disk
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
SYSTEMCTL = """#!/bin/sh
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
#: It notes whom it is told to fence.
FENCE = """#!/bin/sh
given=$(cat)
case "$given $*" in
*metadata*) echo '<resource-agent name="fence_test"><parameters/><actions/></resource-agent>' ;;
*action=reboot* | *action=off*) echo $given >>/var/log/fenced; exit 1 ;;
esac
"""
DEVICE = """<primitive id="fence-{0}-1" class="stonith" type="fence_test">
<instance_attributes id="{0}-a"><nvpair id="{0}-l" name="pcmk_host_list" value="{0}"/>
</instance_attributes></primitive>"""
PLACE = '<rsc_location id="l-{0}" rsc="fence-{0}-1" node="{0}" score="-INFINITY"/>'
LEVEL = '<fencing-level id="fl-{0}-1" target="{0}" index="1" devices="fence-{0}-1"/>'
HA_CF = """logfile /var/log/ha.log
keepalive 200ms
warntime 2
deadtime 4
initdead 10
bcast eth0
auto_failback off
node node1 node2
"""
OLD = "0123456789abcdef" * 16


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    unpack_with_dependencies(
        folder, "corosync", "pacemaker", "pacemaker-cli-utils", "sbd", "heartbeat"
    )
    (folder / "usr/sbin/fence_test").write_text(FENCE)
    (folder / "usr/sbin/fence_test").chmod(0o755)
    return folder


def until(condition, limit_s=180):
    end = time.monotonic() + limit_s
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.5)


class Members:
    def __init__(self, site, packages, stack) -> None:
        self.site = site
        self.stack = stack
        self.processes = {}
        self.pids = {}
        add_cluster(site)
        for program in (site.nodes / "bin").iterdir():
            program.unlink()
        site.program(site.nodes / "bin/virsh", "")
        site.program(site.nodes / "bin/systemctl", SYSTEMCTL)
        site.program(site.folder.parent / "bin/ssh", SSH)
        users = "root:x:0:0::/var/root:/bin/sh\nhacluster:x:189:189::/:/bin/false\n"
        for name in site.data["nodes"]:
            site.put(name, "etc/passwd", f"{users}nobody:x:65534:65534::/:/bin/false\n")
            site.put(name, "etc/group", "root:x:0:\nhaclient:x:189:\nnogroup:x:65534:\n")
            own = ["--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"]
            own += ["--net"] * (name in HYPERVISORS)
            one = subprocess.Popen(
                ["unshare", *own, "sh", "-ec", START, site.nodes / name, packages]
            )
            self.processes[name] = stack.enter_context(one)
            stack.callback(one.kill)
            until((site.nodes / name / "ready").exists, 30)
            self.pids[name] = subprocess.check_output(
                ["pgrep", "-P", str(one.pid)], text=True
            ).strip()
            site.put(name, "pid", self.pids[name])
        self.run("node1", "ip link add eth0 type bridge")
        for name in HYPERVISORS[1:]:
            cable = ["link", "add", name, "netns", self.pids["node1"], "type", "veth", "peer"]
            subprocess.run(["ip", *cable, "name", "eth0", "netns", self.pids[name]], check=True)
            self.run("node1", f"ip link set {name} master eth0 up")
        for name in HYPERVISORS:
            address = f"ip address add 10.20.0.2{name[-1]}/24 brd + dev eth0"
            self.run(name, f"{address} && ip link set eth0 up && ip link set lo up")

    def run(self, name, command, feed="", check=True):
        argv = ["ssh", name, command]
        done = subprocess.run(
            argv, input=feed, capture_output=True, text=True, errors="replace", check=False
        )
        assert not (check and done.returncode), done.stdout + done.stderr
        return done.stdout

    def configure(self, names) -> None:
        file = collection_folder("roles") / "cluster/templates/etc/corosync/corosync.conf.j2"
        template = jinja2.Template(file.read_text().partition("\n")[2], trim_blocks=True)
        members = {one: {"id": one[-1], "addresses": [f"10.20.0.2{one[-1]}"]} for one in names}
        settings = {"cluster_name": "unit", "cluster_token": 5000, "__cluster_first": names[0]}
        text = template.render(cluster_members=members, **settings) + "\n"
        for name in names:
            self.run(name, "cat >/etc/corosync/corosync.conf", text)

    def start(self, name) -> None:
        self.run(name, "systemctl start corosync")
        until(lambda: self.run(name, "corosync-cmapctl -g totem.version", check=False))
        self.run(name, "systemctl start pacemaker")

    def status(self) -> str:
        return self.run("node1", "crm_mon --one-shot --inactive", check=False)

    def fenced(self) -> str:
        return "".join(one.read_text() for one in self.site.nodes.glob("node?/var/log/fenced"))


@pytest.fixture
def members(bench, packages, failing_checks, monkeypatch):  # noqa: F811 - fixtures
    monkeypatch.setattr("b2ct.maintain.site.PAUSE_S", 1)
    with contextlib.ExitStack() as stack:
        members = Members(bench, packages, stack)
        members.running = stack.enter_context(bench.running())
        yield members


@pytest.fixture
def cluster(members, monkeypatch):
    members.configure(HYPERVISORS)
    for name in HYPERVISORS:
        members.run(name, "cat >/etc/corosync/authkey", OLD)
        members.start(name)
    until(lambda: "Online: [ node1 node2 node3 ]" in members.status())
    parts = {"resources": DEVICE, "constraints": PLACE, "fencing-topology": LEVEL}
    xml = "".join(f"<{k}>{''.join(map(v.format, HYPERVISORS))}</{k}>" for k, v in parts.items())
    create = "cibadmin --modify --allow-create --xml-pipe --scope configuration"
    members.run("node1", create, f"<configuration>{xml}</configuration>")
    until(lambda: members.status().count("Started") == 3)

    def deploy(running):
        members.configure(read_site(running.loaded.path).site.cluster_nodes)
        members.run("node1", "corosync-cfgtool -R")

    monkeypatch.setattr(RunningSite, "deploy", deploy)
    return members


def assert_no_trace(cluster):
    assert "node3" not in cluster.run("node1", "cibadmin --query --scope configuration")
    assert "node3" not in cluster.run("node2", "corosync-cmapctl nodelist")
    assert "Expected votes:   2" in cluster.run("node1", "corosync-quorumtool -s")
    until(lambda: cluster.status().count("Started") == 2)
    assert "node3" not in cluster.status().partition("Fencing")[0]


def test_the_key_changes_and_a_member_leaves_with_nobody_fenced(cluster, tmp_path):
    def ring():
        return cluster.run("node1", "corosync-quorumtool -s | grep Ring")

    before = ring()
    for _ in kill_and_resume(lambda: rotate.plan_cluster_key(cluster.running), [], 5, 3):
        assert ring() == before
    # A member that starts with its file is let in; so the others use the new key.
    assert cluster.run("node3", "cat /etc/corosync/authkey") != OLD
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
    assert_no_trace(cluster)
    slots = cluster.run("node1", f"sbd -d {disk} list").split()
    assert slots == ["0", "node1", "clear", "2", "node2", "clear"]
    assert not cluster.run(
        "node3", "find /etc/corosync/authkey /var/lib/pacemaker -type f", "", False
    )
    assert not cluster.fenced()
    with cluster.site.running() as running:
        assert not remove(running, "node3", MIGRATION_OPTIONS, dead=False).steps


def test_a_dead_member_that_cannot_be_fenced_is_removed(cluster):
    cluster.site.put("node3", "down")
    cluster.processes["node3"].kill()
    cluster.site.stage.host("node3")["status"] = 1
    until(cluster.fenced)
    perform_successfully(remove(cluster.running, "node3", MIGRATION_OPTIONS, dead=True))
    assert_no_trace(cluster)
    assert all("node3" in line for line in cluster.fenced().splitlines())


def test_heartbeat_rejects_no_packet_while_its_key_changes(members, monkeypatch):
    pair = HYPERVISORS[:2]
    start = "systemctl start heartbeat"
    state = SimpleNamespace(active=SimpleNamespace(name="node1"))
    monkeypatch.setattr("b2ct.clusters.pair.query_pair_status", lambda _: state)

    def log(*names):
        return "".join(members.run(name, "cat /var/log/ha.log", check=False) for name in names)

    for name in pair:
        members.run(name, "cat >/etc/ha.d/ha.cf && : >/etc/ha.d/haresources", HA_CF)
        members.run(name, f"umask 077; cat >/etc/ha.d/authkeys; {start}", "auth 1\n1 sha1 old\n")
    until(lambda: log(*pair).count("Initial resource acquisition complete") >= 2, 60)

    def plan():
        rotate._plan_heartbeat_key(members.running, pair, work := Work())
        return work

    for work in kill_and_resume(plan, [], 5, 2):
        if work.done == 2:
            members.run("node2", start)  # as after a restart of the standby
    seen = "Status update for node node1: status active"
    until(lambda: seen in log("node2").rpartition("Starting heartbeat")[2], 60)
    (keys,) = {members.run(name, "cat /etc/ha.d/authkeys*") for name in pair}
    assert len(keys) == len("auth 1\n1 sha1 \n") + 40
    assert "authtoken does not match" not in log(*pair)
    assert "node1: is dead" not in log("node2")
    assert log("node1").count("Heartbeat generation:") == 1
    # It says this where it would fence.
    assert "No STONITH device configured" not in log(*pair)

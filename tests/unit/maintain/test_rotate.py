"""`b2ct rotate` of the keys of clusters. tests/lab/test_members.py runs the real programs."""

from __future__ import annotations

import base64
from types import SimpleNamespace

import pytest
import yaml

from b2ct.data import collection_folder
from b2ct.maintain.access import rotate
from b2ct.maintain.work import Work
from b2ct.remote.hosts import CommandResult, RemoteHosts
from tests.support.maintain.fixtures import HYPERVISORS, perform_successfully
from tests.support.maintain.keys import add_cluster, kill_and_resume, make_etc_writable
from tests.support.sites.ha import SITE as PAIR

pytestmark = pytest.mark.integration

OLD = "0ld" * 13
#: A reload makes each member use the key in its own file.
RELOAD = "#!/bin/sh\ncat $NODES/node?/etc/corosync/authkey | fold -w256 | uniq >>$NODES/log\n"
VOLUME = (
    'resource {0} {{\n  net {{\n    cram-hmac-alg sha256;\n    shared-secret "{1}";\n  }}\n}}\n'
)


@pytest.fixture
def running(bench, failing_checks):
    make_etc_writable(bench)
    add_cluster(bench)
    for name in ("corosync", "corosync-cmapctl", "systemctl"):
        bench.program(bench.nodes / "bin" / name, "#!/bin/sh\n")
    bench.program(bench.nodes / "bin/corosync-cfgtool", RELOAD)
    for name in HYPERVISORS:
        bench.put(name, "etc/corosync/authkey", OLD)
        bench.put(name, "etc/corosync/corosync.conf")
    with bench.running() as running:
        yield running


@pytest.mark.slow
def test_corosync_reloads_only_when_all_members_have_one_key(bench, running):
    said = []
    files = [bench.nodes / name / "etc/corosync/authkey" for name in HYPERVISORS]
    marks = [bench.nodes / name / "var/lib/b2ct/next-key/cluster" for name in HYPERVISORS]
    for _ in kill_and_resume(lambda: rotate.plan_cluster_key(running), said, 4, 3):
        # These keep a deployment from choosing one of the keys.
        assert len({one.read_text() for one in files}) == 1 or all(
            map(type(marks[0]).exists, marks)
        )
    (key,) = set(bench.log())
    assert {(one.read_text(), one.stat().st_mode & 0o777) for one in files} == {(key, 0o400)}
    assert len(key) == 256
    assert key not in "".join(said)
    assert not any(one.exists() for one in marks)
    perform_successfully(rotate.plan_cluster_key(running))
    assert files[0].read_text() != key


def test_what_would_get_a_member_fenced_is_in_the_way(bench, running):
    for file, text, words in (
        ("node2/down", "", "node2 does not answer"),
        ("offline", "node3", "node3 is not in the cluster"),
        ("node2/bin/corosync", "echo \"Engine, version '3.0.3'\"", "since version 3.1"),
        ("node2/bin/corosync", "echo parse error; exit 8", "node2: parse error"),
        ("members", "node1 node2 node3 node4", "node4 is a further member"),
        ("node2/etc/corosync/corosync.conf", "edited", "corosync.conf differs"),
    ):
        bench.program(bench.nodes / file, text)
        assert words in rotate.plan_cluster_key(running).obstacles[0]
        if "/bin/" in file or text in {"", "node3"}:
            (bench.nodes / file).unlink()


@pytest.mark.parametrize("words", [["pair"], ["oneadmin", "--node", "node1"]])
def test_what_the_site_lacks_is_refused(bench, words):
    bench.b2ct("rotate", *words, code=2)


@pytest.mark.parametrize(
    ("role", "file"), [("cluster", "configure"), ("pair_heartbeat", "key"), ("drbd", "secret")]
)
def test_the_roles_look_first_for_the_file_of_an_unfinished_change(role, file):
    first = yaml.safe_load((collection_folder("roles") / role / f"tasks/{file}.yml").read_text())[0]
    assert rotate._SharedKey(None, (), role, "", 0).file == first["ansible.builtin.stat"]["path"]


@pytest.mark.main_path
@pytest.mark.parametrize("what", ["oneadmin", "cluster"])
def test_a_change_of_keys_that_cannot_end_is_given_up(bench, what):
    """A server outside of the site refuses the new key; the site has no cluster any more."""
    if what == "cluster":
        bench.put("node1", "var/lib/b2ct/next-key/cluster", "key")
        bench.b2ct("rotate", what, code=2)
    with bench.running() as running:
        running.job("rotate", what).at("a step")
    bench.b2ct("give-up")
    assert not bench.unfinished()


def test_but_not_while_members_may_have_different_keys(bench):
    add_cluster(bench)
    bench.put("node1", "var/lib/b2ct/next-key/cluster", "key")
    assert "may use the new key already" in bench.b2ct("give-up", code=2).stdout


def change(running, role: str, digits: int = 40) -> Work:
    work = Work()
    key = rotate._SharedKey(running, ["node1"], role, role, digits)
    key.probe(work)
    work.steps += key.wrap_steps(key.step("Write it", "write"))
    return work


@pytest.mark.main_path
def test_drbd_gets_its_secret_and_does_not_show_it(bench, running):
    secret = bench.put("node1", "etc/b2ct/ha/drbd.secret", f"{OLD}\n")
    own = bench.put("node1", "etc/drbd.d/one.res", VOLUME.format("one", OLD))
    foreign = bench.put("node1", "etc/drbd.d/other.res", VOLUME.format("other", "theirs"))
    fails = "[ $1 = cstate ] || { echo no memory; grep secret /etc/drbd.d/$2.res; exit 1; }"
    bench.program(bench.nodes / "bin/drbdadm", f"#!/bin/sh\n{fails}\n")
    work = change(running, "drbd")
    work.perform()
    assert work.problems == ["node1: cannot write it: no memory drbdadm adjust one has failed"]
    bench.program(bench.nodes / "bin/drbdadm", '#!/bin/sh\necho "$*" >>$NODES/log\n')
    perform_successfully(change(running, "drbd"))
    assert bench.log() == ["cstate one", "adjust one"]
    assert secret.read_text() != f"{OLD}\n"
    assert own.read_text() == VOLUME.format("one", secret.read_text().strip())
    assert own.stat().st_mode & 0o777 == 0o600
    assert foreign.read_text() == VOLUME.format("other", "theirs")


def test_munge_gets_its_key_only_while_no_worker_runs(bench, running, tmp_path):
    ssh = tmp_path / "bin/ssh"
    bench.put("node1", "sbin/b2ct-batch")
    ssh.write_text(
        ssh.read_text().replace("PATH=", "mount -n --bind sbin /usr/local/sbin && PATH=")
    )
    key = bench.put("node1", "etc/munge/munge.key", OLD)
    key.chmod(0o400)
    template = collection_folder("roles") / "batch/templates/worker.cloud-config.j2"
    settings = bench.put("node1", "etc/b2ct/batch/w.cloud-config", template.read_text())
    nodes = "NodeName=w-1 CPUs=1 State=IDLE+CLOUD+POWERED_DOWN X=1\nNodeName=w-2 A=1 State={} X=1"
    scontrol = bench.nodes / "bin/scontrol"
    bench.program(scontrol, f"#!/bin/sh\necho '{nodes.format('ALLOCATED+CLOUD')}'")
    assert "scontrol update nodename=w-2 " in change(running, "batch").obstacles[0]
    bench.program(scontrol, f"#!/bin/sh\necho '{nodes.format('IDLE+CLOUD+POWERING_DOWN')}'")
    perform_successfully(change(running, "batch", 256))
    assert (key.stat().st_size, key.stat().st_mode & 0o777) == (256, 0o400)
    encoded = base64.b64encode(key.read_bytes()).decode()
    assert settings.read_text() == template.read_text().replace(
        "{{ __batch_key.content }}", encoded
    )


@pytest.mark.parametrize(
    ("engine", "said", "step"),
    [
        ("pacemaker", {}, "Write it to Corosync's file"),
        ("heartbeat", {}, "Stop Heartbeat on the standby, control1"),
        # After an interruption: to stop the other one would stop the services.
        ("heartbeat", {"control2": "stopped\nbegun"}, "Stop Heartbeat on the standby, control2"),
    ],
)
def test_a_pair_must_be_whole_unless_its_change_was_begun(bench, monkeypatch, engine, said, step):
    data = yaml.safe_load(PAIR)
    data["ha"]["engine"] = engine
    bench.write(bench.folder / "site.yml", yaml.safe_dump(data))
    state = SimpleNamespace(active=SimpleNamespace(name="control2"), problems=["it is outdated"])
    monkeypatch.setattr("b2ct.clusters.pair.query_pair_status", lambda _: state)
    monkeypatch.setattr(rotate, "cluster_problems", lambda *_: [])
    monkeypatch.setattr(
        RemoteHosts, "run", lambda _, name, *__, **___: CommandResult(0, said.get(name, ""))
    )
    with bench.running() as running:
        work = rotate.plan_pair_keys(running)
    assert work.obstacles == ([] if said else ["it is outdated"])
    assert work.steps[1].title == step
    assert "Give it to the volumes" in work.as_text()

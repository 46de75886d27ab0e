"""Test ``b2ct rotate`` for cluster keys; tests/lab/test_members.py runs the real programs."""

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

OLD_KEY = "0ld" * 13
#: A fake corosync-cfgtool: a reload logs the keys that the members would read from their files.
FAKE_RELOAD = "#!/bin/sh\ncat $NODES/node?/etc/corosync/authkey | fold -w256 | uniq >>$NODES/log\n"
DRBD_RESOURCE = (
    'resource {0} {{\n  net {{\n    cram-hmac-alg sha256;\n    shared-secret "{1}";\n  }}\n}}\n'
)


@pytest.fixture
def running_cluster(bench, failing_checks):
    """Yield the opened site, with a fake Corosync cluster whose members have the old key."""
    make_etc_writable(bench)
    add_cluster(bench)
    for name in ("corosync", "corosync-cmapctl", "systemctl"):
        bench.program(bench.nodes / "bin" / name, "#!/bin/sh\n")
    bench.program(bench.nodes / "bin/corosync-cfgtool", FAKE_RELOAD)
    for name in HYPERVISORS:
        bench.put(name, "etc/corosync/authkey", OLD_KEY)
        bench.put(name, "etc/corosync/corosync.conf")
    with bench.running() as opened_site:
        yield opened_site


@pytest.mark.slow
def test_corosync_reloads_only_when_all_members_have_same_key(bench, running_cluster):
    """The rotation is killed and resumed repeatedly; each reload logs the members' keys.

    So the log must have one key only. That key must never appear in b2ct's output.
    """
    outputs = []
    key_files = [bench.nodes / name / "etc/corosync/authkey" for name in HYPERVISORS]
    next_key_files = [bench.nodes / name / "var/lib/b2ct/next-key/cluster" for name in HYPERVISORS]
    for _ in kill_and_resume(lambda: rotate.plan_cluster_key(running_cluster), outputs, 4, 3):
        # While the keys differ, the next-key files stop a deployment from picking one of them.
        assert len({file.read_text() for file in key_files}) == 1 or all(
            map(type(next_key_files[0]).exists, next_key_files)
        )
    (key,) = set(bench.log())
    assert {(file.read_text(), file.stat().st_mode & 0o777) for file in key_files} == {(key, 0o400)}
    assert len(key) == 256
    assert key not in "".join(outputs)
    assert not any(file.exists() for file in next_key_files)
    perform_successfully(rotate.plan_cluster_key(running_cluster))
    assert key_files[0].read_text() != key


def test_rotation_is_refused_if_it_could_get_a_member_fenced(bench, running_cluster):
    """Each row is a file that simulates a fault, its text, and the expected first obstacle."""
    for file, text, message in (
        ("node2/down", "", "node2 does not answer"),
        ("offline", "node3", "node3 is not in the cluster"),
        ("node2/bin/corosync", "echo \"Engine, version '3.0.3'\"", "since version 3.1"),
        ("node2/bin/corosync", "echo parse error; exit 8", "node2: parse error"),
        ("members", "node1 node2 node3 node4", "node4 is a further member"),
        ("node2/etc/corosync/corosync.conf", "edited", "corosync.conf differs"),
    ):
        bench.program(bench.nodes / file, text)
        assert message in rotate.plan_cluster_key(running_cluster).obstacles[0]
        if "/bin/" in file or text in {"", "node3"}:
            (bench.nodes / file).unlink()


@pytest.mark.parametrize("arguments", [["pair"], ["oneadmin", "node1"]])
def test_rotate_refuses_missing_ha_pair_and_inapplicable_option(bench, arguments):
    bench.b2ct("rotate", *arguments, code=2)


@pytest.mark.parametrize(
    ("role", "task_file"), [("cluster", "configure"), ("pair_heartbeat", "key"), ("drbd", "secret")]
)
def test_roles_first_check_for_key_file_of_unfinished_rotation(role, task_file):
    """Each role's first task must look for the same next-key file that ``b2ct rotate`` writes."""
    first_task = yaml.safe_load(
        (collection_folder("roles") / role / f"tasks/{task_file}.yml").read_text()
    )[0]
    assert rotate._SharedKey(None, (), role, "", 0).file == first_task["b2ct.cloud.stat"]["path"]


@pytest.mark.main_path
@pytest.mark.parametrize("key_kind", ["oneadmin", "cluster"])
def test_rotation_that_cannot_finish_can_be_given_up(bench, key_kind):
    """Either a server outside the site refuses the new key, or the cluster no longer exists."""
    if key_kind == "cluster":
        bench.put("node1", "var/lib/b2ct/next-key/cluster", "key")
        bench.b2ct("rotate", key_kind, code=2)
    with bench.running() as running_site:
        running_site.job("rotate", key_kind).at("a step")
    bench.b2ct("give-up")
    assert not bench.unfinished()


def test_give_up_is_refused_while_members_may_have_different_keys(bench):
    """The next-key file on node1 shows that a rotation of the Corosync key has begun."""
    add_cluster(bench)
    bench.put("node1", "var/lib/b2ct/next-key/cluster", "key")
    assert "may use the new key already" in bench.b2ct("give-up", code=2).stdout


def plan_key_change(running, role: str, digits: int = 40) -> Work:
    """Return an operation that writes a new key of this role on node1."""
    operation = Work()
    key = rotate._SharedKey(running, ["node1"], role, role, digits)
    key.probe(operation)
    operation.steps += key.wrap_steps(key.step("Write it", "write"))
    return operation


@pytest.mark.main_path
def test_drbd_secret_is_replaced_and_never_shown_in_errors(bench, running_cluster):
    """The first drbdadm fails and prints the secret. The foreign resource stays unchanged."""
    secret_file = bench.put("node1", "etc/b2ct/ha/drbd.secret", f"{OLD_KEY}\n")
    b2ct_resource = bench.put("node1", "etc/drbd.d/one.res", DRBD_RESOURCE.format("one", OLD_KEY))
    other_resource = bench.put(
        "node1", "etc/drbd.d/other.res", DRBD_RESOURCE.format("other", "theirs")
    )
    failing_script = (
        "[ $1 = cstate ] || { echo no memory; grep secret /etc/drbd.d/$2.res; exit 1; }"
    )
    bench.program(bench.nodes / "bin/drbdadm", f"#!/bin/sh\n{failing_script}\n")
    operation = plan_key_change(running_cluster, "drbd")
    operation.perform()
    assert operation.problems == ["node1: cannot write it: no memory drbdadm adjust one has failed"]
    bench.program(bench.nodes / "bin/drbdadm", '#!/bin/sh\necho "$*" >>$NODES/log\n')
    perform_successfully(plan_key_change(running_cluster, "drbd"))
    assert bench.log() == ["cstate one", "adjust one"]
    assert secret_file.read_text() != f"{OLD_KEY}\n"
    assert b2ct_resource.read_text() == DRBD_RESOURCE.format("one", secret_file.read_text().strip())
    assert b2ct_resource.stat().st_mode & 0o777 == 0o600
    assert other_resource.read_text() == DRBD_RESOURCE.format("other", "theirs")


def test_munge_gets_its_key_only_while_no_worker_runs(bench, running_cluster, tmp_path):
    """The allocated Slurm worker w-2 blocks the change; the key also goes into cloud-config."""
    ssh = tmp_path / "bin/ssh"
    bench.put("node1", "sbin/b2ct-batch")
    ssh.write_text(
        ssh.read_text().replace("PATH=", "mount -n --bind sbin /usr/local/sbin && PATH=")
    )
    key_file = bench.put("node1", "etc/munge/munge.key", OLD_KEY)
    key_file.chmod(0o400)
    template = collection_folder("roles") / "batch/templates/worker.cloud-config.j2"
    cloud_config = bench.put("node1", "etc/b2ct/batch/w.cloud-config", template.read_text())
    scontrol_output = (
        "NodeName=w-1 CPUs=1 State=IDLE+CLOUD+POWERED_DOWN X=1\nNodeName=w-2 A=1 State={} X=1"
    )
    scontrol = bench.nodes / "bin/scontrol"
    bench.program(scontrol, f"#!/bin/sh\necho '{scontrol_output.format('ALLOCATED+CLOUD')}'")
    assert "scontrol update nodename=w-2 " in plan_key_change(running_cluster, "batch").obstacles[0]
    bench.program(
        scontrol, f"#!/bin/sh\necho '{scontrol_output.format('IDLE+CLOUD+POWERING_DOWN')}'"
    )
    perform_successfully(plan_key_change(running_cluster, "batch", 256))
    assert (key_file.stat().st_size, key_file.stat().st_mode & 0o777) == (256, 0o400)
    encoded = base64.b64encode(key_file.read_bytes()).decode()
    assert cloud_config.read_text() == template.read_text().replace(
        "{{ __batch_key.content }}", encoded
    )


@pytest.mark.parametrize(
    ("engine", "output_by_node", "step_title"),
    [
        ("pacemaker", {}, "Write it to Corosync's file"),
        ("heartbeat", {}, "Stop Heartbeat on the standby, control1"),
        # After an interruption, control2 is already stopped; stopping control1 would stop the
        # services.
        ("heartbeat", {"control2": "stopped\nbegun"}, "Stop Heartbeat on the standby, control2"),
    ],
)
def test_ha_pair_must_be_healthy_unless_rotation_is_resumed(
    bench, monkeypatch, engine, output_by_node, step_title
):
    """The pair always has a problem; "begun" in a node's probe output marks a resumed rotation."""
    data = yaml.safe_load(PAIR)
    data["ha"]["engine"] = engine
    bench.write(bench.folder / "site.yml", yaml.safe_dump(data))
    ha_status = SimpleNamespace(
        active=SimpleNamespace(name="control2"), problems=["it is outdated"]
    )
    monkeypatch.setattr("b2ct.clusters.pair.query_pair_status", lambda _: ha_status)
    monkeypatch.setattr(rotate, "cluster_problems", lambda *_: [])
    monkeypatch.setattr(
        RemoteHosts,
        "run",
        lambda _, name, *__, **___: CommandResult(0, output_by_node.get(name, "")),
    )
    with bench.running() as running_site:
        operation = rotate.plan_pair_keys(running_site)
    assert operation.obstacles == ([] if output_by_node else ["it is outdated"])
    assert operation.steps[1].title == step_title
    assert "Give it to the volumes" in operation.as_text()

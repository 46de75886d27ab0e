"""`b2ct node remove`, against the double of oned. tests/lab/test_members.py has a real cluster."""

from __future__ import annotations

import contextlib
import json
import subprocess

import pytest

from b2ct.errors import B2ctError
from b2ct.load import read_site
from b2ct.load.without import without_node
from b2ct.maintain.evacuation.remove import remove
from b2ct.maintain.work import Step
from tests.support.maintain.fixtures import MIGRATION_OPTIONS, Killed
from tests.support.maintain.keys import add_cluster, generate_ssh_key
from tests.support.maintain.node_removal import removal_bench
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import BASE

__all__ = ["removal_bench"]  # for pytest

pytestmark = pytest.mark.integration

SECRETS = {
    "var/lib/one/.ssh/id_rsa": "s3cret",
    "var/lib/one/.one/one_auth": "s3cret",
    "etc/one/oned.conf": 'DB = [ PASSWD = "s3cret" ]\n',
    "etc/b2ct/tls/libvirt/key.pem": "s3cret",
    "etc/b2ct/tls/libvirt/service.json": "{}",
    "etc/b2ct/fence/node1.json": "s3cret",
    "var/lib/one/.ssh/authorized_keys": "# BEGIN b2ct: the front-ends of this site\ns3cret\n"
    "# END b2ct: the front-ends of this site\n",
}


def refused(running, name, *, dead=False):
    work = remove(running, name, MIGRATION_OPTIONS, dead=dead)
    assert work.obstacles
    return f"{work.as_text()}{work.remedy}"


@pytest.mark.slow
def test_a_kill_after_each_step_leaves_no_trace_in_the_end(removal_bench):
    key = generate_ssh_key(removal_bench.nodes / "key")
    machine = removal_bench.stage.add_vm("node3")
    for file, text in SECRETS.items():
        removal_bench.put("node3", file, text)
    disk = removal_bench.put("node3", "var/lib/one/datastores/0/7/disk.0", "data")
    board = removal_bench.put("control1", "etc/b2ct/fence/node3.json")
    other = removal_bench.put("control1", "etc/b2ct/fence/earlier.json")
    stay = f"10.20.0.22 {key}\n*.example.org {key}\n@cert-authority node3 {key}\n"
    lists = [
        removal_bench.ordered_nodes,
        removal_bench.put("control1", "var/root/.ssh/known_hosts"),
    ]
    for file in lists:
        file.write_text(f"10.20.0.23 {key}\n")
        subprocess.run(["ssh-keygen", "-Hf", file], check=True, capture_output=True)
        file.write_text(f"{stay}{file.read_text()}node3.example.org {key}\n")

    def killed():
        raise Killed

    seen = set()
    with contextlib.ExitStack() as stack:
        listed = stack.enter_context(removal_bench.running())
        while True:
            gone = "node3" not in (removal_bench.folder / "site.yml").read_text()
            running = stack.enter_context(removal_bench.running()) if gone else listed
            work = remove(running, "node3", MIGRATION_OPTIONS, dead=False)
            if [step.title for step in work.steps] == ["Check the site"]:
                work.perform()
                work = remove(running, "node3", MIGRATION_OPTIONS, dead=False)
                break
            new = next(one for one in work.steps if one.title.split()[0] not in seen)
            seen.add(new.title.split()[0])
            work.steps.insert(work.steps.index(new) + 1, Step("", killed, read_only=True))
            with pytest.raises(Killed):
                work.perform()
    assert len(seen) == 9
    assert "nothing in the site knows node3" in work.notes[0]
    assert removal_bench.stage.vm_placements()[machine] in {
        ("node1", "RUNNING"),
        ("node2", "RUNNING"),
    }
    assert removal_bench.stage.host("node3") is None
    assert set(removal_bench.deployed) == {("control1", "node1", "node2")}
    assert [file.read_text() for file in lists] == [stay, stay]
    assert (board.exists(), other.exists(), disk.read_text()) == (False, True, "data")
    found = subprocess.run(
        ["grep", "-r", "s3cret", removal_bench.nodes], capture_output=True, check=False
    )
    assert not found.stdout


def test_what_cannot_go_is_named_before_anything_moves(removal_bench):
    removal_bench.stage.add_vm("node3")
    removal_bench.stage.add_vm("node3", 20)
    before = (removal_bench.folder / "site.yml").read_text(), removal_bench.stage.vm_placements()
    assert "in the way: VM 1" in removal_bench.b2ct("node remove", "node3", code=2).output
    assert (
        (removal_bench.folder / "site.yml").read_text(),
        removal_bench.stage.vm_placements(),
    ) == before
    assert (removal_bench.stage.host_statuses(), removal_bench.deployed, removal_bench.log()) == (
        {},
        [],
        [],
    )


@pytest.mark.lab
def test_what_the_site_needs_is_in_the_way(removal_bench):
    add_cluster(removal_bench)
    removal_bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node1", "node2"]}
    removal_bench.save()
    removal_bench.program(
        removal_bench.nodes / "bin/mariadb", "#!/bin/sh\nprintf 'state\\tDonor/Desynced'"
    )
    removal_bench.write(removal_bench.nodes / "offline", "node2")
    with removal_bench.running() as running:
        assert "control1 is the first control node" in refused(running, "control1")
        assert "2 votes give no majority" in refused(running, "node2")
        said = refused(running, "node3")
        assert "the database on node1 is not in step with Galera" in said
        assert "node2 is not in the cluster" in said
        removal_bench.put("node2", "down")
        assert "node2 does not answer" in refused(running, "node3")
        with pytest.raises(B2ctError, match="unknown node"):
            refused(running, "../node3")


@pytest.mark.main_path
def test_a_hypervisor_that_was_never_deployed_has_no_libvirt_to_ask(removal_bench):
    removal_bench.program(removal_bench.nodes / "node3/bin/virsh", "#!/bin/sh\nexit 127\n")
    assert "node3 cannot be asked" in removal_bench.b2ct("node remove", "node3", code=1).stdout
    removal_bench.stage.host("node3")["name"] = "node9"
    removal_bench.b2ct("node remove", "node3")


def test_a_node_of_the_pair_stays(removal_bench):
    removal_bench.write(removal_bench.folder / "site.yml", PAIR)
    name = read_site(removal_bench.folder).site.ha_nodes[1]
    with removal_bench.running() as running:
        assert (
            "in the failover pair"
            in remove(running, name, MIGRATION_OPTIONS, dead=True).obstacles[0]
        )


@pytest.mark.slow
def test_a_dead_node_needs_a_consent_and_must_be_dead(removal_bench):
    removal_bench.stage.share_disks()
    machine = removal_bench.stage.add_vm("node3", state="unknown")
    with removal_bench.running() as running:
        assert "node3 answers, so it is not dead" in refused(running, "node3", dead=True)
        removal_bench.put("node3", "down")
        assert "add --is-off" in refused(running, "node3")
        assert "OpenNebula still uses node3" in refused(running, "node3", dead=True)
    removal_bench.stage.host("node3").update(name="node9", status=1)
    assert "add --is-off" in removal_bench.b2ct("node remove", "node9", code=2).stderr
    removal_bench.stage.host("node9")["name"] = "node3"
    done = json.loads(removal_bench.b2ct("node remove", "node3", "--is-off", "--json").stdout)
    assert "keys of the site" in done["notes"][-1]
    assert removal_bench.stage.vm_placements()[machine][0] != "node3"
    assert removal_bench.stage.host("node3") is None


@pytest.mark.lab
def test_an_anchor_is_left_to_the_admin_and_the_second_run_ends_the_work(removal_bench):
    file = removal_bench.folder / "site.yml"
    plain = file.read_text()
    head, _, rest = plain.rpartition("  node2:\n    roles:\n    - hypervisor\n")
    own, _, last = rest.partition("  node3:\n    roles:\n    - hypervisor\n")
    anchored = f"{head}  node2:\n    roles: &roles [hypervisor]\n{own}"
    file.write_text(f"{anchored}  node3:\n    roles: *roles\n{last}")
    line = head.count("\n") + 1
    assert f"site.yml:{line}" in removal_bench.b2ct("node remove", "node2", code=1).stdout
    assert not removal_bench.deployed
    file.write_text(f"{head}  node3:\n    roles: [hypervisor]\n{last}")
    removal_bench.b2ct("node remove", "node2")
    assert removal_bench.deployed == [("control1", "node1", "node3")]


NEW = "{roles: [hypervisor], hardware: box, serial: SN0009, addresses: {service: 10.20.0.29},"
NEW += (
    ' macs: {eno1: "52:54:00:00:09:01", ens1f0: "52:54:00:00:09:02", ens1f1: "52:54:00:00:09:03"}}'
)
NFS = "nfs:\n  data:\n    source: filer.example.org:/a\n    mount: /srv/a\n    nodes:"


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "rest",
    [
        "",
        "\n# the cloud\nopennebula: {version: '7.4'}  # new\n",
        "opennebula:\n  version: '7.4'\n«  hosts:\n    gone: {status: disabled}\n»",
        "«opennebula:\n  hosts:\n    gone:\n      # why\n\n      status: disabled\n»",
        "opennebula:\n  hosts: {«gone: {status: disabled}, »node1: {status: disabled}}\n",
        f"{NFS} [node1«, gone»]  # both\n",
        f"{NFS}\n«    - gone  # old\n»    - node1\n",
        f"{NFS} [\n«      gone,\n»      node1]\n",
    ],
)
def test_only_the_entries_of_the_node_leave_the_text(tmp_path, rest, newline):
    """What is «marked» goes."""
    marked = f"{BASE}  # rack 2\n«  gone:  # its port\n    {NEW}\n»{rest}"
    file = tmp_path / "site.yml"
    file.write_text(marked.replace("«", "").replace("»", ""), newline=newline)
    kept = "".join(part.rpartition("»")[2] for part in marked.split("«"))
    assert without_node(file, "gone").text.decode() == kept.replace("\n", newline)


def test_the_last_node_of_a_list_is_reported_because_no_list_means_all(tmp_path):
    file = tmp_path / "site.yml"
    file.write_text(text := f"{BASE}  gone: {NEW}\n{NFS} [gone]\n")
    (problem,) = without_node(file, "gone").problems
    assert (problem.line, problem.message[-19:]) == (text.count("\n"), "unknown node 'gone'")

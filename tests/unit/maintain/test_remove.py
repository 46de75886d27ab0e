"""Test ``b2ct node remove`` with the mock oned; tests/lab/test_members.py has a real cluster."""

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

SECRET_FILES = {
    "var/lib/one/.ssh/id_rsa": "s3cret",
    "var/lib/one/.one/one_auth": "s3cret",
    "etc/one/oned.conf": 'DB = [ PASSWD = "s3cret" ]\n',
    "etc/b2ct/tls/libvirt/key.pem": "s3cret",
    "etc/b2ct/tls/libvirt/service.json": "{}",
    "etc/b2ct/fence/node1.json": "s3cret",
    "var/lib/one/.ssh/authorized_keys": "# BEGIN b2ct: the front-ends of this site\ns3cret\n"
    "# END b2ct: the front-ends of this site\n",
}


def refusal_text(running, name, *, dead=False):
    """Plan a removal, assert that it has obstacles, and return its text and remedy."""
    operation = remove(running, name, MIGRATION_OPTIONS, dead=dead)
    assert operation.obstacles
    return f"{operation.as_text()}{operation.remedy}"


@pytest.mark.slow
def test_removal_killed_after_each_step_leaves_no_trace_of_node(removal_bench):
    """Each run is killed one step later, until all nine steps are done.

    node3's host, known_hosts entries (also hashed ones), fence file and secrets are gone. Its VM
    has moved, and its disk files and other nodes' entries remain.
    """
    key = generate_ssh_key(removal_bench.nodes / "key")
    vm_id = removal_bench.stage.add_vm("node3")
    for file, text in SECRET_FILES.items():
        removal_bench.put("node3", file, text)
    disk = removal_bench.put("node3", "var/lib/one/datastores/0/7/disk.0", "data")
    node3_fence_file = removal_bench.put("control1", "etc/b2ct/fence/node3.json")
    other_fence_file = removal_bench.put("control1", "etc/b2ct/fence/earlier.json")
    unrelated_entries = f"10.20.0.22 {key}\n*.example.org {key}\n@cert-authority node3 {key}\n"
    known_hosts_files = [
        removal_bench.known_hosts,
        removal_bench.put("control1", "var/root/.ssh/known_hosts"),
    ]
    for file in known_hosts_files:
        file.write_text(f"10.20.0.23 {key}\n")
        subprocess.run(["ssh-keygen", "-Hf", file], check=True, capture_output=True)
        file.write_text(f"{unrelated_entries}{file.read_text()}node3.example.org {key}\n")

    def kill():
        raise Killed

    killed_after = set()
    with contextlib.ExitStack() as stack:
        site_with_node = stack.enter_context(removal_bench.running())
        while True:
            is_removed = "node3" not in (removal_bench.folder / "site.yml").read_text()
            running_site = (
                stack.enter_context(removal_bench.running()) if is_removed else site_with_node
            )
            operation = remove(running_site, "node3", MIGRATION_OPTIONS, dead=False)
            if [step.title for step in operation.steps] == ["Check the site"]:
                operation.perform()
                operation = remove(running_site, "node3", MIGRATION_OPTIONS, dead=False)
                break
            next_step = next(
                step for step in operation.steps if step.title.split()[0] not in killed_after
            )
            killed_after.add(next_step.title.split()[0])
            operation.steps.insert(
                operation.steps.index(next_step) + 1, Step("", kill, read_only=True)
            )
            with pytest.raises(Killed):
                operation.perform()
    assert len(killed_after) == 9
    assert "nothing in the site knows node3" in operation.notes[0]
    assert removal_bench.stage.vm_placements()[vm_id] in {
        ("node1", "RUNNING"),
        ("node2", "RUNNING"),
    }
    assert removal_bench.stage.host("node3") is None
    assert set(removal_bench.deployments) == {("control1", "node1", "node2")}
    assert [file.read_text() for file in known_hosts_files] == [
        unrelated_entries,
        unrelated_entries,
    ]
    assert (node3_fence_file.exists(), other_fence_file.exists(), disk.read_text()) == (
        False,
        True,
        "data",
    )
    grep_result = subprocess.run(
        ["grep", "-r", "s3cret", removal_bench.nodes], capture_output=True, check=False
    )
    assert not grep_result.stdout


def test_immovable_vm_blocks_removal_before_anything_changes(removal_bench):
    """The second VM needs 20 GiB, and no host has more than 16."""
    removal_bench.stage.add_vm("node3")
    removal_bench.stage.add_vm("node3", 20)
    before = (removal_bench.folder / "site.yml").read_text(), removal_bench.stage.vm_placements()
    assert "in the way: VM 1" in removal_bench.b2ct("node remove", "node3", code=2).output
    assert (
        (removal_bench.folder / "site.yml").read_text(),
        removal_bench.stage.vm_placements(),
    ) == before
    assert (
        removal_bench.stage.host_statuses(),
        removal_bench.deployments,
        removal_bench.log(),
    ) == ({}, [], [])


@pytest.mark.lab
def test_removal_is_refused_if_it_endangers_front_end_or_quorum(removal_bench):
    """Galera is out of sync, and node2 is offline in the cluster and later unreachable."""
    add_cluster(removal_bench)
    removal_bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node1", "node2"]}
    removal_bench.save()
    removal_bench.program(
        removal_bench.nodes / "bin/mariadb", "#!/bin/sh\nprintf 'state\\tDonor/Desynced'"
    )
    removal_bench.write(removal_bench.nodes / "offline", "node2")
    with removal_bench.running() as running_site:
        assert "control1 is the first control node" in refusal_text(running_site, "control1")
        assert "2 votes give no majority" in refusal_text(running_site, "node2")
        output = refusal_text(running_site, "node3")
        assert "the database on node1 is not in step with Galera" in output
        assert "node2 is not in the cluster" in output
        removal_bench.put("node2", "down")
        assert "node2 does not answer" in refusal_text(running_site, "node3")
        with pytest.raises(B2ctError, match="unknown node"):
            refusal_text(running_site, "../node3")


@pytest.mark.main_path
def test_missing_virsh_blocks_removal_only_if_host_is_in_oned(removal_bench):
    """Renaming the host in oned makes node3 a node that OpenNebula does not know."""
    removal_bench.program(removal_bench.nodes / "node3/bin/virsh", "#!/bin/sh\nexit 127\n")
    assert "node3 cannot be asked" in removal_bench.b2ct("node remove", "node3", code=1).stdout
    removal_bench.stage.host("node3")["name"] = "node9"
    removal_bench.b2ct("node remove", "node3")


def test_node_of_ha_pair_cannot_be_removed(removal_bench):
    removal_bench.write(removal_bench.folder / "site.yml", PAIR)
    name = read_site(removal_bench.folder).site.ha_nodes[1]
    with removal_bench.running() as running_site:
        assert (
            "in the failover pair"
            in remove(running_site, name, MIGRATION_OPTIONS, dead=True).obstacles[0]
        )


@pytest.mark.slow
def test_dead_node_is_removed_only_with_is_off_and_if_really_off(removal_bench):
    """``dead=True`` is ``--is-off``. Renamed to node9, the host stands for one not in site.yml."""
    removal_bench.stage.share_disks()
    vm_id = removal_bench.stage.add_vm("node3", state="unknown")
    with removal_bench.running() as running_site:
        assert "node3 answers, so it is not dead" in refusal_text(running_site, "node3", dead=True)
        removal_bench.put("node3", "down")
        assert "add --is-off" in refusal_text(running_site, "node3")
        assert "OpenNebula still uses node3" in refusal_text(running_site, "node3", dead=True)
    removal_bench.stage.host("node3").update(name="node9", status=1)
    assert "add --is-off" in removal_bench.b2ct("node remove", "node9", code=2).stderr
    removal_bench.stage.host("node9")["name"] = "node3"
    report = json.loads(removal_bench.b2ct("node remove", "node3", "--is-off", "--json").stdout)
    assert "keys of the site" in report["notes"][-1]
    assert removal_bench.stage.vm_placements()[vm_id][0] != "node3"
    assert removal_bench.stage.host("node3") is None


@pytest.mark.lab
def test_node_with_yaml_anchor_needs_manual_edit_then_rerun(removal_bench):
    """node3 uses an anchor in node2's entry, so b2ct cannot delete that entry by itself."""
    file = removal_bench.folder / "site.yml"
    original = file.read_text()
    head, _, tail = original.rpartition("  node2:\n    roles:\n    - hypervisor\n")
    node2_settings, _, node3_settings = tail.partition("  node3:\n    roles:\n    - hypervisor\n")
    anchored = f"{head}  node2:\n    roles: &roles [hypervisor]\n{node2_settings}"
    file.write_text(f"{anchored}  node3:\n    roles: *roles\n{node3_settings}")
    line = head.count("\n") + 1
    assert f"site.yml:{line}" in removal_bench.b2ct("node remove", "node2", code=1).stdout
    assert not removal_bench.deployments
    file.write_text(f"{head}  node3:\n    roles: [hypervisor]\n{node3_settings}")
    removal_bench.b2ct("node remove", "node2")
    assert removal_bench.deployments == [("control1", "node1", "node3")]


NODE_YAML = "{roles: [hypervisor], hardware: box, serial: SN0009, addresses: {service: 10.20.0.29},"
NODE_YAML += (
    ' macs: {eno1: "52:54:00:00:09:01", ens1f0: "52:54:00:00:09:02", ens1f1: "52:54:00:00:09:03"}}'
)
NFS = "nfs:\n  data:\n    source: filer.example.org:/a\n    mount: /srv/a\n    nodes:"


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "other_sections",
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
def test_without_node_deletes_only_that_nodes_entries(tmp_path, other_sections, newline):
    """The text between « and » must be deleted; everything else must stay as it is."""
    marked = f"{BASE}  # rack 2\n«  gone:  # its port\n    {NODE_YAML}\n»{other_sections}"
    file = tmp_path / "site.yml"
    file.write_text(marked.replace("«", "").replace("»", ""), newline=newline)
    expected = "".join(part.rpartition("»")[2] for part in marked.split("«"))
    assert without_node(file, "gone").text.decode() == expected.replace("\n", newline)


def test_last_node_of_a_list_is_reported_instead_of_deleted(tmp_path):
    """Deleting the list would change its meaning, since no list means all nodes."""
    file = tmp_path / "site.yml"
    file.write_text(text := f"{BASE}  gone: {NODE_YAML}\n{NFS} [gone]\n")
    (problem,) = without_node(file, "gone").problems
    assert (problem.line, problem.message[-19:]) == (text.count("\n"), "unknown node 'gone'")

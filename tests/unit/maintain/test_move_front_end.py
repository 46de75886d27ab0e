"""Test the procedure "Move the front-end to another server" of replace-and-remove-nodes.md.

The guide is in docs/guides. The test uses the real tar and SQLite, but no Ansible.
"""

from __future__ import annotations

import re
import shutil

import pytest

from b2ct.deploy.deployment import Deployment
from b2ct.deploy.results import Failure, Outcome, StageEnd
from b2ct.deploy.session import Session
from b2ct.maintain.site import RunningSite
from tests.support.maintain.restore import (
    DATASTORES,
    InMemoryBackup,
    RestoreSite,
    assert_files_restored,
)
from tests.support.pages import section

HOW_TO = section("guides/replace-and-remove-nodes.md", "Move the front-end to another server")


def test_only_work_left_undone_for_an_absent_node_is_a_note(bench, monkeypatch):
    """A failure that only mentions the absent node still stops the restore."""
    failed = Failure("base", "control1", "Any", "node2: no such file")
    undone = Failure("base", "node2", "Any", "it is not monitored")
    outcome = Outcome((StageEnd("base", 0, (failed,), unfinished=(undone,)),))
    monkeypatch.setattr(Session, "stages", lambda *_, **__: outcome)
    with bench.running() as running:
        problems = running.deploy(["base"], ["control1"], absent=["node2"])
    assert problems == ["control1: node2: no such file"]
    assert running.notes == ["node2: it is not monitored"]


@pytest.mark.slow
def test_the_new_front_end_has_the_ca_the_images_and_the_vm(bench, failing_checks, monkeypatch):
    """Follow the guide: back up control1, replace it by control2 in site.yml, restore.

    Before the restore, ``b2ct deploy`` must refuse, because node1 still has a VM.
    """
    assert re.findall(r"(?m)^ +b2ct (.*)", HOW_TO) == ["backup torino", "restore torino"]
    real_deploy = RunningSite.deploy
    del bench.data["nodes"]["node2"], bench.data["nodes"]["node3"]
    restore_site = RestoreSite(bench, monkeypatch)
    # Keep the real deploy, so that the restore's deployments still check for changed settings.
    monkeypatch.setattr(RunningSite, "deploy", real_deploy)
    monkeypatch.setattr(
        Session, "_read_nodes", lambda _, runner, __, sockets, full: Deployment(runner, sockets)
    )
    monkeypatch.setattr(Deployment, "run", lambda _, decision, __: (decision, Outcome(())))
    monkeypatch.setattr("b2ct.deploy.session.search_selected", lambda *_: None)
    for name in ("control2", "node1"):  # all fake nodes share the test host's name
        bench.write(bench.folder / f"host_vars/{name}.yml", 'base_hostname: ""\n')
    vm = restore_site.add_vm("node1")
    disk = bench.put("node1", f"{DATASTORES}/0/{vm}/disk.0", "a thesis")
    restore_site.save()

    bench._add_node("control2", "10.20.0.12")
    new_front_end = bench.nodes / "control2"
    for folder in ("domains", "var/log", "etc/alternatives"):
        shutil.copytree(restore_site.control / folder, new_front_end / folder, symlinks=True)
    for file in ("passwd", "group", "ld.so.cache"):
        shutil.copy(restore_site.control / "etc" / file, new_front_end / "etc")

    with bench.running() as running_site:
        fake_repository = InMemoryBackup(running_site)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: fake_repository)

    bench.put("control1", "down")
    restore_site.oned.world.pool("vm").clear()

    control_settings = bench.data["nodes"].pop("control1")
    bench.data["nodes"]["control2"] = control_settings | {"addresses": {"service": "10.20.0.12"}}
    bench.save()
    assert f"in use by VM {vm} on node1" in bench.b2ct("deploy", code=2).output

    restore_site.control = new_front_end
    restore_site.file = new_front_end / "var/lib/one/one.db"
    bench.put("control2", "var/lib/one/remotes/VERSION", "7.4.1\n")
    (new_front_end / DATASTORES).mkdir()
    bench.b2ct("restore")

    assert_files_restored(restore_site)
    assert restore_site.stage.vm_placements() == {vm: ("node1", "RUNNING")}
    assert not restore_site.locked_vm_ids()
    assert restore_site.allocate_held_vm() > vm
    assert disk.read_text() == "a thesis"
    bench.b2ct("deploy")

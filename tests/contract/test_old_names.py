"""Old names stand in one table, and each of them works."""

from __future__ import annotations

import dataclasses
import json
import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.clusters import fencing, pair, san, sbd
from b2ct.compat.old_names import OLD_NAMES, Kind, old_names, plain_aliases
from b2ct.inventory import inventory
from b2ct.load import load_site
from iso_builder import inspection, verification
from iso_builder.devices import BlockDevice
from tests.releases.interface import check_names

ROOT = Path(__file__).resolve().parents[2]
TOOL = runpy.run_path(str(ROOT / "tools/old-names"))
PRODUCT = ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")


def test_the_written_files_are_those_of_the_table() -> None:
    stale = [name for name, text in TOOL["files"]().items() if (ROOT / name).read_text() != text]
    assert stale == [], "run tools/old-names"
    assert set(TOOL["SECTIONS"]) == set(Kind)
    for role in {row.within for row in old_names(Kind.VARIABLE)}:
        first = yaml.safe_load((ROOT / f"roles/{role}/tasks/main.yml").read_text())[0]
        assert first["ansible.builtin.import_tasks"] == "old_names.yml"


def test_the_product_knows_only_today_s_names() -> None:
    """Names that are ordinary words, such as ``words``, cannot be searched for."""
    names = {row.old for row in OLD_NAMES if re.search(r"_|^Boot", row.old)}
    names -= {row.new for row in OLD_NAMES}
    pattern = re.compile(rf"(?<![\w-])({'|'.join(names)})\b")
    found = [
        f"{file.relative_to(ROOT)}: {name}"
        for folder in PRODUCT
        for file in (ROOT / folder).rglob("*")
        if file.is_file() and file.suffix != ".pyc" and file != ROOT / "b2ct/compat/old_names.py"
        for own in [file.read_text(errors="replace").partition(TOOL["MARK"])[0]]
        for name in pattern.findall(re.sub(r"(?m)^ *tags: .*", "", own))
    ]
    assert found == []


def test_each_old_tag_stands_beside_today_s() -> None:
    text = "".join(file.read_text() for file in ROOT.glob("playbooks/*.yml"))
    lists = [tags.split(", ") for tags in re.findall(r"tags: \[(.*)\]", text)]
    for old, new in plain_aliases(Kind.TAG).items():
        assert [old in tags for tags in lists] == [new in tags for tags in lists]


def test_old_keys_have_their_old_meaning() -> None:
    nodes = (pair.NodeStatus("a", engine="activating"), pair.NodeStatus("b", error="no route"))
    shown = pair.PairStatus("x", "heartbeat", "x", nodes).as_json()["nodes"]
    assert [(one["answers"], one["waits"]) for one in shown.values()] == [
        (True, True),
        (False, False),
    ]
    members = (san.MemberStatus("a"), san.MemberStatus("b", "no route"))
    devices = tuple(fencing.DeviceStatus("x", "x", "x", 1, "", one.error) for one in members)
    watched = tuple(sbd.SbdStatus(one.name, one.error) for one in members)
    fenced = fencing.FenceStatus("x", True, devices, watched).as_json()
    for rows in (
        san.SanStatus("x", members, ()).as_json()["members"],
        fenced["devices"],
        fenced["sbd"],
    ):
        assert [(one["answers"], one["said"]) for one in rows] == [(True, ""), (False, "no route")]


def test_old_checks_and_their_successors_exist() -> None:
    named = {(row.within, name) for row in old_names(Kind.CHECK) for name in (row.old, row.new)}
    assert named <= set(check_names())


def test_the_inventory_sets_what_playbooks_could_read() -> None:
    known = inventory(load_site(ROOT / "inventories/example"))
    hosts = known.host_variables
    passwords = "opennebula_objects_user_passwords"
    assert hosts["control1"]["opennebula_frontend_host_failure"] is True
    assert "opennebula_frontend_host_failure" not in hosts["node1"]
    assert passwords in known.site_variables
    needing = [
        host
        for host, variables in hosts.items()
        if any(passwords in need["variables"] for need in variables["precheck_secrets"])
    ]
    assert needing == ["control1", "control2"]


def test_python_is_called_as_it_was() -> None:
    from b2ct.inventory.ports import Ports

    assert Ports("squid", (3128,), ()).as_rule()["ports"] == ["3128"]
    fields = {one.name: None for one in dataclasses.fields(inspection.IsoReport)}
    del fields["boot_methods"]
    report = inspection.IsoReport(**fields, ways=(inspection.BootWay("BIOS", True, ""),))
    assert report.ways[0].name == report.boot_methods[0].name == "BIOS"
    change = verification.Change("own place noted anew")
    assert verification.FileChange("/isolinux.bin", False, change, 1).is_meant is True
    then = BlockDevice(*range(16))
    assert (then.logical_block, then.slot, then.by_id, then.by_path, then.swaps) == (
        10,
        "",
        11,
        (),
        15,
    )
    now = BlockDevice(*range(18))
    assert (now.slot, now.by_id, now.by_path, now.swaps, now.twins) == (11, 12, 13, 17, ())
    with pytest.raises(TypeError, match="missing"):
        BlockDevice("sda")


def test_a_lab_takes_the_input_by_its_old_name(monkeypatch: pytest.MonkeyPatch) -> None:
    from unittest.mock import MagicMock

    from b2ct.lab.lab import Lab

    run = MagicMock(return_value=subprocess.CompletedProcess([], 0, "", ""))
    monkeypatch.setattr(subprocess, "run", run)
    Lab.run(MagicMock(sudo_password=None), "node1", "cat", typed="text")
    assert run.call_args.kwargs["input"] == "text"


def _play(
    folder: Path, plays: list[dict[str, Any]], *words: str
) -> subprocess.CompletedProcess[str]:
    """Run plays with a copy of the roles that ends after the old variables, and prints today's."""
    roles = folder / "ansible_collections/b2ct/cloud/roles"
    for role in {*plain_aliases(Kind.ROLE), *(row.within for row in old_names(Kind.VARIABLE))}:
        shutil.copytree(ROOT / "roles" / role, roles / role)
        if role not in plain_aliases(Kind.ROLE):
            main = roles / role / "tasks/main.yml"
            show = {"debug": {"msg": "SEEN {{ lookup('vars', shown) | to_json }} END"}}
            main.write_text(yaml.safe_dump([yaml.safe_load(main.read_text())[0], show]))
    hosts = {f"host{number}": play.pop("inventory", None) for number, play in enumerate(plays)}
    given = {
        "pair_heartbeat_deadtime": 20,
        "opennebula_frontend_password": "x",
        "ansible_connection": "local",
    }
    (folder / "hosts.yml").write_text(yaml.safe_dump({"all": {"hosts": hosts, "vars": given}}))
    whole = [
        {"hosts": host, "gather_facts": False, **play}
        for host, play in zip(hosts, plays, strict=True)
    ]
    (folder / "play.yml").write_text(yaml.safe_dump(whole))
    return subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", "hosts.yml", "play.yml", *words],
        cwd=folder,
        env={**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(folder), "ANSIBLE_HOME": str(folder)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_old_roles_and_variables_in_somebody_s_own_playbook(tmp_path: Path) -> None:
    def play(role: str, shown: str, parameters: dict | None = None, **variables: object) -> dict:
        named = {"role": f"b2ct.cloud.{role}", **(parameters or {})}
        return {"vars": {"shown": shown, **variables}, "roles": [named]}

    dead = "pair_heartbeat_deadtime"
    fenced = "opennebula_frontend_fenced_hosts"
    front = "opennebula_frontend"
    switch = "opennebula_frontend_host_failure"
    pair_of = {"fence_nodes": {"peer": [], "node1": []}, f"{front}_failover_hosts": ["peer"]}
    both = {switch: True, fenced: ["node2"]}
    cases = [
        (play("heartbeat", dead), 20),
        (play("heartbeat", dead, heartbeat_deadtime=45), 45),
        (play("heartbeat", dead, {"heartbeat_deadtime": 46}), 46),
        (play("pair_heartbeat", dead, heartbeat_deadtime=47), 47),
        (play("control_ha", "pair_pacemaker_timeout"), 1800),
        (play("control_ha", "pair_pacemaker_units", control_ha_units=["a.service"]), ["a.service"]),
        (play(front, fenced, **{switch: False, fenced: ["node1"]}), []),
        (play(front, fenced, {switch: True}, **{fenced: ["node2"]}), ["node2"]),
        (play(front, fenced, **{switch: True}, **pair_of), ["node1"]),
        # The site's inventory sets both names, and the list decides.
        (play(front, fenced, **pair_of) | {"inventory": {switch: True, fenced: []}}, []),
        (play(front, fenced, **{fenced: []}, **pair_of) | {"inventory": both}, []),
        (play(front, fenced, **pair_of) | {"inventory": both}, ["node2"]),
    ]
    wrong = play("pair_heartbeat", dead, heartbeat_deadtime="soon")
    done = _play(
        tmp_path, [*(one for one, _ in cases), wrong], "-e", '{"control_ha_timeout": 1800}'
    )
    seen = [
        json.loads(text.replace('\\"', '"')) for text in re.findall("SEEN (.*) END", done.stdout)
    ]
    assert seen == [value for _, value in cases], done.stdout[-2000:] + done.stderr
    assert "unable to convert to int" in done.stdout

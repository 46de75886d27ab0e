"""Deprecated names are listed in a single table, and each of them still works."""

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
OLD_NAMES_TOOL = runpy.run_path(str(ROOT / "tools/old-names"))
PRODUCT_DIRS = ("b2ct", "iso_builder", "kickstart_templates", "playbooks", "plugins", "roles")


def test_files_generated_from_old_names_table_are_up_to_date() -> None:
    """A role with deprecated variables must also import the generated old_names.yml first."""
    stale = [
        name
        for name, text in OLD_NAMES_TOOL["files"]().items()
        if (ROOT / name).read_text() != text
    ]
    assert stale == [], "run tools/old-names"
    assert set(OLD_NAMES_TOOL["SECTIONS"]) == set(Kind)
    for role in {row.within for row in old_names(Kind.VARIABLE)}:
        first_task = yaml.safe_load((ROOT / f"roles/{role}/tasks/main.yml").read_text())[0]
        assert first_task["ansible.builtin.import_tasks"] == "old_names.yml"


def test_product_code_uses_no_old_name() -> None:
    """Deprecated names appear only in their table, in generated text and in Ansible tags.

    Old names that are ordinary English words cannot be searched for, and are skipped.
    """
    deprecated = {row.old for row in OLD_NAMES if re.search(r"_|^Boot", row.old)}
    deprecated -= {row.new for row in OLD_NAMES}
    pattern = re.compile(rf"(?<![\w-])({'|'.join(deprecated)})\b")
    offenders = [
        f"{file.relative_to(ROOT)}: {name}"
        for folder in PRODUCT_DIRS
        for file in (ROOT / folder).rglob("*")
        if file.is_file() and file.suffix != ".pyc" and file != ROOT / "b2ct/compat/old_names.py"
        for handwritten in [file.read_text(errors="replace").partition(OLD_NAMES_TOOL["MARK"])[0]]
        for name in pattern.findall(re.sub(r"(?m)^ *tags: .*", "", handwritten))
    ]
    assert offenders == []


def test_each_old_tag_appears_wherever_its_new_tag_does() -> None:
    text = "".join(file.read_text() for file in ROOT.glob("playbooks/*.yml"))
    tag_lists = [tags.split(", ") for tags in re.findall(r"tags: \[(.*)\]", text)]
    for old, new in plain_aliases(Kind.TAG).items():
        assert [old in tags for tags in tag_lists] == [new in tags for tags in tag_lists]


def test_old_json_status_keys_keep_their_meaning() -> None:
    """The status JSON keeps the deprecated keys ``answers``, ``waits`` and ``said``.

    They mean: the node is reachable, its HA engine is still activating, and the error text. Node a
    is reachable and node b is not.
    """
    nodes = (pair.NodeStatus("a", engine="activating"), pair.NodeStatus("b", error="no route"))
    nodes_json = pair.PairStatus("x", "heartbeat", "x", nodes).as_json()["nodes"]
    assert [(node["answers"], node["waits"]) for node in nodes_json.values()] == [
        (True, True),
        (False, False),
    ]
    members = (san.MemberStatus("a"), san.MemberStatus("b", "no route"))
    devices = tuple(fencing.DeviceStatus("x", "x", "x", 1, "", member.error) for member in members)
    sbd_statuses = tuple(sbd.SbdStatus(member.name, member.error) for member in members)
    fence_json = fencing.FenceStatus("x", True, devices, sbd_statuses).as_json()
    for rows in (
        san.SanStatus("x", members, ()).as_json()["members"],
        fence_json["devices"],
        fence_json["sbd"],
    ):
        assert [(row["answers"], row["said"]) for row in rows] == [(True, ""), (False, "no route")]


def test_old_checks_and_their_successors_exist() -> None:
    """A renamed check of `b2ct verify` is still known under both its old and its new name."""
    listed_checks = {
        (row.within, name) for row in old_names(Kind.CHECK) for name in (row.old, row.new)
    }
    assert listed_checks <= set(check_names())


def test_inventory_still_sets_old_variables_for_user_playbooks() -> None:
    """Both variables are deprecated, but an admin's own playbooks may still read them."""
    generated = inventory(load_site(ROOT / "inventories/example"))
    hostvars = generated.host_variables
    passwords_var = "opennebula_objects_user_passwords"
    assert hostvars["control1"]["opennebula_frontend_host_failure"] is True
    assert "opennebula_frontend_host_failure" not in hostvars["node1"]
    assert passwords_var in generated.site_variables
    hosts_with_secret = [
        host
        for host, variables in hostvars.items()
        if any(passwords_var in secret["variables"] for secret in variables["precheck_secrets"])
    ]
    assert hosts_with_secret == ["control1", "control2"]


def test_python_api_accepts_old_names_and_argument_order() -> None:
    """The old import path of ``Ports``, and ``ways``, ``BootWay`` and ``is_meant`` still work.

    ``BlockDevice`` accepts its old 16 positional arguments as well as 18, which add ``slot`` and
    ``by_path``. Each argument's value is its position, which shows the field that it ends up in.
    """
    from b2ct.inventory.ports import Ports

    assert Ports("squid", (3128,), ()).as_rule()["ports"] == ["3128"]
    fields = {field.name: None for field in dataclasses.fields(inspection.IsoReport)}
    del fields["boot_methods"]
    report = inspection.IsoReport(**fields, ways=(inspection.BootWay("BIOS", True, ""),))
    assert report.ways[0].name == report.boot_methods[0].name == "BIOS"
    change = verification.Change("own place noted anew")
    assert verification.FileChange("/isolinux.bin", False, change, 1).is_meant is True
    old_style = BlockDevice(*range(16))
    assert (
        old_style.logical_block,
        old_style.slot,
        old_style.by_id,
        old_style.by_path,
        old_style.swaps,
    ) == (
        10,
        "",
        11,
        (),
        15,
    )
    new_style = BlockDevice(*range(18))
    assert (
        new_style.slot,
        new_style.by_id,
        new_style.by_path,
        new_style.swaps,
        new_style.twins,
    ) == (11, 12, 13, 17, ())
    with pytest.raises(TypeError, match="missing"):
        BlockDevice("sda")


def test_lab_run_accepts_old_keyword_for_stdin(monkeypatch: pytest.MonkeyPatch) -> None:
    from unittest.mock import MagicMock

    from b2ct.lab.lab import Lab

    run = MagicMock(return_value=subprocess.CompletedProcess([], 0, "", ""))
    monkeypatch.setattr(subprocess, "run", run)
    Lab.run(MagicMock(sudo_password=None), "node1", "cat", typed="text")
    assert run.call_args.kwargs["input"] == "text"


def _run_plays(
    folder: Path, plays: list[dict[str, Any]], *extra_args: str
) -> subprocess.CompletedProcess[str]:
    """Run plays against role copies that only map the old variables and print a new one.

    The variable ``shown`` names the one to print. Each play gets its own host, whose inventory
    variables come from the play's extra key ``inventory``.
    """
    roles = folder / "ansible_collections/b2ct/cloud/roles"
    for role in {*plain_aliases(Kind.ROLE), *(row.within for row in old_names(Kind.VARIABLE))}:
        shutil.copytree(ROOT / "roles" / role, roles / role)
        if role not in plain_aliases(Kind.ROLE):
            tasks_file = roles / role / "tasks/main.yml"
            print_task = {"debug": {"msg": "SEEN {{ lookup('vars', shown) | to_json }} END"}}
            tasks_file.write_text(
                yaml.safe_dump([yaml.safe_load(tasks_file.read_text())[0], print_task])
            )
    hosts = {f"host{index}": play.pop("inventory", None) for index, play in enumerate(plays)}
    common_vars = {
        "pair_heartbeat_deadtime": 20,
        "opennebula_frontend_password": "x",
        "ansible_connection": "local",
    }
    (folder / "hosts.yml").write_text(
        yaml.safe_dump({"all": {"hosts": hosts, "vars": common_vars}})
    )
    playbook = [
        {"hosts": host, "gather_facts": False, **play}
        for host, play in zip(hosts, plays, strict=True)
    ]
    (folder / "play.yml").write_text(yaml.safe_dump(playbook))
    return subprocess.run(
        [
            Path(sys.executable).with_name("ansible-playbook"),
            "-i",
            "hosts.yml",
            "play.yml",
            *extra_args,
        ],
        cwd=folder,
        env={**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(folder), "ANSIBLE_HOME": str(folder)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_old_role_and_variable_names_work_in_a_user_playbook(tmp_path: Path) -> None:
    """Each case is a play and the value that the role must see under the new variable name.

    The roles ``heartbeat`` and ``control_ha`` are now ``pair_heartbeat`` and ``pair_pacemaker``.
    The boolean ``host_failure`` is replaced by the list ``fenced_hosts``. The last play shows that
    a value under an old name is still validated.
    """

    def play(role: str, shown: str, parameters: dict | None = None, **variables: object) -> dict:
        role_entry = {"role": f"b2ct.cloud.{role}", **(parameters or {})}
        return {"vars": {"shown": shown, **variables}, "roles": [role_entry]}

    deadtime = "pair_heartbeat_deadtime"
    fenced_hosts = "opennebula_frontend_fenced_hosts"
    frontend = "opennebula_frontend"
    host_failure = "opennebula_frontend_host_failure"
    ha_pair_vars = {
        "fence_nodes": {"peer": [], "node1": []},
        f"{frontend}_failover_hosts": ["peer"],
    }
    old_and_new = {host_failure: True, fenced_hosts: ["node2"]}
    cases = [
        (play("heartbeat", deadtime), 20),
        (play("heartbeat", deadtime, heartbeat_deadtime=45), 45),
        (play("heartbeat", deadtime, {"heartbeat_deadtime": 46}), 46),
        (play("pair_heartbeat", deadtime, heartbeat_deadtime=47), 47),
        (play("control_ha", "pair_pacemaker_timeout"), 1800),
        (play("control_ha", "pair_pacemaker_units", control_ha_units=["a.service"]), ["a.service"]),
        (play(frontend, fenced_hosts, **{host_failure: False, fenced_hosts: ["node1"]}), []),
        (
            play(frontend, fenced_hosts, {host_failure: True}, **{fenced_hosts: ["node2"]}),
            ["node2"],
        ),
        (play(frontend, fenced_hosts, **{host_failure: True}, **ha_pair_vars), ["node1"]),
        # The site's inventory sets both variables, and the list of fenced hosts takes precedence.
        (
            play(frontend, fenced_hosts, **ha_pair_vars)
            | {"inventory": {host_failure: True, fenced_hosts: []}},
            [],
        ),
        (
            play(frontend, fenced_hosts, **{fenced_hosts: []}, **ha_pair_vars)
            | {"inventory": old_and_new},
            [],
        ),
        (play(frontend, fenced_hosts, **ha_pair_vars) | {"inventory": old_and_new}, ["node2"]),
    ]
    invalid_play = play("pair_heartbeat", deadtime, heartbeat_deadtime="soon")
    result = _run_plays(
        tmp_path,
        [*(case_play for case_play, _ in cases), invalid_play],
        "-e",
        '{"control_ha_timeout": 1800}',
    )
    printed_values = [
        json.loads(text.replace('\\"', '"')) for text in re.findall("SEEN (.*) END", result.stdout)
    ]
    assert printed_values == [value for _, value in cases], result.stdout[-2000:] + result.stderr
    assert "unable to convert to int" in result.stdout

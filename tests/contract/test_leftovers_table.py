"""The table of leftovers keeps step with the roles."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from b2ct.inventory.groups import GROUP_NAMES
from b2ct.leftovers.nodes import SENT_VARIABLES
from b2ct.model.opennebula.lines import LINES
from plugins.module_utils.leftovers.services import SERVICES

ROOT = Path(__file__).resolve().parents[2]
#: Roles without a file of their own on a node, and the role whose row stands for them.
STANDS_FOR = {"pair_pacemaker": "cluster", "opennebula_objects": "opennebula_frontend"}
#: Roles make the names of some drop-ins, programs and units from variables.
VARIABLE = re.compile(
    r"/etc/systemd/system/|\*?(\.service)?(\.d/b2ct[\w-]*.conf)?$|/usr/local/sbin/|\*"
)


def text_of(role: str) -> str:
    files = ROOT.glob(f"roles/{role}/**/*")
    text = "".join(
        f"{path}\n{path.read_text()}" for path in files if path.suffix in {".yml", ".j2"}
    )
    for name in re.findall(r"^    package_hold_name: (\S+)$", text, re.MULTILINE):
        text += text_of("package_hold").replace("{{ package_hold_name }}", name)
    names = re.findall(r"^    companion_name: (\S+)$", text, re.MULTILINE)
    return text + "".join(text_of("companion").replace("{{ companion_name }}", it) for it in names)


def test_each_role_that_can_leave_a_node_has_a_row() -> None:
    groups: dict[str, set[str]] = {}
    for imported in yaml.safe_load((ROOT / "playbooks/site.yml").read_text()):
        file = ROOT / "playbooks" / imported["ansible.builtin.import_playbook"]
        for play in yaml.safe_load(file.read_text()):
            for role in play.get("roles", ()) if play["hosts"] != "all" else ():
                name = role["role"].rpartition(".")[2]
                groups.setdefault(STANDS_FOR.get(name, name), set()).add(
                    play["hosts"].split("&")[-1]
                )
    assert "cvmfs_client" in groups
    # A row must be for all of the role's groups, or it would take a present role for a former one.
    missing = [
        role
        for role, its in groups.items()
        if not any(
            its <= set(one.groups.split()) and one.marker.rpartition("/etc/")[2] in text_of(role)
            for one in SERVICES.values()
        )
    ]
    assert missing == []


def test_the_table_names_what_the_roles_write() -> None:
    roles = text_of("*") + (ROOT / "meta/opennebula_lines.json").read_text()
    for one in SERVICES.values():
        for path in (
            one.marker,
            one.marker_text,
            one.keys_block,
            *one.live_configs,
            *one.files,
            *one.units,
        ):
            assert VARIABLE.sub("", path) in roles, path
        assert set(one.switches) <= set(SENT_VARIABLES)
        assert set(one.groups.split()) <= GROUP_NAMES
        assert one.data in roles or one.data in {"/etc/b2ct/ca", "/var/lib/pacemaker/cib"}


def test_the_role_base_knows_the_switches_of_the_services_that_it_stops() -> None:
    tasks = (ROOT / "roles/base/tasks/withdraw.yml").read_text()
    switches = {name for row in SERVICES.values() if row.by_base for name in row.switches}
    assert [name for name in switches if name not in tasks] == []


def test_a_former_front_end_stops_the_units_of_each_release_line() -> None:
    units = {f"{unit}.service" for line in LINES.values() for unit in line.units}
    assert units <= set(SERVICES["front-end"].units)


def test_prune_knows_the_settings_that_optional_roles_render():
    known = {
        file
        for service in SERVICES.values()
        for file in (service.marker, *service.files, *service.live_configs)
    }
    templates = ROOT.glob("roles/*/templates/etc/b2ct/*.j2")
    unknown = {template.stem for template in templates if f"/etc/b2ct/{template.stem}" not in known}
    # Every node has the role base, and the role companion names its file after the service.
    assert unknown == {"guests.nft", "companion.json"}

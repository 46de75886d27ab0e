"""The table of service leftovers (``SERVICES``) stays in sync with the roles."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from b2ct.declarations.stages import read_plays
from b2ct.inventory.groups import GROUP_NAMES
from b2ct.leftovers.nodes import SENT_VARIABLES
from b2ct.model.opennebula.lines import LINES
from b2ct.shared.leftovers.services import SERVICES

ROOT = Path(__file__).resolve().parents[2]
#: Roles that write no file of their own on a node, each with the role whose row covers it.
COVERED_BY_ROLE = {"pair_pacemaker": "cluster", "opennebula_objects": "opennebula_frontend"}
#: The parts of drop-in, program and unit paths that roles build from variables.
TEMPLATED_PART = re.compile(
    r"/etc/systemd/system/|\*?(\.service)?(\.d/b2ct[\w-]*.conf)?$|/usr/local/sbin/|\*"
)


def role_source(role: str) -> str:
    """Return the paths and text of a role's files, and of the helper roles it includes."""
    files = ROOT.glob(f"roles/{role}/**/*")
    text = "".join(
        f"{path}\n{path.read_text()}" for path in files if path.suffix in {".yml", ".j2"}
    )
    for name in re.findall(r"^    package_hold_name: (\S+)$", text, re.MULTILINE):
        text += role_source("package_hold").replace("{{ package_hold_name }}", name)
    names = re.findall(r"^    companion_name: (\S+)$", text, re.MULTILINE)
    return text + "".join(
        role_source("companion").replace("{{ companion_name }}", name) for name in names
    )


def test_each_group_specific_role_has_a_row_in_the_table() -> None:
    """`b2ct prune` needs a row in ``SERVICES`` for each role that does not run on all nodes.

    A row belongs to a role if the role writes its ``marker``, the file that shows that the service
    was deployed.
    """
    groups_by_role: dict[str, set[str]] = {}
    for imported in yaml.safe_load((ROOT / "playbooks/site.yml").read_text()):
        file = ROOT / "playbooks" / imported["ansible.builtin.import_playbook"]
        for play in read_plays(file):
            for role in play.get("roles", ()) if play["hosts"] != "all" else ():
                name = role["role"].rpartition(".")[2]
                groups_by_role.setdefault(COVERED_BY_ROLE.get(name, name), set()).add(
                    play["hosts"].split("&")[-1]
                )
    assert "cvmfs_client" in groups_by_role
    # A row must cover all of the role's groups, or prune would mistake an active role for a removed
    # one.
    missing = [
        role
        for role, role_groups in groups_by_role.items()
        if not any(
            role_groups <= set(service.groups.split())
            and service.marker.rpartition("/etc/")[2] in role_source(role)
            for service in SERVICES.values()
        )
    ]
    assert missing == []


def test_paths_and_units_in_the_table_appear_in_the_roles() -> None:
    """``SERVICES`` tells `b2ct prune` what each service leaves on a node; nothing in it is stale.

    Its ``switches``, the variables that enable a service, must be among those sent to the node.
    """
    roles_text = role_source("*") + (ROOT / "meta/opennebula_lines.json").read_text()
    for service in SERVICES.values():
        for path in (
            service.marker,
            service.marker_text,
            service.keys_block,
            *service.live_configs,
            *service.files,
            *service.units,
        ):
            assert TEMPLATED_PART.sub("", path) in roles_text, path
        assert set(service.switches) <= set(SENT_VARIABLES)
        assert set(service.groups.split()) <= GROUP_NAMES
        assert service.data in roles_text or service.data in {
            "/etc/b2ct/ca",
            "/var/lib/pacemaker/cib",
        }


def test_base_role_reads_the_switches_of_the_services_it_stops() -> None:
    """A switch is a variable that enables a service.

    The base role stops a disabled service if its row in ``SERVICES`` has ``by_base`` set.
    """
    tasks = (ROOT / "roles/base/tasks/withdraw.yml").read_text()
    switches = {name for row in SERVICES.values() if row.by_base for name in row.switches}
    assert [name for name in switches if name not in tasks] == []


def test_front_end_row_lists_units_of_every_opennebula_release() -> None:
    """`b2ct prune` must know every unit of a former front-end, whichever version it ran."""
    units = {f"{unit}.service" for line in LINES.values() for unit in line.units}
    assert units <= set(SERVICES["front-end"].units)


def test_table_lists_config_files_that_optional_roles_render():
    """`b2ct prune` knows each file that a role's template creates in /etc/b2ct."""
    listed_files = {
        file
        for service in SERVICES.values()
        for file in (service.marker, *service.files, *service.live_configs)
    }
    templates = ROOT.glob("roles/*/templates/etc/b2ct/*.j2")
    unlisted = {
        template.stem for template in templates if f"/etc/b2ct/{template.stem}" not in listed_files
    }
    # Exceptions: the base role is on every node, and the ``companion`` role names its file after
    # the service.
    assert unlisted == {"guests.nft", "companion.json"}

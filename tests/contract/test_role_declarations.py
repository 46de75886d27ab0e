"""Each role's meta/b2ct.yml matches what the role does, as the deploy receipts rely on it."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.declarations import roles
from b2ct.declarations.stages import STAGES, playbook
from b2ct.errors import B2ctError
from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.contract.role_text import RoleUsage, scan_role

# Unlike Jinja, Ansible keeps a backslash in a quoted string literally.
pytestmark = pytest.mark.filterwarnings("ignore:invalid escape sequence")

ROOT = Path(__file__).resolve().parents[2]
ROLES = sorted(path.name for path in (ROOT / "roles").iterdir())
#: Roles that depend less on other hosts than a scan suggests. Their meta/b2ct.yml gives the reason.
HOSTS_OVERRIDES = {
    "base": "alone",
    "lvs": "alone",
    "network": "alone",
    "precheck": "alone",
    "known_hosts": "others",
    "opennebula_repository": "alone",
    "opennebula_node": "control",
    "tls": "control",
}
#: These roles read ``groups`` only as a fallback for variables that a site always sets.
GROUPS_AS_FALLBACK = ("opennebula_frontend", "opennebula_node")
#: Variables that Ansible sets at run time. The receipts already cover the facts that roles use.
RUNTIME_VAR_PREFIXES = (
    *("ansible_check_mode", "ansible_diff_mode", "ansible_facts", "ansible_failed_"),
    *("ansible_loop", "ansible_managed", "ansible_play_", "ansible_version"),
)


@pytest.fixture(scope="module")
def settable_variables() -> frozenset[str]:
    """Return the names of all variables that the inventory or an admin can set."""
    example = inventory(load_site(ROOT / "inventories" / "example"))
    return roles.INVENTORY_VARIABLES.union(
        {"group_names"},
        example.site_variables,
        *example.host_variables.values(),
        *roles.arguments_by_role().values(),
    )


def scan_role_and_plays(folder: Path) -> RoleUsage:
    """Scan a role, along with the parameters and variables that the stages pass to it."""
    usage = scan_role(folder)
    for stage in STAGES:
        for play in yaml.load(playbook(stage).read_text(), yaml.CSafeLoader):
            for entry in play.get("roles", ()):
                if isinstance(entry, dict) and entry["role"] == f"b2ct.cloud.{folder.name}":
                    usage.add_data([entry, play.get("vars")])
    return usage


def declaration_fixes(folder: Path, settable: frozenset[str]) -> list[str]:
    """Return the edits that a role's meta/b2ct.yml needs in order to match the role.

    ``reads`` and ``includes`` must be exact. ``hosts`` says how much the role depends on other
    hosts, from "alone" to "together", and may claim more than the role needs.
    """
    role = folder.name
    usage = scan_role_and_plays(folder)
    declared = roles.role_declaration(role)
    if declared is None:
        return ["write meta/b2ct.yml"]
    inputs_read = {
        name
        for name in usage.names_read
        if name in settable
        or (
            name.startswith(("ansible_", "b2ct_", "vault_"))
            and not name.startswith(RUNTIME_VAR_PREFIXES)
        )
    }
    if role in GROUPS_AS_FALLBACK:
        inputs_read.discard("groups")
    needed_hosts = (
        "together" if usage.reads_other_hosts else "others" if usage.uses_other_hosts else "alone"
    )
    needed_hosts = HOSTS_OVERRIDES.get(role, needed_hosts)
    rank = ["alone", "control", "others", "together"].index
    return [
        *(f"add {name} to reads" for name in sorted(inputs_read - roles.role_inputs(role))),
        *(f"remove {name} from reads" for name in declared.reads if name not in inputs_read),
        *(
            f"add {name} to includes"
            for name in sorted(usage.includes - {role, *declared.includes})
        ),
        *(f"remove {name} from includes" for name in set(declared.includes) - usage.includes),
        *([f"write hosts: {needed_hosts}"] if rank(declared.hosts) < rank(needed_hosts) else []),
    ]


@pytest.mark.parametrize("role", ROLES)
def test_role_declaration_matches_its_reads_includes_and_hosts(
    role: str, settable_variables: frozenset[str]
) -> None:
    """A deployment trusts meta/b2ct.yml to decide whether it can skip an unchanged role."""
    assert declaration_fixes(ROOT / "roles" / role, settable_variables) == [], (
        f"roles/{role}/meta/b2ct.yml"
    )


#: For each variable that belongs to a step, all files that read it. The step must run each of these
#: files.
STEP_VARIABLE_READERS = {
    "opennebula_frontend_image_sources": {"downloads.json.j2"},
    "opennebula_objects_images": {"downloads.json.j2"},
    "base_hosts": {"hosts.yml", "hosts.j2"},
    "base_firewall_rules": {"nftables.conf.j2", "b2ct.xml.j2"},
    "base_updates_groups": {"updates.yml", "update_turn.yml"},
    # The pair's roles read these only through the role fence.
    "fence_nodes": set(),
    "fence_passwords": set(),
    "opennebula_frontend_peers": {"peers.yml", "empty_cloud.yml"},  # the latter only checks
    "opennebula_node_addresses": {"port_settings.yml", "port-filter.json.j2"},
    "opennebula_node_equipment": {"port-filter.json.j2"},
    "opennebula_node_open_ports": {"port-filter.json.j2"},
    "opennebula_node_peers": {"peers.yml", "port_settings.yml"},
    "vm_network_peers": {"vm-network.j2"},
}


def test_step_variable_is_read_only_by_the_files_of_its_step() -> None:
    """A step is a task file that runs alone when only its variables have changed.

    meta/b2ct.yml declares the steps. Any other task, handler or template that read such a variable,
    directly or through vars/main.yml, would miss the change.
    """
    readers = {}
    for role in ROLES:
        role_vars = roles.role_variables(role, "vars/main")
        files = [path for path in (ROOT / "roles" / role).glob("[ht]*/**/*") if path.is_file()]
        for name in (
            name for names in roles.role_declaration(role).steps.values() for name in names
        ):
            names = [name, *(key for key, value in role_vars.items() if name in str(value))]
            pattern = re.compile(rf"\b({'|'.join(names)})\b")
            readers[name] = {file.name for file in files if pattern.search(file.read_text())}
    assert readers == STEP_VARIABLE_READERS


@pytest.fixture
def wpad_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return a writable copy of the wpad role, which b2ct reads instead of the original."""
    roles.arguments_by_role()
    monkeypatch.setattr(roles, "collection_folder", lambda _: tmp_path)
    roles.role_declaration.cache_clear()
    yield shutil.copytree(ROOT / "roles" / "wpad", tmp_path / "wpad")
    roles.role_declaration.cache_clear()
    roles.role_variables.cache_clear()


@pytest.mark.parametrize(
    ("file", "text", "expected"),
    [
        ("templates/x.j2", "{% if squid_port %}{% endif %}", "add squid_port to reads"),
        ("tasks/x.yml", "- when: [b2ct_domain | length]", "add b2ct_domain to reads"),
        ("vars/x.yml", "x: \"{{ lookup('vars', 'tls_days') }}\"", "add tls_days to reads"),
        ("vars/x.yml", 'x: "{{ hostvars[inventory_hostname].tls_days }}"', "add tls_days to reads"),
        ("tasks/x.yml", "- include_role: {name: b2ct.cloud.tls}", "add tls to includes"),
        ("tasks/x.yml", "- delegate_to: other", "write hosts: others"),
        ("handlers/x.yml", "- when: hostvars[item].up", "write hosts: together"),
        ("meta/b2ct.yml", "{hosts: alone, reads: [tls_days]}", "remove tls_days from reads"),
        ("tasks/x.yml", "# {{ squid_port }} delegate_to\n- name: Not hostvars or tls_days", None),
    ],
)
def test_mismatch_between_role_and_declaration_is_reported(
    file: str, text: str, expected: str | None, wpad_copy: Path, settable_variables: frozenset[str]
) -> None:
    """Write one file into a copy of the wpad role, and expect the fix for its meta/b2ct.yml."""
    (wpad_copy / file).parent.mkdir(exist_ok=True)
    (wpad_copy / file).write_text(text)
    assert declaration_fixes(wpad_copy, settable_variables) == ([expected] if expected else [])


@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ("{hosts: alone, include: [tls]}", "unknown key 'include'", "'includes'"),
        ("{hosts: alone, includes: [tsl]}", "unknown role 'tsl'", "'tls'"),
        ("{hosts: alone, reads: [squid_prot]}", "unknown variable 'squid_prot'", "'squid_port'"),
        ("{hosts: alone, steps: {man.yml: []}}", "unknown file 'man.yml'", "'main.yml'"),
        ("{hosts: all}", "'others' or 'together'", "add-a-service.md"),
        ("{hosts: alone, reads: squid_port}", "reads: ", "add-a-service.md"),
        ("reads: []", "hosts: ", "add-a-service.md"),
        ("", "dictionary", "add-a-service.md"),
        ("hosts: [", "is not valid YAML", "line"),
    ],
)
def test_malformed_declaration_is_rejected_with_a_hint(
    text: str, message: str, hint: str, wpad_copy: Path
) -> None:
    (wpad_copy / "meta" / "b2ct.yml").write_text(text)
    with pytest.raises(B2ctError) as caught:
        roles.role_declaration("wpad")
    assert caught.value.message.startswith(str(wpad_copy / "meta" / "b2ct.yml"))
    assert message in caught.value.message
    assert hint in caught.value.hint

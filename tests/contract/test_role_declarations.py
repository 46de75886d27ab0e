"""The receipts trust meta/b2ct.yml: it must say what the role really does."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.collection import roles
from b2ct.collection.stages import STAGES, playbook
from b2ct.compat.old_names import Kind, old_names, plain_aliases
from b2ct.errors import B2ctError
from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.contract.role_text import RoleText, role_text

# Ansible, unlike Jinja, takes a backslash in a quoted text as it is.
pytestmark = pytest.mark.filterwarnings("ignore:invalid escape sequence")

ROOT = Path(__file__).resolve().parents[2]
ROLES = sorted({path.name for path in (ROOT / "roles").iterdir()} - set(plain_aliases(Kind.ROLE)))
#: Roles that need less of other hosts than their text shows; their declarations say why.
APART = {
    "base": "alone",
    "lvs": "alone",
    "network": "alone",
    "precheck": "alone",
    "known_hosts": "others",
    "opennebula_repository": "alone",
    "opennebula_node": "control",
    "tls": "control",
}
#: These read the groups only in place of variables that a site always sets.
GROUPS_AS_FALLBACK = ("opennebula_frontend", "opennebula_node")
#: Ansible sets these while it runs. The receipts cover the facts that roles use by themselves.
OF_THE_RUN = (
    *("ansible_check_mode", "ansible_diff_mode", "ansible_facts", "ansible_failed_"),
    *("ansible_loop", "ansible_managed", "ansible_play_", "ansible_version"),
)


@pytest.fixture(scope="module")
def settings() -> frozenset[str]:
    """Return the names that the inventory or an admin gives a value."""
    example = inventory(load_site(ROOT / "inventories" / "example"))
    return roles.INVENTORY_VARIABLES.union(
        {"group_names"},
        example.site_variables,
        *example.host_variables.values(),
        *roles.arguments_by_role().values(),
        (row.old for row in old_names(Kind.VARIABLE)),
    )


def with_its_plays(folder: Path) -> RoleText:
    """Read a role, and what the stages pass to it."""
    text = role_text(folder)
    for stage in STAGES:
        for play in yaml.load(playbook(stage).read_text(), yaml.CSafeLoader):
            for entry in play.get("roles", ()):
                if isinstance(entry, dict) and entry["role"] == f"b2ct.cloud.{folder.name}":
                    text.add_data([entry, play.get("vars")])
    return text


def differences(folder: Path, settings: frozenset[str]) -> list[str]:
    """Return what must change in a role's declaration."""
    role = folder.name
    text = with_its_plays(folder)
    declared = roles.role_declaration(role)
    if declared is None:
        return ["write meta/b2ct.yml"]
    read = {
        name
        for name in text.read
        if name in settings
        or (name.startswith(("ansible_", "b2ct_", "vault_")) and not name.startswith(OF_THE_RUN))
    }
    if role in GROUPS_AS_FALLBACK:
        read.discard("groups")
    hosts = "together" if text.looks_at_others else "others" if text.knows_others else "alone"
    hosts = APART.get(role, hosts)
    too_few = ["alone", "control", "others", "together"].index
    return [
        *(f"add {name} to reads" for name in sorted(read - roles.role_inputs(role))),
        *(f"remove {name} from reads" for name in declared.reads if name not in read),
        *(f"add {name} to includes" for name in sorted(text.includes - {role, *declared.includes})),
        *(f"remove {name} from includes" for name in set(declared.includes) - text.includes),
        *([f"write hosts: {hosts}"] if too_few(declared.hosts) < too_few(hosts) else []),
    ]


@pytest.mark.parametrize("role", ROLES)
def test_a_role_declares_what_it_does(role: str, settings: frozenset[str]) -> None:
    assert differences(ROOT / "roles" / role, settings) == [], f"roles/{role}/meta/b2ct.yml"


#: All files that read a variable of a step. The step must run each of them.
OF_STEPS = {
    "base_hosts": {"hosts.yml", "hosts.j2"},
    "base_firewall_rules": {"nftables.conf.j2", "b2ct.xml.j2"},
    "base_updates_groups": {"updates.yml", "update_turn.yml"},
    "opennebula_frontend_peers": {"peers.yml", "empty_cloud.yml"},  # that guard changes nothing
    "opennebula_node_peers": {"peers.yml"},
    "vm_network_peers": {"vm-network.j2"},
}


def test_only_its_step_reads_a_variable() -> None:
    found = {}
    for role in ROLES:
        own = roles.role_variables(role, "vars/main")
        files = [it for it in (ROOT / "roles" / role).glob("[ht]*/**/*") if it.is_file()]
        for name in (
            name for names in roles.role_declaration(role).steps.values() for name in names
        ):
            names = [name, *(key for key, value in own.items() if name in str(value))]
            pattern = re.compile(rf"\b({'|'.join(names)})\b")
            found[name] = {file.name for file in files if pattern.search(file.read_text())}
    assert found == OF_STEPS


@pytest.fixture
def wpad(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return a copy of a role, which b2ct reads in its place."""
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
def test_a_wrong_declaration_is_found(
    file: str, text: str, expected: str | None, wpad: Path, settings: frozenset[str]
) -> None:
    (wpad / file).parent.mkdir(exist_ok=True)
    (wpad / file).write_text(text)
    assert differences(wpad, settings) == ([expected] if expected else [])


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
def test_a_misspelt_declaration_is_refused(text: str, message: str, hint: str, wpad: Path) -> None:
    (wpad / "meta" / "b2ct.yml").write_text(text)
    with pytest.raises(B2ctError) as caught:
        roles.role_declaration("wpad")
    assert caught.value.message.startswith(str(wpad / "meta" / "b2ct.yml"))
    assert message in caught.value.message
    assert hint in caught.value.hint

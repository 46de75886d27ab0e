"""The plain inventories and the roles' example playbooks agree with the roles."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

from b2ct.declarations.roles import arguments_by_role
from b2ct.inventory import Secret, inventory
from b2ct.load import VaultOptions, load_site
from b2ct.remote.fleet import Login, plain_fleet
from tests.support.ansible.plain import ROLES, ROOT, example, specification
from tests.support.project.role_tasks import tasks_of_role

DECLARED_VARIABLES = frozenset().union(*arguments_by_role().values())


def plain_variables(folder: Path, host: str) -> dict:
    """Return a host's variables from the hosts.ini inventory in a folder."""
    (target,) = plain_fleet(folder / "hosts.ini", [host], VaultOptions(), Login()).targets
    return dict(target.variables)


@pytest.mark.parametrize("role", ROLES)
def test_each_role_has_a_valid_example_playbook(role: str) -> None:
    play = example(role)
    options = specification(role)["options"]
    variables = play.get("vars", {})
    assert play["roles"] == [f"b2ct.cloud.{role}"]
    assert set(variables) <= set(options)
    literals = {name: value for name, value in variables.items() if str(value)[:2] != "{{"}
    assert ArgumentSpecValidator(options).validate(literals).error_messages == []


@pytest.mark.parametrize("role", ROLES)
def test_role_message_citing_site_yml_also_names_a_variable_or_role(role: str) -> None:
    """Users of a plain inventory have no site.yml, so they need the variable's name."""
    for location, task in tasks_of_role(role):
        for module in ("assert", "fail", "debug"):
            module_args = task.get(f"ansible.builtin.{module}", {})
            message = str(module_args.get("fail_msg") or module_args.get("msg"))
            literal_text = re.sub(r"\{\{ [\w.]+ \}\}", "", message)
            if re.search(r"(site|vault)\.yml", literal_text):
                assert (
                    DECLARED_VARIABLES & set(re.findall(r"\w+", literal_text))
                    or "the role " in literal_text
                ), location


def test_the_shipped_inventory_sets_only_declared_variables() -> None:
    """Besides role variables, inventories/plain has only its own helpers, named ``cloud_*``."""
    files = ROOT.glob("inventories/plain/group_vars/**/*.yml")
    names = {name for file in files for name in re.findall(r"(?m)^(\w+):", file.read_text())}
    assert {name.partition("_")[0] for name in names - DECLARED_VARIABLES} == {"cloud"}


@pytest.mark.parametrize(("name", "host"), [("ha2", "control2"), ("san3", "node1")])
def test_the_plain_inventories_of_the_lab_match_their_sites(name: str, host: str) -> None:
    """A hand-written hosts.ini inventory has the HA and SAN variables that site.yml generates."""
    site = inventory(load_site(ROOT / "tests/lab/sites" / name))
    variables = plain_variables(ROOT / "tests/lab/plain" / name, host)
    expected = {
        key: value
        for key, value in site.host_variables[host].items()
        if re.match("(fence|drbd|pair|cluster|san)_", key) and not isinstance(value, Secret)
    }
    assert expected
    assert {key: variables[key] for key in expected} == expected


def test_each_ansible_sanity_ignore_entry_has_a_reason() -> None:
    lock = (ROOT / "tools/pip-sanity.txt").read_text()
    (version,) = re.findall(r"(?m)^ansible-core==(\d+\.\d+)", lock)
    for line in (ROOT / f"tests/sanity/ignore-{version}.txt").read_text().splitlines():
        assert re.fullmatch(r"\S+ [\w.:!-]+ # \S.+", line)

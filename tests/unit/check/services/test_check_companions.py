"""The sections ``ec2``, ``machine_secrets``, ``jail`` and ``ban_list``: checks and effects."""

from __future__ import annotations

import json
import time

import pytest

from b2ct.inventory import inventory
from b2ct.lab.outside import remove_outside_servers
from b2ct.load import load_site
from b2ct.model.service import Secret
from b2ct.shared.node import rounds
from b2ct.shared.node.programs.metrics import system
from tests.support.doubles.remote_clouds import SITE
from tests.support.sites.site_texts import BASE, notes_of, problems_of

USERS_SECTION = """\
opennebula:
  groups: {lab: {admins: [head]}}
  users:
    ada: {}
    boss: {groups: [users, oneadmin]}
    head: {groups: [lab]}
    guest: {auth_driver: ldap}
    limited: {attributes: {VM_MANAGE_OPERATIONS: suspend}}
"""
TWIN_NETWORKS = "  virtual_networks:\n    private: {}\n"
TWIN_NETWORKS += "    twin: {network: private, ranges: [{type: ETHER, size: 9}]}\n"


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("ec2: {users: [oneadmin]}", "is an administrator"),
        ("ec2: {users: [boss]}", "is an administrator"),
        ("ec2: {users: [head]}", "administers the group lab"),
        ("ec2: {users: [guest]}", "has no password"),
        ("ec2: {users: [adda]}", "did you mean 'ada'"),
        ("machine_secrets: {se: {owner: boss, files: {a: vault_a}}}", "is an administrator"),
        ("machine_secrets: {se: {owner: limited, files: {a: vault_a}}}", "b2ct sets the oper"),
        ("machine_secrets: {se: {owner: ada}}", "it has no files"),
        ("machine_secrets: {se: {owner: ada, files: {../a: vault_a}}}", "without a folder"),
        ("machine_secrets: {se: {owner: ada, files: {a: sesame}}}", "vault_"),
        ("jail: {networks: [privat], check: x}", "did you mean 'private'"),
        ("jail: {networks: [private], check: ' '}", "a shell script"),
        (
            TWIN_NETWORKS + "jail: {networks: [private], check: x}",
            "shares the bridge br-private with twin",
        ),
        (TWIN_NETWORKS + "jail: {networks: [twin], check: x}", "without a known IPv4 address"),
        ("ban_list: {url: 'http://example.org/list'}", "https"),
    ],
)
def test_invalid_helper_service_setting_is_refused(tmp_path, section, message):
    (problem,) = problems_of(tmp_path, f"{BASE}{USERS_SECTION}{section}\n")
    assert message in problem


LAN_NETWORK = (
    "  virtual_networks:\n    lan: {bridge: br-lan, ranges: [{type: IP4, ip: 10.9.0.2, size: 9}]"
)


@pytest.mark.parametrize(
    ("section", "message", "count"),
    [
        (LAN_NETWORK + "}\njail: {networks: [lan], check: x}", "no front-end reaches", 1),
        (
            LAN_NETWORK + "}\njail: {networks: [lan], check: x, scanners: [10.9.0.1]}",
            "no front-end",
            0,
        ),
        (
            LAN_NETWORK + ", attributes: {GATEWAY: 10.9.0.1}}\njail: {networks: [lan], check: x}",
            "no front-end",
            0,
        ),
        ("jail: {networks: [private], check: '#!/bin/sh nmap'}", "has only comments", 1),
        ("  settings: {DEFAULT_AUTH: saml}", "SAML driver looks unsafe", 1),
        ("    sam: {auth_driver: saml}", "SAML driver looks unsafe", 1),
        ("", "SAML", 0),
    ],
)
def test_risky_quarantine_or_saml_setting_gets_a_note(tmp_path, section, message, count):
    """``jail`` is the quarantine section. Cases with ``count`` 0 must not get the note."""
    assert (
        sum(message in note for note in notes_of(tmp_path, f"{BASE}{USERS_SECTION}{section}\n"))
        == count
    )


@pytest.mark.parametrize(("network", "count"), [("service", 1), ("machines", 0)])
def test_workers_on_a_quarantined_network_get_a_warning(tmp_path, network, count):
    """The workers are on ``service``, so quarantining (``jail``) another network is fine."""
    site_notes = notes_of(tmp_path, f"{SITE}jail: {{networks: [{network}], check: x}}\n")
    assert sum("workers.jobs.network: it is quarantined" in note for note in site_notes) == count
    assert not any("no front-end reaches" in note for note in site_notes)


def test_only_control_nodes_get_secrets_and_lab_drops_the_ban_list(tmp_path):
    """Check what the inventory and the lab make of a site with all four helper services.

    Hypervisors get only three variables, none of them secret. The owner of VMs with secrets may not
    suspend them, which would write their memory to disk. The lab removes ``ban_list``, because it
    needs an external server.
    """
    (tmp_path / "site.yml").write_text(
        f"{BASE}{USERS_SECTION}ec2: {{users: [ada]}}\nban_list: {{url: 'https://example.org/list'}}\n"
        "machine_secrets: {se: {owner: ada, files: {a: vault_a}}}\n"
        "jail: {networks: [private], check: x, mirrors: ['https://m.example.org/d']}\n"
    )
    site = load_site(tmp_path)
    site_inventory = inventory(site)
    control = site_inventory.host_variables["control1"]
    hypervisor = site_inventory.host_variables["node1"]
    assert control["machine_secrets_grants"]["se"]["files"] == {"a": Secret("vault_a", lines=True)}
    assert control["jail_mirrors"] == [["m.example.org", 443]]
    assert {name for name in hypervisor if name.startswith(("ec2", "machine_", "jail", "ban"))} == {
        *("machine_secrets_hypervisor", "jail_hypervisor", "jail_bridges")
    }
    (ada,) = (
        user
        for user in site_inventory.site_variables["opennebula_objects_users"]
        if user["name"] == "ada"
    )
    assert "suspend" in ada["attributes"]["VM_ADMIN_OPERATIONS"]
    data = site.model_dump(mode="json", exclude_none=True)
    assert "ban_list" in remove_outside_servers(site, data, ()) and "ban_list" not in data


def test_metric_counts_problems_and_stopped_or_overdue_services(tmp_path, monkeypatch):
    """The metric counts each helper service's problems, and one for a missing or late state.

    A service counts as configured if its .json file exists. ``states`` gives its problems and the
    seconds until its next report is due. The ``cause`` label tells the site's own faults from
    external ones. On the HA standby, only the cloud bursting service is reported.
    """
    monkeypatch.setattr(rounds, "SETTINGS_PATH", f"{tmp_path}/{{}}.json")
    monkeypatch.setattr(rounds, "STATE", f"{tmp_path}/{{}}.state")
    monkeypatch.setattr(system, "is_standby", lambda: False)
    assert list(system.collect_helper_services({})) == []
    states = {"ec2": ([], 99), "jail": (["a", "b"], 99), "ban-list": ([], -1)}
    for name in (*rounds.FRONTEND_SERVICES, "overflow"):
        (tmp_path / f"{name}.json").touch()
    for name, (problems, due_in_s) in states.items():
        state = {"problems": problems, "due": time.time() + due_in_s}
        (tmp_path / f"{name}.state").write_text(json.dumps(state))
    counts = {labels["name"]: count for _, labels, count in system.collect_helper_services({})}
    without_state = dict.fromkeys((*rounds.FRONTEND_SERVICES, "overflow"), 1)
    assert counts == without_state | {"ec2": 0, "jail": 2, "ban-list": 1}
    causes = {
        labels["name"]: labels["cause"] for _, labels, _ in system.collect_helper_services({})
    }
    assert (causes["jail"], causes["ban-list"], causes["vpn"]) == ("site", "site", "site")
    (tmp_path / "vpn.state").write_text(json.dumps({"problems": ["down"], "due": 2**40}))
    assert (
        "companion_problems",
        {"name": "vpn", "cause": "outside"},
        1,
    ) in system.collect_helper_services({})
    monkeypatch.setattr(system, "is_standby", lambda: True)
    assert [labels["name"] for _, labels, _ in system.collect_helper_services({})] == ["overflow"]

"""The ``grid`` section: its checks, the controller's configuration, and the handover."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.opennebula.workers.access import CloudAccess
from b2ct.opennebula.workers.handover import Handover
from tests.support.ansible.templates import evaluate, load
from tests.support.sites.site_texts import BASE, alter_site_text, problems_of
from tests.support.sites.workers import INSERTION_POINT, workers

ACCOUNT = "{name: vo, issuer: 'https://iam.example.org/', group: /vo, partition: belle}"


def site_text(grid: str, release: str = "debian-13") -> tuple[str, int]:
    """Return a Slurm site with this ``grid`` section, and the number of the section's line."""
    queue = workers("started_by: slurm\nown_network: true")
    return alter_site_text(
        INSERTION_POINT, f"{grid} #!\n{queue}", BASE.replace("almalinux-9", release)
    )


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("https:", "http:", "with https://"),
        ("/vo", "'*'", "without spaces, * or $"),
        ("/vo", "'$EXEC{id}'", "without spaces, * or $"),
        ("/vo", "'/a b'", "without spaces, * or $"),
        ("group: /vo, ", "", "every token of this issuer could submit jobs; add group:"),
        ("belle", "bele", "Slurm starts no workers 'bele'; did you mean 'belle'"),
        ("belle", "belle, share: vo", "'vo' has no share; add it to batch.shares"),
        ("grid:", "batch: {shares: {vo: 1}}\ngrid:", "add share: with one of vo"),
        ("]", f", {ACCOUNT.replace('/vo', '/b')}]", "already an account 'grid-vo'"),
        ("]", f", {ACCOUNT.replace(': vo', ': b, scope: b')}]", "'vo' gets all of its tokens"),
    ],
)
def test_invalid_grid_account_is_reported_with_line_and_remedy(tmp_path, old, new, message):
    text, line = site_text(f"grid: {{accounts: [{ACCOUNT}]}}".replace(old, new))
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: grid")
    assert message in problem


def test_grid_is_refused_on_debian_12(tmp_path):
    text, line = site_text(f"grid: {{accounts: [{ACCOUNT}]}}", "debian-12")
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: grid: ARC 7 needs Debian 13")


@pytest.fixture
def grid_site(tmp_path):
    """Return a loaded site with a grid entry point, one client subnet and one account."""
    text, _ = site_text(
        f"grid: {{name: ce.example.net, clients: [192.0.2.0/24], accounts: [{ACCOUNT}]}}"
    )
    (tmp_path / "site.yml").write_text(text)
    return load_site(tmp_path / "site.yml")


def test_arc_port_is_open_to_clients_and_site_ca_may_sign_its_name(grid_site):
    site_inventory = inventory(grid_site)
    rules = site_inventory.host_variables["control1"]["base_firewall_rules"]
    assert [rule["sources"] for rule in rules if "9443" in rule["ports"]] == [["192.0.2.0/24"]]
    assert "ce.example.net" in site_inventory.site_variables["tls_permitted"]


def test_handover_has_token_claims_but_no_opennebula_password(grid_site):
    """The handover is the access details that the site gives to the workers' organisation.

    For a grid queue, it has the required token claims, the ARC endpoint and the CA, but no
    password, even if one is requested.
    """
    access = CloudAccess(
        "cloud.example.org", 443, "", {"belle": "secret"}, grid_authority="site CA"
    )
    handover = Handover(grid_site, "belle", grid_site.workers["belle"], access, with_password=True)
    text = handover.as_text()
    assert "iss=https://iam.example.org/  aud=https://ce.example.net:9443  wlcg.groups=/vo" in text
    assert text.endswith("site CA") and "secret" not in text
    assert handover.as_json()["grid"]["endpoint"] == "https://ce.example.net:9443/arex"


def test_arc_queue_advertises_and_forces_its_organisation_as_vo(grid_site):
    """DIRAC reads the share QUEUE_VO, in which ARC counts only jobs with that VOMS attribute."""
    role = Path(__file__).parents[4] / "roles/grid"
    variables = load(role / "defaults/main.yml") | load(role / "vars/main.yml")
    variables |= inventory(grid_site).host_variables["control1"] | {"ansible_managed": "test"}
    text = evaluate((role / "templates/etc/arc.conf.j2").read_text(), variables)
    organisation = grid_site.workers["belle"].organisation.lower()
    lines = text.partition("[queue:belle]")[2].splitlines()
    assert {f"advertisedvo = {organisation}", f"forcedefaultvoms = {organisation}"} <= set(lines)

"""Section ``grid``: its faults, and what the controller and the organisation get from it."""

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
def test_a_problem_has_its_line_and_remedy(tmp_path, old, new, message):
    text, line = site_text(f"grid: {{accounts: [{ACCOUNT}]}}".replace(old, new))
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: grid")
    assert message in problem


def test_the_controller_needs_debian_13(tmp_path):
    text, line = site_text(f"grid: {{accounts: [{ACCOUNT}]}}", "debian-12")
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: grid: ARC 7 needs Debian 13")


@pytest.fixture
def site(tmp_path):
    text, _ = site_text(
        f"grid: {{name: ce.example.net, clients: [192.0.2.0/24], accounts: [{ACCOUNT}]}}"
    )
    (tmp_path / "site.yml").write_text(text)
    return load_site(tmp_path / "site.yml")


def test_the_port_is_open_to_the_clients_and_the_ca_may_sign_the_name(site):
    derived = inventory(site)
    rules = derived.host_variables["control1"]["base_firewall_rules"]
    assert [rule["sources"] for rule in rules if "9443" in rule["ports"]] == [["192.0.2.0/24"]]
    assert "ce.example.net" in derived.site_variables["tls_permitted"]


def test_the_handover_has_the_claims_but_no_opennebula_login(site):
    access = CloudAccess(
        "cloud.example.org", 443, "", {"belle": "secret"}, grid_authority="site CA"
    )
    handover = Handover(site, "belle", site.workers["belle"], access, with_password=True)
    text = handover.as_text()
    assert "iss=https://iam.example.org/  aud=https://ce.example.net:9443  wlcg.groups=/vo" in text
    assert text.endswith("site CA") and "secret" not in text
    assert handover.as_json()["grid"]["endpoint"] == "https://ce.example.net:9443/arex"


def test_a_queue_counts_its_jobs_under_its_organisation(site):
    """DIRAC reads the share QUEUE_VO, in which ARC counts only jobs with that VOMS attribute."""
    role = Path(__file__).parents[4] / "roles/grid"
    variables = load(role / "defaults/main.yml") | load(role / "vars/main.yml")
    variables |= inventory(site).host_variables["control1"] | {"ansible_managed": "test"}
    text = evaluate((role / "templates/etc/arc.conf.j2").read_text(), variables)
    organisation = site.workers["belle"].organisation.lower()
    lines = text.partition("[queue:belle]")[2].splitlines()
    assert {f"advertisedvo = {organisation}", f"forcedefaultvoms = {organisation}"} <= set(lines)

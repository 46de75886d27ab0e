"""Settings as admins type them: read if they have one meaning, else reported with a hint."""

import copy

import pytest
import yaml

from b2ct.errors import Fault, ProblemsError
from b2ct.inventory import inventory
from b2ct.inventory.roles.batch import cloud_settings
from b2ct.load import load_site
from b2ct.load.site import check_text, read_site
from tests.containers.places import ROOT
from tests.support.doubles.remote_clouds import SITE
from tests.support.sites.mutations import value_paths
from tests.support.sites.site_texts import alter_site_text, problems_of

OURS = "  endpoint: 10.20.0.11\n"
PEER = "endpoint: 10.21.0.11"
EC2 = "https://cloud.example.org/ec2/"
AMAZON = "https://ec2.eu-south-1.amazonaws.com"
JAIL = "jail: {networks: [machines], check: 'true', %s}\n"


def site_with(folder, old, new):
    (folder / "site.yml").write_text(alter_site_text(old, new, SITE)[0])
    return folder


def added(text):
    return "\nvpn:", f"\n{text}\nvpn:"


def in_ec2(text):
    return "type: large", f"type: large\n    {text}"


@pytest.mark.parametrize(
    ("edit", "words"),
    [
        (("roles: [hypervisor]", "roles: [hypervisor], bmc: {}"), "write board in its place"),
        (("roles: [hypervisor]", "roles: [hypervisor], IPMI: {}"), "write board in its place"),
        (("roles: [hypervisor]", "roles: [compute]"), "write hypervisor"),
        (("roles: [hypervisor]", "roles: [hypervisor, front-end]"), "write control"),
        (("kind: ec2", "kind: aws"), "write ec2"),
        (("\nvpn:", "\nwireguard:"), "write vpn in its place"),
        (added("quarantine: {}"), "write jail in its place"),
        (added("ipmi: {}"), "nodes.<name>.board"),
        (added(JAIL % "timeout: 10m"), "write check_minutes in its place"),
        (added(JAIL % "scanners: [scan.example.org]"), "is not an IPv4 address"),
        ((OURS, f"{OURS}  timeout: 5\n"), "choose from: endpoint"),
        (added("ec2: true"), "to enable it, write users below it"),
        (added("monitoring: true"), "write {enabled: true}"),
        (added("ban_list: https://example.org/a"), 'write {url: "https://example.org/a"}'),
        (("{to: 10.213.0.20, ports: [2049]}", "10.213.0.20"), "write {to: 10.213.0.20}"),
        ((PEER, f"{PEER}:51000\n      port: 51001"), "its port differs from the setting port"),
        (("type: large", 'type: "{{ vault_type }}"'), "clouds.rented.type"),
    ],
)
def test_a_refusal_names_the_setting_that_was_meant(tmp_path, edit, words):
    assert words in "\n".join(problems_of(tmp_path, alter_site_text(*edit, SITE)[0]))


@pytest.mark.parametrize(
    ("edit", "is_fault", "words"),
    [
        ((OURS, "  endpoint: 0.0.0.0\n"), True, "cannot connect to 0.0.0.0"),
        ((PEER, "endpoint: localhost"), True, "cannot connect to localhost"),
        (in_ec2("parameters: {subnet_id: a}"), True, "did you mean 'SubnetId'"),
        (in_ec2("parameters: {SecurityGroupIds: sg-01}"), True, "write [sg-01]"),
        (
            in_ec2("parameters: {Placement: {Zone: a}}"),
            True,
            'Unknown parameter in Placement: "Zone"',
        ),
        (
            in_ec2("parameters: {BlockDeviceMappings: [{Ebs: {DeleteOnTermination: false}}]}"),
            False,
            "always deleted with it",
        ),
        ((EC2, f"{AMAZON}\n    region: eu-west-1"), True, "is in the region eu-south-1"),
        (("example.org/RPC2", "example.org/fireedge/sunstone"), False, "ends with /RPC2"),
        (added("monitoring: {readers: [10.99.1.0/24]}"), True, "10.99.0.0/22 is routed into a VPN"),
        (added("rocci: {clients: [10.214.0.0/16]}"), False, "10.214.0.0/22 is routed into a VPN"),
        (added("squid: {clients: [10.50.0.0]}"), False, "10.50.0.0 has no prefix length"),
        (
            (
                "gateway: 10.20.0.1",
                "routes: [{to: 10.50.0.0, via: 10.20.0.254}], gateway: 10.20.0.1",
            ),
            False,
            "10.50.0.0 has no prefix length",
        ),
    ],
)
def test_a_setting_that_cannot_work_is_reported(tmp_path, edit, is_fault, words):
    (note,) = [note for note in read_site(site_with(tmp_path, *edit)).notes if words in str(note)]
    assert isinstance(note, Fault) == is_fault


def test_valid_parameters_and_the_clients_of_a_node_without_vpn_get_no_note(tmp_path):
    parameters = "parameters: {SubnetId: a, SecurityGroupIds: [b], Monitoring: {Enabled: true}}"
    (tmp_path / "site.yml").write_text(SITE)
    before = len(read_site(tmp_path).notes)
    for edit in (in_ec2(parameters), added("squid: {clients: [10.0.0.0/8, 10.99.0.1]}")):
        assert len(read_site(site_with(tmp_path, *edit)).notes) == before


@pytest.mark.parametrize(
    ("endpoint", "region"),
    [
        (EC2, "one"),
        (AMAZON, "eu-south-1"),
        ("https://ec2.amazonaws.com", "us-east-1"),
        (f"{AMAZON}.example.org", "one"),
        (f"{EC2}\n    region: RegionOne", "RegionOne"),
    ],
)
def test_the_region_is_amazons_or_as_typed(tmp_path, endpoint, region):
    site = load_site(site_with(tmp_path, EC2, endpoint))
    assert cloud_settings(site, "rented")["region"] == region


@pytest.mark.parametrize(
    ("typed", "host"), [("vpn.example.org", "vpn.example.org"), ("[2001:db8::1]", "2001:db8::1")]
)
def test_an_endpoint_may_have_its_port(tmp_path, typed, host):
    peer = load_site(site_with(tmp_path, PEER, f"endpoint: '{typed}:51000'")).vpn.sites["padova"]
    assert (peer.endpoint, peer.port) == (host, 51000)


def test_a_vault_variable_may_have_braces(tmp_path):
    secret = 'machine_secrets: {se01: {owner: ada, files: {key: "{{ vault_key }}"}}}'
    (tmp_path / "site.yml").write_text(
        SITE.replace("  images:\n", "  users: {ada: {}}\n  images:\n") + secret
    )
    site = load_site(tmp_path)
    assert site.machine_secrets["se01"].files == {"key": "vault_key"}


def test_the_precheck_knows_the_subnets_of_the_nodes_own_vpns(tmp_path):
    (tmp_path / "site.yml").write_text(SITE)
    variables = inventory(load_site(tmp_path)).host_variables
    assert variables["control1"]["precheck_vpn_subnets"] == ["10.214.0.0/22", "10.99.0.0/22"]
    assert "precheck_vpn_subnets" not in variables["node1"]


def test_two_typos_are_both_reported(tmp_path):
    text = (ROOT / "inventories/example/site.yml").read_text()
    text = text.replace("purpose: service", "purpose: servce").replace("\n  hosts:", "\n  hots:")
    problems = "\n".join(problems_of(tmp_path, text))
    assert "'servce' is not a valid value" in problems
    assert "unknown setting 'hots'" in problems


@pytest.mark.slow
@pytest.mark.parametrize("has_service_network", [True, False])
@pytest.mark.parametrize("name", ["example", "example-institute", "reference"])
def test_no_damaged_value_crashes_a_rule(name, has_service_network):
    file = ROOT / "inventories" / name / "site.yml"
    text = file.read_text()
    if not has_service_network:
        text = text.replace("purpose: service", "purpose: servce")
    data = yaml.safe_load(text)
    refused = 0
    for *parents, key in value_paths(data):
        damaged = section = copy.deepcopy(data)
        for step in parents:
            section = section[step]
        section[key] = "?"
        try:
            check_text(yaml.dump(damaged, Dumper=yaml.CSafeDumper, sort_keys=False), file)
        except ProblemsError:
            refused += 1
    assert refused > len(value_paths(data)) * 0.8

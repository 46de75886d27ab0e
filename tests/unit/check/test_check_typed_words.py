"""Settings as admins tend to write them: accepted if unambiguous, else reported with a hint."""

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

LOCAL_ENDPOINT = "  endpoint: 10.20.0.11\n"
PEER_ENDPOINT = "endpoint: 10.21.0.11"
EC2_URL = "https://cloud.example.org/ec2/"
AMAZON_URL = "https://ec2.eu-south-1.amazonaws.com"
QUARANTINE_SECTION = "jail: {networks: [machines], check: 'true', %s}\n"


def site_with(folder, old, new):
    """Write the remote-cloud site with one edit to ``folder``, and return the folder."""
    (folder / "site.yml").write_text(alter_site_text(old, new, SITE)[0])
    return folder


def add_section(text):
    """Return the (old, new) edit that adds a top-level section to the site."""
    return "\nvpn:", f"\n{text}\nvpn:"


def add_to_ec2_cloud(text):
    """Return the (old, new) edit that adds a setting to the site's EC2 cloud."""
    return "type: large", f"type: large\n    {text}"


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        (("roles: [hypervisor]", "roles: [hypervisor], bmc: {}"), "write board in its place"),
        (("roles: [hypervisor]", "roles: [hypervisor], IPMI: {}"), "write board in its place"),
        (("roles: [hypervisor]", "roles: [compute]"), "write hypervisor"),
        (("roles: [hypervisor]", "roles: [hypervisor, front-end]"), "write control"),
        (("kind: ec2", "kind: aws"), "write ec2"),
        (("\nvpn:", "\nwireguard:"), "write vpn in its place"),
        (add_section("quarantine: {}"), "write jail in its place"),
        (add_section("ipmi: {}"), "nodes.<name>.board"),
        (add_section(QUARANTINE_SECTION % "timeout: 10m"), "write check_minutes in its place"),
        (
            add_section(QUARANTINE_SECTION % "scanners: [scan.example.org]"),
            "is not an IPv4 address",
        ),
        ((LOCAL_ENDPOINT, f"{LOCAL_ENDPOINT}  timeout: 5\n"), "choose from: endpoint"),
        (add_section("ec2: true"), "to enable it, write users below it"),
        (add_section("monitoring: true"), "write {enabled: true}"),
        (add_section("ban_list: https://example.org/a"), 'write {url: "https://example.org/a"}'),
        (("{to: 10.213.0.20, ports: [2049]}", "10.213.0.20"), "write {to: 10.213.0.20}"),
        (
            (PEER_ENDPOINT, f"{PEER_ENDPOINT}:51000\n      port: 51001"),
            "its port differs from the setting port",
        ),
        (("type: large", 'type: "{{ vault_type }}"'), "clouds.rented.type"),
    ],
)
def test_error_for_wrong_name_or_form_suggests_the_intended_setting(tmp_path, edit, message):
    assert message in "\n".join(problems_of(tmp_path, alter_site_text(*edit, SITE)[0]))


@pytest.mark.parametrize(
    ("edit", "is_fault", "message"),
    [
        ((LOCAL_ENDPOINT, "  endpoint: 0.0.0.0\n"), True, "cannot connect to 0.0.0.0"),
        ((PEER_ENDPOINT, "endpoint: localhost"), True, "cannot connect to localhost"),
        (add_to_ec2_cloud("parameters: {subnet_id: a}"), True, "did you mean 'SubnetId'"),
        (add_to_ec2_cloud("parameters: {SecurityGroupIds: sg-01}"), True, "write [sg-01]"),
        (
            add_to_ec2_cloud("parameters: {Placement: {Zone: a}}"),
            True,
            'Unknown parameter in Placement: "Zone"',
        ),
        (
            add_to_ec2_cloud(
                "parameters: {BlockDeviceMappings: [{Ebs: {DeleteOnTermination: false}}]}"
            ),
            False,
            "always deleted with it",
        ),
        ((EC2_URL, f"{AMAZON_URL}\n    region: eu-west-1"), True, "is in the region eu-south-1"),
        (("example.org/RPC2", "example.org/fireedge/sunstone"), False, "ends with /RPC2"),
        (
            add_section("monitoring: {readers: [10.99.1.0/24]}"),
            True,
            "10.99.0.0/22 is routed into a VPN",
        ),
        (
            add_section("rocci: {clients: [10.214.0.0/16]}"),
            False,
            "10.214.0.0/22 is routed into a VPN",
        ),
        (add_section("squid: {clients: [10.50.0.0]}"), False, "10.50.0.0 has no prefix length"),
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
def test_unworkable_vpn_or_cloud_setting_is_a_fault_or_note(tmp_path, edit, is_fault, message):
    """The site still loads. A ``Fault`` makes `b2ct check` refuse it, while a note does not."""
    (note,) = [note for note in read_site(site_with(tmp_path, *edit)).notes if message in str(note)]
    assert isinstance(note, Fault) == is_fault


def test_valid_ec2_parameters_and_clients_of_non_vpn_node_get_no_note(tmp_path):
    """The squid clients overlap the VPN's subnets, but the VPN node does not run squid."""
    parameters = "parameters: {SubnetId: a, SecurityGroupIds: [b], Monitoring: {Enabled: true}}"
    (tmp_path / "site.yml").write_text(SITE)
    original_count = len(read_site(tmp_path).notes)
    for edit in (
        add_to_ec2_cloud(parameters),
        add_section("squid: {clients: [10.0.0.0/8, 10.99.0.1]}"),
    ):
        assert len(read_site(site_with(tmp_path, *edit)).notes) == original_count


@pytest.mark.parametrize(
    ("endpoint", "region"),
    [
        (EC2_URL, "one"),
        (AMAZON_URL, "eu-south-1"),
        ("https://ec2.amazonaws.com", "us-east-1"),
        (f"{AMAZON_URL}.example.org", "one"),
        (f"{EC2_URL}\n    region: RegionOne", "RegionOne"),
    ],
)
def test_ec2_region_comes_from_setting_or_amazon_url_or_default(tmp_path, endpoint, region):
    site = load_site(site_with(tmp_path, EC2_URL, endpoint))
    assert cloud_settings(site, "rented")["region"] == region


@pytest.mark.parametrize(
    ("written", "host"), [("vpn.example.org", "vpn.example.org"), ("[2001:db8::1]", "2001:db8::1")]
)
def test_vpn_endpoint_may_include_its_port(tmp_path, written, host):
    peer = load_site(site_with(tmp_path, PEER_ENDPOINT, f"endpoint: '{written}:51000'")).vpn.sites[
        "padova"
    ]
    assert (peer.endpoint, peer.port) == (host, 51000)


def test_vault_variable_may_be_written_with_jinja_braces(tmp_path):
    secret = 'machine_secrets: {se01: {owner: ada, files: {key: "{{ vault_key }}"}}}'
    (tmp_path / "site.yml").write_text(
        SITE.replace("  images:\n", "  users: {ada: {}}\n  images:\n") + secret
    )
    site = load_site(tmp_path)
    assert site.machine_secrets["se01"].files == {"key": "vault_key"}


def test_only_the_vpn_node_gets_vpn_subnets_for_its_precheck(tmp_path):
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
def test_no_check_crashes_when_any_single_value_is_garbage(name, has_service_network):
    """Replace each value by "?" in turn; only ``ProblemsError`` may be raised, and mostly is."""
    file = ROOT / "inventories" / name / "site.yml"
    text = file.read_text()
    if not has_service_network:
        text = text.replace("purpose: service", "purpose: servce")
    data = yaml.safe_load(text)
    refused = 0
    for *parents, key in value_paths(data):
        damaged = section = copy.deepcopy(data)
        for parent in parents:
            section = section[parent]
        section[key] = "?"
        try:
            check_text(yaml.dump(damaged, Dumper=yaml.CSafeDumper, sort_keys=False), file)
        except ProblemsError:
            refused += 1
    assert refused > len(value_paths(data)) * 0.8

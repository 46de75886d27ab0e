"""Test what works in a site without IPv4, and what is refused."""

from __future__ import annotations

import json
import re
from pathlib import Path
from types import SimpleNamespace

import yaml
from ansible.plugins.filter.core import combine
from jinja2.nativetypes import NativeEnvironment

from b2ct.inventory import inventory
from b2ct.inventory.roles.cache import stratum_ones
from b2ct.load import read_site
from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node
from tests.support.sites.ipv6_only import without_ipv4
from tests.support.sites.site_texts import notes_of, problems_of

IPV4 = re.compile(r"\b\d+\.\d+\.\d+\.\d+\b")


def test_installers_and_roles_get_no_ipv4_address(tmp_path: Path) -> None:
    file = tmp_path / "site.yml"
    file.write_text(yaml.safe_dump(without_ipv4()))
    read_site(file)
    site = Site.model_validate(without_ipv4())
    for name, node in site.resolved.items():
        installer_text = render_node(site, node, Secrets("site")).text
        address_lines = [
            line
            for line in installer_text.splitlines()
            if re.search(r"--ip|\b[Aa]ddress|dns=", line)
        ]
        assert any("2001:db8:1::" in line for line in address_lines), name
        assert not [line for line in address_lines if IPV4.search(line)], name
    for variables in inventory(site).host_variables.values():
        # VMs and image downloads are kept from the private IPv4 ranges on any site.
        others = {name: value for name, value in variables.items() if "_closed_" not in name}
        assert not IPV4.findall(json.dumps(others, default=str))


def test_galera_cluster_is_refused_without_ipv4(tmp_path: Path) -> None:
    galera = {"mode": "galera", "nodes": ["control1", "control2"], "arbitrator": "cache1"}
    problems = problems_of(tmp_path, yaml.safe_dump(without_ipv4(mariadb=galera)))
    assert [problem.partition(": ")[2] for problem in problems] == [
        "mariadb.mode: the members of a Galera cluster connect over IPv4, and"
        f" {name} has no IPv4 address on the service network; give it one, or write mode: single"
        for name in ("cache1", "control1", "control2")
    ]


def test_vnc_console_listening_on_ipv4_gets_a_note(tmp_path: Path) -> None:
    raw = without_ipv4()
    graphics = {"TYPE": "VNC", "LISTEN": "0.0.0.0", "RANDOM_PASSWD": True}
    raw["opennebula"].setdefault("templates", {})["six"] = {"attributes": {"GRAPHICS": graphics}}
    (note,) = [
        candidate
        for candidate in notes_of(tmp_path, yaml.safe_dump(raw))
        if "templates.six.a" in candidate
    ]
    assert note.endswith('write LISTEN: "::"')


def test_cvmfs_server_may_have_an_ipv6_address() -> None:
    """The host of a Stratum 1 server is taken from its URL without brackets or port."""
    servers = ["http://[2001:db8::80]/cvmfs/@fqrn@", "http://[2001:db8::81]:8000/cvmfs/@fqrn@"]
    domain = SimpleNamespace(servers=servers)
    site = SimpleNamespace(cvmfs=SimpleNamespace(stratum_ones=(), domains={"own.org": domain}))
    assert stratum_ones(site) == ["2001:db8::80", "2001:db8::81"]


def test_monitord_listens_on_ip_version_of_the_front_end() -> None:
    """OpenNebula 6.10's monitord.conf has ``ADDRESS = "0.0.0.0"``, which IPv6 must override."""
    tasks_file = Path(__file__).parents[3] / "roles/opennebula_frontend/tasks/oned.yml"
    (task,) = [
        candidate
        for candidate in yaml.safe_load(tasks_file.read_text())
        if "monitoring data" in candidate["name"]
    ]
    environment = NativeEnvironment()
    environment.filters["combine"] = combine
    network = environment.from_string(task["b2ct.cloud.oned_conf"]["settings"]["NETWORK"])
    assert network.render(opennebula_frontend_address="10.0.0.1") == {"MONITOR_ADDRESS": "10.0.0.1"}
    assert network.render(opennebula_frontend_address="2001:db8::1")["ADDRESS"] == "::"

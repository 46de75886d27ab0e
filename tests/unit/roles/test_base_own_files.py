"""With a plain inventory, the role base keeps the admin's host entries and firewall rules."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.ansible.inventory import ROOT, ansible

pytestmark = pytest.mark.integration

ROLE = ROOT / "roles/base"
DEBIAN_HOSTS = """\
127.0.0.1\tlocalhost
127.0.1.1\t{host}.example.org\t{host}

# The following lines are desirable for IPv6 capable hosts
::1     localhost ip6-localhost ip6-loopback
ff02::1 ip6-allnodes
"""
DEBIAN_RULES = """\
#!/usr/sbin/nft -f

flush ruleset

table inet filter {
\tchain input {
\t\ttype filter hook input priority filter;
\t}
}
"""


def refusals(folder: Path, tasks_file: str, text_by_host: dict[str, str]) -> dict[str, str]:
    """Run only a task file's guard, on a file for each host; return the messages by failed host."""
    guard = yaml.safe_load((ROLE / "tasks" / tasks_file).read_text())[0]
    guard["block"][0]["ansible.builtin.slurp"]["src"] = f"{folder}/{{{{ inventory_hostname }}}}"
    for host, text in text_by_host.items():
        (folder / host).write_text(text)
    play = {
        "hosts": "all",
        "connection": "local",
        "gather_facts": False,
        "vars_files": [str(ROLE / "defaults/main.yml"), str(ROLE / "vars/main.yml")],
        "tasks": [guard],
    }
    (folder / "play.yml").write_text(json.dumps([play]))
    variables = {
        "ansible_python_interpreter": sys.executable,
        "base_hosts": [{"address": "192.0.2.11", "names": ["control1"]}],
    }
    hosts = ",".join(["missing", *text_by_host])
    arguments = ("-i", hosts, "-e", json.dumps(variables), "play.yml")
    output = ansible("ansible-playbook", *arguments, cwd=folder).stdout
    return dict(re.findall(r"(?s)fatal: \[(\w+)\](.*?)(?=\n(?:fatal|ok|PLAY))", output))


def test_host_entries_that_would_be_lost_are_refused(tmp_path: Path) -> None:
    own_lines = (ROLE / "templates/etc/hosts.j2").read_text().splitlines()[1:3]
    messages = refusals(
        tmp_path,
        "hosts.yml",
        {
            "fresh": DEBIAN_HOSTS.format(host="fresh"),
            "listed": "192.0.2.11 control1 # the front-end\n",
            "deployed": "\n".join([*own_lines, "192.0.2.29 removed\n"]),
            "used": DEBIAN_HOSTS.format(host="used") + "192.0.2.7 nas.example.org nas\n",
        },
    )
    assert list(messages) == ["used"]
    assert "/etc/hosts has nas, nas.example.org, which" in messages["used"]


def test_firewall_rules_that_would_be_lost_are_refused(tmp_path: Path) -> None:
    messages = refusals(
        tmp_path,
        "nftables.yml",
        {
            "fresh": DEBIAN_RULES,
            "deployed": (ROLE / "templates/etc/nftables.conf.j2").read_text(),
            "used": DEBIAN_RULES.replace("\t}", "\t\ttcp dport 9102 accept\n\t}"),
        },
    )
    assert list(messages) == ["used"]
    assert "tcp dport 9102 accept" in messages["used"]

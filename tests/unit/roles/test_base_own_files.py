"""The role base keeps the admin's firewall rules, and with a plain inventory the host entries."""

from __future__ import annotations

import json
import os
import platform
import re
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.render.debian.view import _NFTABLES_CONF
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


def tasks_of(tasks_file: str) -> list[dict]:
    return yaml.safe_load((ROLE / "tasks" / tasks_file).read_text())


def guard_of(folder: Path, tasks_file: str) -> dict:
    """Return only a task file's guard, which reads the file that has the host's name."""
    guard = tasks_of(tasks_file)[0]
    guard["block"][0]["b2ct.cloud.query"]["argv"][1] = f"{folder}/{{{{ inventory_hostname }}}}"
    return guard


def refusals(
    folder: Path, tasks: list[dict], text_by_host: dict[str, str], **variables: str
) -> dict[str, str]:
    """Run tasks in check mode, with a file for each host; return the messages by failed host."""
    for host, text in text_by_host.items():
        (folder / host).write_text(text, encoding="latin-1")
    play = {
        "hosts": "all",
        "connection": "local",
        "gather_facts": False,
        "vars_files": [str(ROLE / "defaults/main.yml"), str(ROLE / "vars/main.yml")],
        "environment": {"PATH": f"{folder}:{os.environ['PATH']}"},
        "tasks": tasks,
    }
    (folder / "play.yml").write_text(json.dumps([play]))
    extra_variables = variables | {
        "ansible_python_interpreter": sys.executable,
        "base_hosts": [{"address": "192.0.2.11", "names": ["control1"]}],
    }
    hosts = ",".join(["missing", *text_by_host])
    arguments = ("-i", hosts, "-e", json.dumps(extra_variables), "--check", "play.yml")
    output = ansible("ansible-playbook", *arguments, cwd=folder).stdout
    return dict(re.findall(r"(?s)fatal: \[(\w+)\](.*?)(?=\n(?:fatal|ok|PLAY))", output))


def test_host_entries_that_would_be_lost_are_refused(tmp_path: Path) -> None:
    own_lines = (ROLE / "templates/etc/hosts.j2").read_text().splitlines()[1:3]
    messages = refusals(
        tmp_path,
        [guard_of(tmp_path, "hosts.yml")],
        {
            "fresh": DEBIAN_HOSTS.format(host="fresh"),
            "renamed": DEBIAN_HOSTS.format(host="debian"),
            "el": "127.0.0.1 localhost localhost.localdomain localhost4 localhost4.localdomain4\n",
            "listed": "192.0.2.11 control1 # the front-end\n",
            "deployed": "\n".join([*own_lines, "192.0.2.29 removed\n"]),
            "used": DEBIAN_HOSTS.format(host="used") + "192.0.2.7 nas.example.org nas\n",
            "alias": "127.0.1.1 debian.example.org debian debian-mirror puppet\n",
            "latin": "192.0.2.7 nas # Büro\n",
        },
    )
    assert sorted(messages) == ["alias", "latin", "used"]
    assert "/etc/hosts has debian-mirror, puppet, which" in messages["alias"]
    assert "/etc/hosts has nas, which" in messages["latin"]
    assert "/etc/hosts has nas, nas.example.org, which" in messages["used"]


def test_name_that_the_role_replaces_is_no_entry_of_the_admin(tmp_path: Path) -> None:
    """With a static address, Debian's installer writes the host's name on that address's line."""
    (tmp_path / "hostnamectl").write_text(f"#!/bin/sh\necho {platform.node()}\n")
    (tmp_path / "hostnamectl").chmod(0o755)
    tasks = [
        {"ansible.builtin.setup": {"gather_subset": ["!all", "!min", "platform"]}},
        *(
            guard_of(tmp_path, "hosts.yml") if "ansible.builtin.import_tasks" in task else task
            for task in tasks_of("hostname.yml")
        ),
    ]
    texts = {"fresh": f"192.0.2.21 {platform.node()}\n", "used": "192.0.2.7 nas\n"}
    assert list(refusals(tmp_path, tasks, texts, base_hostname="node1")) == ["used"]


@pytest.mark.parametrize("site", ["", "torino"])
def test_firewall_rules_that_would_be_lost_are_refused(site: str, tmp_path: Path) -> None:
    """A site's node, too, may have had its system before b2ct.

    The first release's installer named its table "filter".
    """
    messages = refusals(
        tmp_path,
        [guard_of(tmp_path, "nftables.yml")],
        {
            "fresh": DEBIAN_RULES,
            "installed": "\n".join(_NFTABLES_CONF),
            "first": "\n".join(_NFTABLES_CONF).replace("inet b2ct", "inet filter"),
            "deployed": (ROLE / "templates/etc/nftables.conf.j2").read_text(),
            "used": DEBIAN_RULES.replace("\t}", "\t\ttcp dport 9102 accept\n\t}"),
            "latin": "# Büro\nadd rule inet filter input drop\n",
        },
        b2ct_site=site,
    )
    assert sorted(messages) == ["latin", "used"]
    assert "add rule inet filter input drop" in messages["latin"]
    assert "tcp dport 9102 accept" in messages["used"]

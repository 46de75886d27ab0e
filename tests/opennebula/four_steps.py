"""A new admin's first commands, typed in a terminal on a workstation that knows no server yet."""

from __future__ import annotations

import csv
import os
import re
import ssl
import xmlrpc.client
from collections.abc import Mapping
from xml.etree import ElementTree

from tests.containers import ordinary_admin
from tests.containers.places import ROOT
from tests.containers.session import ADMIN, admin_public_key
from tests.opennebula.first_site import ENVIRONMENT, FOLDER, oneadmin, run_on
from tests.opennebula.reader import TERMINAL_LOG
from tests.support import ordinary
from tests.support.terminal import type_in_terminal

#: By the beginning of the question. Enter accepts the suggestion for any other.
KEY_ANSWER = {"The admin's ssh public key": admin_public_key()}
NEW_SITE_ANSWERS = KEY_ANSWER | {"Login name": ADMIN, "DNS servers": "10.89.0.1"}
ACCEPT_SERVERS = {"Accept these servers": "yes"}
_VENDOR_EXPORT = ROOT / "tests/data/servers/vendor-export.csv"


def write_server_list(name: str, roles: Mapping[str, str]) -> None:
    """Write a vendor's export with a row for each container; ``roles`` has their names."""
    with _VENDOR_EXPORT.open(encoding="utf-8-sig") as file:
        example = next(csv.DictReader(file))
    FOLDER.mkdir(exist_ok=True)
    with (FOLDER / name).open("w", encoding="utf-8-sig", newline="") as file:
        writer = csv.DictWriter(file, list(example), quoting=csv.QUOTE_ALL)
        writer.writeheader()
        for node, role in roles.items():
            address = run_on(node, "hostname --all-ip-addresses").split()[0]
            number = address.rpartition(".")[2]
            cells = {
                "Device Name": f"{node}.scenario.example.org",
                "Service Tag": f"7QX{number}M3",
                "Role": role,
                "IP Address": address,
                "Gateway": "10.89.0.1",
                "NIC.Embedded.1-1-1": run_on(node, "cat /sys/class/net/eth0/address").strip(),
                "iDRAC IP": f"10.89.1.{number}",
            }
            writer.writerow(example | cells)


def type_command(command: str, answers: Mapping[str, str] | None = None) -> str:
    """Run a shell command in a terminal, answer its questions, and return what it has shown.

    The command must succeed, and ask for each of ``answers``. Of Molecule's settings for Ansible,
    it gets only the admin's private key.
    """
    environment = {
        name: value
        for name, value in os.environ.items()
        if name == "ANSIBLE_PRIVATE_KEY_FILE" or not name.startswith("ANSIBLE_")
    }
    TERMINAL_LOG.parent.mkdir(parents=True, exist_ok=True)
    with (
        ordinary.workstation(ordinary_admin.ssh_config(FOLDER / "known_hosts")) as variables,
        TERMINAL_LOG.open("a") as log,
    ):
        log.write(f"$ {command}\n")
        environment |= ENVIRONMENT | variables
        return type_in_terminal(
            command, answers or {}, folder=FOLDER, environment=environment, log=log
        )


def hosts_of_past_vms() -> list[str]:
    """Return the host of each VM that has run and ended, according to OpenNebula's accounting."""
    records = ElementTree.fromstring(oneadmin("oneacct --xml"))
    return [
        record.findtext("HOSTNAME", "").partition(".")[0]
        for record in records
        if "0" not in (record.findtext("RSTIME"), record.findtext("ETIME"))
    ]


def assert_summary_leads_to_the_cloud(output: str) -> None:
    """Log in as the end of `b2ct up` says, and open its report."""
    summary = output.partition("torino is up; a test VM has run.\n")[2]
    fields = dict(re.findall(r"(?m)^  (\w[\w ]*): +(.+)$", summary))
    assert fields, output[-2000:]
    password = type_command(fields["Password"]).splitlines()[-1]
    authority = run_on("control1", "cat /etc/b2ct/tls/ca.pem")
    context = ssl.create_default_context(cadata=authority)
    address = fields["Web interface"]
    with xmlrpc.client.ServerProxy(f"{address}/RPC2", context=context) as cloud:
        is_accepted, *_ = cloud.one.user.info(f"{fields['User']}:{password}", -1)
    assert is_accepted
    assert "control1" in (FOLDER / fields["Report"]).read_text()

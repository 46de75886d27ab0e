"""What a scenario's site sends to APEL. The playbook grid_cloud/apel.yml installs the sender."""

from __future__ import annotations

import re

from tests.opennebula.first_site import run_on

SETTINGS = {
    "site": "EXAMPLE-TORINO",
    "server": "iam.scenario.example.org",
    "since": "2020-01",
    "organisations": {"belle": "belle"},
    "certificate": "/etc/ssl/sender.pem",
    "key": "/etc/ssl/sender.pem",
}


def send() -> list[dict[str, str]]:
    """Collect the usage, run the nightly APEL service, and return the records that it sent."""
    run_on("control1", "systemctl start b2ct-usage")
    print_new_log = (
        "journalctl --sync; journalctl -u b2ct-apel -o cat --cursor-file /run/sent.cursor"
    )
    log = run_on("control1", f"systemctl start b2ct-apel; {print_new_log}")
    records = re.findall(r"(?ms)^(VMUUID: .*?)^%%$", log)
    return [dict(line.split(": ") for line in record.splitlines()) for record in records]

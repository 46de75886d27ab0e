"""What an admin types into the handbook's search is in a title or heading of the right page."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

DOCS = Path(__file__).resolve().parents[2] / "docs"
SEARCHES = {
    "IPMI": "explanation/shared-storage.md",
    "split brain": "how-to/repair-the-failover-pair.md",
    "air-gapped": "how-to/install-without-the-internet.md",
    "live migration": "how-to/empty-a-hypervisor.md",
    "high availability": "how-to/run-a-failover-pair.md",
    "STONITH": "explanation/shared-storage.md",
    "multipath": "explanation/shared-storage.md",
    "iSCSI": "explanation/shared-storage.md",
    "CLVM": "explanation/shared-storage.md",
    "PXE": "how-to/make-an-install-key.md",
    "iLO": "how-to/install-through-the-management-boards.md",
    "UEFI": "reference/install-media.md",
    "maintenance mode": "how-to/empty-a-hypervisor.md",
    "disaster recovery": "how-to/back-up-and-restore.md",
    "renew certificate": "how-to/use-your-own-certificate.md",
    "Active Directory": "how-to/log-in-with-ldap.md",
    "GPU passthrough": "how-to/pass-a-card-through.md",
    "LACP": "how-to/set-bond-options.md",
    "VLAN": "reference/virtual-networks.md",
    "firewall ports": "reference/roles.md",
    "quota": "reference/opennebula-objects.md",
    "Terraform": "how-to/offer-ec2.md",
    "dry run": "how-to/deploy-a-change.md",
    "log files": "how-to/troubleshooting.md",
    "VM pending": "how-to/troubleshooting.md",
}


def matching_headings(search: str, text: str) -> list[str]:
    """Return the headings in which each word of the search begins a word."""
    without_code = re.sub(r"```.*?```", "", text, flags=re.S)
    return [
        heading
        for heading in re.findall(r"^#+ (.*)$", without_code, re.M)
        if all(re.search(rf"\b{re.escape(word)}", heading, re.I) for word in search.split())
    ]


@pytest.mark.parametrize(("search", "page"), SEARCHES.items())
def test_a_search_matches_a_heading(search, page):
    assert matching_headings(search, (DOCS / page).read_text())


def test_prose_comments_and_parts_of_words_do_not_match():
    text = "# Pilots\n\niLO\n\n```sh\n# iLO\n```\n\n## Redfish and ILO\n"
    assert matching_headings("iLO", text) == ["Redfish and ILO"]

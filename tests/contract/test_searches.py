"""Typical search terms of admins match a title or heading on the right handbook page."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGE_BY_SEARCH_TERM = {
    "IPMI": "core/set-up-the-san.md",
    "split brain": "guides/repair-the-ha-pair.md",
    "air-gapped": "optional/customise-the-installation.md",
    "live migration": "core/operate-the-site.md",
    "high availability": "core/set-up-high-availability.md",
    "STONITH": "core/set-up-the-san.md",
    "multipath": "core/set-up-the-san.md",
    "iSCSI": "core/set-up-the-san.md",
    "CLVM": "core/set-up-the-san.md",
    "PXE": "core/install-the-servers.md",
    "iLO": "optional/use-bmcs-and-discovery.md",
    "UEFI": "reference/install-media.md",
    "maintenance mode": "core/operate-the-site.md",
    "disaster recovery": "guides/recover-from-a-disaster.md",
    "renew certificate": "guides/manage-secrets-and-certificates.md",
    "Active Directory": "optional/manage-logins-and-bans.md",
    "GPU passthrough": "reference/opennebula.md",
    "LACP": "guides/configure-networks.md",
    "VLAN": "reference/virtual-networks.md",
    "firewall ports": "reference/roles.md",
    "quota": "reference/opennebula-objects.md",
    "Terraform": "optional/offer-an-ec2-api.md",
    "dry run": "core/deploy-the-cloud.md",
    "log files": "guides/troubleshooting.md",
    "VM pending": "guides/troubleshooting.md",
}


def matching_headings(search: str, text: str) -> list[str]:
    """Return the headings in which every search term matches the start of a word."""
    without_code = re.sub(r"```.*?```", "", text, flags=re.S)
    return [
        heading
        for heading in re.findall(r"^#+ (.*)$", without_code, re.M)
        if all(re.search(rf"\b{re.escape(word)}", heading, re.I) for word in search.split())
    ]


@pytest.mark.parametrize(("search", "page"), PAGE_BY_SEARCH_TERM.items())
def test_search_term_matches_a_heading_of_the_expected_page(search, page):
    assert matching_headings(search, (DOCS / page).read_text())


def test_search_ignores_prose_code_comments_and_parts_of_words():
    text = "# Pilots\n\niLO\n\n```sh\n# iLO\n```\n\n## Redfish and ILO\n"
    assert matching_headings("iLO", text) == ["Redfish and ILO"]

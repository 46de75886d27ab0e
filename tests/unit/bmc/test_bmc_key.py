"""The ``board`` setting of site.yml, and the defaults that it takes from the fence devices."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.load import check_text
from b2ct.model.nodes.bmc import ResolvedBmc
from tests.support.sites.site_texts import BASE, alter_site_text, problems_of

FINGERPRINT = "ab" * 32
IPMI_FENCE = '{agent: fence_ipmilan, options: {ip: "bmc-{node}.example.org", username: fence}}'
URL = "https://bmc-node1.example.org"


def site_with(hardware: str, node: str = "") -> tuple[str, int]:
    """Return site.yml with one line added to the hardware profile and one to node1.

    The second result is the number of the line that is marked with ``#!``.
    """
    text = BASE.replace("    serial: SN0002\n", f"    serial: SN0002\n    {node}\n")
    return alter_site_text("  box:\n", f"  box:\n    {hardware}\n", text)


@pytest.mark.parametrize(
    ("hardware", "node", "expected"),
    [
        ("", "", None),
        (f"fence: [{IPMI_FENCE}]", "", ResolvedBmc(URL, "fence", None, None, fences=True)),
        (
            f"fence: [{IPMI_FENCE}]",
            "board: {user: b}",
            ResolvedBmc(URL, "b", None, None, fences=False),
        ),
        (
            f"fence: [{IPMI_FENCE}]",
            'board: {url: "https://other", user: fence}',
            ResolvedBmc("https://other", "fence", None, None, fences=False),
        ),
        (
            f"fence: [{IPMI_FENCE}, {IPMI_FENCE.replace('bmc', 'ilo')}]",
            "",
            ResolvedBmc("", "", None, None, fences=False),
        ),
        (
            'board: {url: "https://bmc-{node}.example.org/", user: b, authority: ca.pem}',
            f'board: {{fingerprint: "{":".join(["AB"] * 32)}"}}',
            ResolvedBmc(URL, "b", FINGERPRINT, None, fences=False),
        ),
    ],
)
def test_bmc_settings_are_merged_from_fence_hardware_and_node(
    hardware: str, node: str, expected: ResolvedBmc | None
) -> None:
    """A node's ``board`` (BMC) setting overrides its hardware's, and then the fence device's.

    Two fence devices give no default. ``fences`` is true only if a fence device has the BMC's
    address and user.
    """
    assert (
        check_text(site_with(hardware, node)[0], Path("site.yml")).resolved["node1"].board
        == expected
    )


@pytest.mark.parametrize(
    ("bmc_settings", "message"),
    [
        ('url: "http://bmc", user: b', "is not encrypted"),
        ('url: "https://b:secret@bmc", user: b', "contains credentials"),
        ('url: "https://bmc/redfish/v1", user: b', "without a path"),
        ('url: "https://bmc:99999", user: b', "is not the address of a BMC"),
        ('url: "https://bmc", user: b, fingerprint: "AB:CD"', "is not a SHA256 fingerprint"),
        (f'url: "https://bmc", user: b, fingerprint: {FINGERPRINT}, authority: a', "has both"),
        ("user: b", "has no url"),
        ('url: "https://bmc"', "has no user"),
    ],
)
def test_invalid_bmc_setting_is_reported_with_its_line(
    tmp_path: Path, bmc_settings: str, message: str
) -> None:
    """``board`` is the BMC setting, and ``#!`` marks its line. No password may be echoed."""
    text, line = site_with("", f"board: {{{bmc_settings}}}  #!")
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: nodes.node1.board") and message in problem
    assert "secret" not in problem

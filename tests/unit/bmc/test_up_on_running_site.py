"""`b2ct up` on two nodes that b2ct has deployed, but not installed. ssh is a double."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import read_site
from tests.support.doubles.bmc_fixtures import MACS, BmcSite

pytestmark = pytest.mark.integration


def deploy_as_site(bmc_site: BmcSite, name: str, site_name: str) -> None:
    """Give a node the files of a deployment, with the CA of the site ``site_name``."""
    root = bmc_site.system(name)
    release = read_site(bmc_site.site).site.resolved[name].release
    (root / "etc/os-release").write_text(f"ID=debian\nVERSION_ID={release.major}\n")
    (root / "sys/class/net/eno1").mkdir(parents=True)
    (root / "sys/class/net/eno1/address").write_text(f"{MACS[name].lower()}\n")
    (root / "etc/b2ct/tls").mkdir()
    argv = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", root / "key"]
    argv += [
        "-subj",
        f"/CN=Authority of the site {site_name}",
        "-out",
        root / "etc/b2ct/tls/ca.pem",
    ]
    subprocess.run(argv, check=True, capture_output=True)


@pytest.fixture
def deployed(bmc_site: BmcSite, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Let both nodes belong to the site; return the list that records each deployment."""
    for name in MACS:
        deploy_as_site(bmc_site, name, read_site(bmc_site.site).site.site.name)
    sites: list[Path] = []
    monkeypatch.setattr("b2ct.commands.up.deploy", lambda site, *_, **__: sites.append(site))
    # The double of ssh runs commands on this host, so no playbook may start.
    monkeypatch.setattr("b2ct.maintain.first_login.lasting_login", lambda *given: given[-1])
    monkeypatch.chdir(bmc_site.folder)
    return sites


def up(bmc_site: BmcSite, *options: str) -> Result:
    arguments = ["up", str(bmc_site.site), "-u", "ada", "--timeout", "0.1s", *options]
    return CliRunner().invoke(main, arguments, catch_exceptions=False)


def test_own_nodes_need_no_consent(bmc_site: BmcSite, deployed: list[Path]) -> None:
    result = up(bmc_site)
    assert deployed, result.output


def test_namesake_in_another_site_is_taken_over_only_with_consent(
    bmc_site: BmcSite, deployed: list[Path]
) -> None:
    deploy_as_site(bmc_site, "node2", "milano")
    result = up(bmc_site)
    assert (result.exit_code, deployed) == (2, []), result.output
    assert "of the site milano" in result.stderr
    result = up(bmc_site, "--consent-to-take-over")
    assert deployed, result.output

"""The how-to page on grid jobs, on a site from `b2ct new`. The tests run in their order."""

from __future__ import annotations

from xml.etree import ElementTree

import yaml

from tests.containers.grid import IAM, GridJobs, trust
from tests.opennebula import first_site
from tests.opennebula.batch_queue import add_queue, serve_homes
from tests.opennebula.first_site import FOLDER, FRONT, SITE, block, edit_site, on, oneadmin, run

PAGE, PASSWORD = "accept-grid-jobs.md", "not-a-real-password"


def describe_site(site: dict) -> None:
    node = {"roles": ["control", "hypervisor"], "addresses": {"service": FRONT}}
    site["nodes"] = {"control1": node}
    site["opennebula"].pop("test_template", None)
    add_queue(site)
    site["batch"]["idle_minutes"] = 60  # an emulated worker starts slowly
    site |= yaml.safe_load(block(PAGE, "yaml").replace(".example.org", ".scenario.example.org"))
    site["grid"]["accounts"][0]["issuer"] += "belle"
    site["grid"]["banned"] = ["mallory"]
    site["site"]["trust"] = [on("organisation", "cat /root/iam.pem")]
    site["ban_list"] = {"url": f"{IAM}/bans.txt"}
    site["backup"] = {"repository": str(FOLDER / "backups")}


def test_the_site_is_written() -> None:
    first_site.new("none")
    edit_site(describe_site)
    first_site.add_to_vault(
        {"vault_opennebula_user_passwords": {"jobs": PASSWORD}, "vault_backup_password": PASSWORD}
    )
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/batch.yml").write_text("batch_serve_homes: false\n")
    run("b2ct", "check", "torino")


def test_the_image_is_built() -> None:
    run("b2ct", "image", "build", "torino", "--worker")


def test_the_site_is_deployed() -> None:
    run("sh", "-ec", block(PAGE, "sh"))
    serve_homes()
    handover = (FOLDER / "for-belle.txt").read_text()
    trust(handover[handover.index("-----BEGIN") :])


class TestJobs(GridJobs):
    def workers(self) -> list[ElementTree.Element]:
        return ElementTree.fromstring(oneadmin("onevm list --xml")).findall("VM")


def test_the_site_is_saved_and_accepted() -> None:
    first_site.backup("--init")
    run("b2ct", "verify", "torino")


def test_a_deployment_without_the_section_stops_the_ce() -> None:
    edit_site(lambda site: site.pop("grid"))
    run("b2ct", "deploy", "torino")
    assert "9443" not in on("control1", "ss -ltn; nft --stateless list ruleset")
    run("b2ct", "prune", "torino", "--consent")
    assert "grid" not in on("control1", "ls /etc/b2ct /etc/b2ct/tls /usr/local/sbin")

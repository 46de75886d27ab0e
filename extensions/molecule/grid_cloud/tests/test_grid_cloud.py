"""The how-to page on grid jobs, on a site from `b2ct new`. The tests run in their order."""

from __future__ import annotations

import time
from xml.etree import ElementTree

import yaml

from tests.containers.grid import IAM, SLOW_S, GridJobs, Submitter, trust
from tests.opennebula import apel, first_site
from tests.opennebula.batch_queue import add_queue, serve_homes
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    SITE,
    code_block,
    edit_site,
    oneadmin,
    run,
    run_on,
)
from tests.support.pages import section
from tests.support.waiting import until

HOW_TO = section("optional/run-workers-and-batch-jobs.md", "Accept grid jobs with an ARC-CE")
PASSWORD = "not-a-real-password"


def configure_site(site: dict) -> None:
    """Make it a one-node site with a batch queue, a ban list, backups, APEL and an ARC-CE."""
    node = {"roles": ["control", "hypervisor"], "addresses": {"service": FRONTEND_IP}}
    site["nodes"] = {"control1": node}
    site["opennebula"].pop("test_template", None)
    add_queue(site)
    site["batch"]["idle_minutes"] = 60  # an emulated worker starts slowly
    site["site"]["trust"] = [run_on("organisation", "cat /root/iam.pem")]
    site["ban_list"] = {"url": f"{IAM}/bans.txt"}
    site["backup"] = {"repository": str(FOLDER / "backups")}
    site["usage"] = {"apel": apel.SETTINGS}
    add_grid(site)


def add_grid(site: dict) -> None:
    """Add the documented ``grid`` setting, with the scenario's token issuer and a banned user."""
    site |= yaml.safe_load(
        code_block(HOW_TO, "yaml").replace(".example.org", ".scenario.example.org")
    )
    site["grid"]["accounts"][0]["issuer"] += "belle"
    site["grid"]["banned"] = ["mallory"]


def test_site_with_documented_grid_settings_passes_check() -> None:
    first_site.create_site("none")
    edit_site(configure_site)
    first_site.add_to_vault(
        {"vault_opennebula_user_passwords": {"jobs": PASSWORD}, "vault_backup_password": PASSWORD}
    )
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/batch.yml").write_text("batch_serve_homes: false\n")
    run("b2ct", "check", "torino")


def test_worker_image_builds() -> None:
    run("b2ct", "image", "build", "torino", "--worker")


def test_documented_commands_deploy_site_and_write_handover() -> None:
    run("sh", "-ec", code_block(HOW_TO, "sh"))
    serve_homes()
    handover = (FOLDER / "for-belle.txt").read_text()
    trust(handover[handover.index("-----BEGIN") :])


class TestJobs(GridJobs):
    def workers(self) -> list[ElementTree.Element]:
        return ElementTree.fromstring(oneadmin("onevm list --xml")).findall("VM")


def test_100_jobs_run_exactly_once_across_arc_restart() -> None:
    """Each job appends its folder to one shared file. ARC is restarted while some still wait."""
    pilot = Submitter()
    # Otherwise each job starts a systemd user manager, which is slow in an emulated VM.
    run_on("control1", "srun loginctl enable-linger grid-belle")
    run_on("control1", ": >/srv/batch/runs; chown grid-belle /srv/batch/runs")
    jobs = pilot.submit("pwd | tee -a /srv/batch/runs", count=100)
    assert len(jobs) == 100

    def recorded_runs() -> list[str]:
        return run_on("control1", "cat /srv/batch/runs").splitlines()

    until("some have run", recorded_runs, SLOW_S, pause_s=5)
    assert len(recorded_runs()) < 100
    run_on("control1", "systemctl restart arc-arex arc-arex-ws")
    until(
        "all have run", lambda: len(recorded_runs()) >= 100, SLOW_S, pause_s=20
    )  # cheaper than arcstat
    assert len(set(pilot.outputs(jobs))) == 100
    assert len(recorded_runs()) == 100


def test_apel_gets_worker_vm_records_but_no_job_records() -> None:
    """The VM's record already covers its jobs, so ARC must not report them to APEL too."""
    (worker,) = TestJobs().workers()
    records = apel.send()
    assert {record["MachineName"] for record in records} == {f"one-{worker.findtext('ID')}"}
    assert records[-1]["FQAN"].startswith("/belle/")
    assert 0 < int(records[-1]["WallDuration"]) <= time.time() - int(worker.findtext("STIME"))
    assert "[arex/jura/apel" not in run_on("control1", "arcctl config dump")


def test_site_is_backed_up_and_passes_verify() -> None:
    """The file in .grid stands for a job's credential; the later restore must not return it."""
    run_on("control1", "echo credential >/srv/batch/.grid/proxy")
    first_site.backup("--init")
    run("b2ct", "verify", "torino")


def test_deploy_without_grid_setting_stops_arc_ce_but_not_slurm() -> None:
    """The ARC-CE listens on port 9443, and its daemon is arched."""
    edit_site(lambda site: site.pop("grid"))
    run("b2ct", "deploy", "torino")
    assert "9443" not in run_on("control1", "ss -ltn; nft --stateless list ruleset")
    processes = run_on("control1", "ps -e -o comm").split()
    assert "arched" not in processes
    assert "slurmctld" in processes


def test_prune_removes_grid_config_and_deletes_data_only_if_named() -> None:
    """The job files in /srv/batch/.grid stay until ``--delete-data`` names them."""
    run("b2ct", "prune", "torino", "--consent")
    folders = "/etc/b2ct /etc/nginx /etc/systemd/system /usr/local/sbin"
    files = run_on("control1", f"find {folders} ! -type d ! -path '/etc/b2ct/ca/*'").splitlines()
    assert [file for file in files if "grid" in file or "arc-" in file] == []
    assert run_on("control1", "ls /srv/batch/.grid")
    delete_options = [
        f"--delete-data=control1:data:{name}" for name in ("grid", "grid-jobs", "grid-bans")
    ]
    assert "; 0 left" in run("b2ct", "prune", "torino", "--consent", *delete_options)
    assert not run_on("control1", "ls /srv/batch/.grid")


def test_a_restore_rebuilds_the_ce_and_its_bans_but_no_job_files() -> None:
    """Add the ARC-CE to site.yml again, delete a home directory, and restore the batch data.

    mallory is banned in site.yml, and trudy by the ban list. The home directory must return, closed
    to the grid account.
    """
    edit_site(add_grid)
    run_on("control1", "rm -r /srv/batch/phys /srv/batch/runs")
    run("b2ct", "restore", "torino", "--only", "batch")
    assert run_on("control1", "cat /srv/batch/phys/thesis") == "draft\n"
    assert "user:grid-belle:---" in run_on("control1", "getfacl /srv/batch/phys")
    assert not run_on("control1", "ls /srv/batch/.grid")
    assert [Submitter(sub=subject).status() for subject in ("mallory", "trudy")] == ["403"] * 2
    pilot = Submitter()
    assert pilot.outputs(pilot.submit("hostname")) == ["jobs-1"]

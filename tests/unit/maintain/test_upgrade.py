"""Test ``b2ct upgrade``: its steps with mocks, and its package script with the real apt."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from b2ct.deploy.installed import refuse_wrong_release_line, version_command
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.services import start_opennebula
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.maintain.updates import upgrade_steps
from b2ct.maintain.updates.upgrade import upgrade
from b2ct.maintain.updates.upgrade_space import upgrade_space_problems
from b2ct.maintain.updates.upgrade_steps import Upgrade
from b2ct.opennebula.oned import Oned as Relay
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.remote.record import FILE
from tests.lab.runs import with_vault
from tests.releases.stored import only, stored
from tests.support.maintain import releases
from tests.support.maintain.control import active_units, make_ha_pair, masked_units
from tests.support.maintain.fixtures import Killed, perform_successfully
from tests.support.maintain.keys import FENCE
from tests.support.maintain.releases import APT_SOURCE_FILE, PASSWORD, install, publish_release

__all__ = ["stored"]  # for pytest

pytestmark = pytest.mark.integration

#: Marks cases that are left out of ``make check``, which keeps one case of each kind.
LAB_ONLY = pytest.mark.lab


@pytest.fixture
def site(bench, failing_checks, monkeypatch):
    """Return a site with one hypervisor and a VM; two more hosts are not in site.yml.

    Of those, node2 is disabled (status 1) and node3 offline (2). Ansible is mocked, and the test
    fails if any VM changes its state.
    """
    del bench.data["nodes"]["node2"], bench.data["nodes"]["node3"]
    bench.stage.add_vm("node1")
    bench.stage.host("node2")["status"] = 1
    bench.stage.host("node3")["status"] = 2
    bench.oned.entered = lambda _: pytest.fail("a machine has changed its state")

    def fake_play(current_upgrade, tag, names):
        """Imitate the upgrade's plays: switch the apt source, or apply the oned settings."""
        for name in names:
            if tag == "upgrade_repository":
                bench.put(name, APT_SOURCE_FILE, f"{current_upgrade.plan.line}\n")
            else:
                file = bench.nodes / name / "etc/one/oned.conf"
                file.write_text(file.read_text().replace("0.0.0.0", "127.0.0.1"))
        return []

    monkeypatch.setattr(upgrade_steps.Upgrade, "play", fake_play)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    monkeypatch.setattr("b2ct.maintain.site.PAUSE_S", 0.01)
    return bench


def site_snapshot(bench):
    """Return everything that an upgrade changes: database, packages, files, units and hosts.

    The key ``name`` holds a node's active and masked units, and ``(name, "marks")`` whether its
    record has an unfinished upgrade.
    """
    with contextlib.closing(sqlite3.connect(bench.nodes / "database")) as database:
        snapshot = {"database": list(database.iterdump())}
    for name in bench.data["nodes"]:
        for file in ("installed", APT_SOURCE_FILE, "etc/one/oned.conf", "etc/onecfg.conf"):
            if (path := bench.nodes / name / file).exists():
                snapshot[name, file] = sorted(path.read_text().splitlines())
        snapshot[name] = active_units(bench, name), masked_units(bench, name)
        record = bench.nodes / name / FILE.lstrip("/")
        snapshot[name, "marks"] = record.exists() and '"plan"' in record.read_text()
    zone_is_disabled = bench.oned.world.data.get("closed", False)
    return snapshot | {
        "cloud": (bench.stage.host_statuses(), bench.stage.vm_placements(), zone_is_disabled)
    }


def assert_upgraded(bench, version="7.4.0", active_front_end="control1", migrations=1):
    """Assert that packages and database are upgraded, and all services and hosts are back.

    Tables named ``old_*`` would be leftovers of a migration. The fake oned logs "too early" if it
    is started before the upgrade is ready for it.
    """
    snapshot = site_snapshot(bench)
    assert snapshot["cloud"] == ({"node2": 1, "node3": 2}, {0: ("node1", "RUNNING")}, False)
    dump = "".join(snapshot["database"])
    assert "'7.4','7.4'" in dump and "a record" in dump and "old_" not in dump
    for name in bench.data["nodes"]:
        assert {line.split()[1] for line in snapshot[name, "installed"]} == {f"{version}-1"}
        assert ("opennebula" in snapshot[name][0]) == (name == active_front_end)
        assert not snapshot[name][1] and not snapshot[name, "marks"]
        if name.startswith("control"):
            assert snapshot[name, "etc/one/oned.conf"] == ["GRPC 127.0.0.1", "an admin's setting"]
    log = bench.log()
    assert log.count("migrates") == migrations and "too early" not in str(log)
    assert log.index("node1 restarts libvirtd.service") < log.index("sync 0,1 --force")


@pytest.mark.parametrize("modular_runs", [False, True])
def test_masked_libvirtd_is_restarted_unless_virtqemud_runs(bench, modular_runs):
    install(bench, "7.4.0")
    (bench.nodes / "node1/etc/systemd/system/libvirtd.service").symlink_to("/dev/null")
    if modular_runs:
        bench.put("node1", "active/virtqemud.socket")
    subprocess.run(
        ["ssh", "node1", role_script_command("opennebula_node", "upgrade.sh")], check=True
    )
    assert ("node1 restarts libvirtd.service" in bench.log()) is not modular_runs


def test_a_new_datastore_directory_is_refused_before_the_first_step(site):
    install(site, "7.0.2")
    site.put("control1", "etc/one/oned.conf", "# Changed by b2ct\n")
    site.put("control1", "var/lib/one/.one/oneflow_auth")
    site.put("control1", "var/lib/one/vms/0/deployment.0")
    assert "Migrate the database" in site.b2ct("upgrade", "--dry-run").stdout
    site.data["opennebula"]["settings"] = {"DATASTORE_LOCATION": "/srv/datastores"}
    site.save()
    before = site_snapshot(site)
    assert "DATASTORE_LOCATION changes from" in site.b2ct("upgrade", code=2).output
    assert site_snapshot(site) == before


def set_version(bench, version):
    bench.data["opennebula"]["version"] = version
    bench.save()


def upgrade_with_kills(running, monkeypatch):
    """Run the upgrade, killing it after each new change; yield before each restart.

    Each yield gives the number of kills so far.
    """
    killed_after = set()

    def wrap_with_kill(real_function, first_argument, is_change):
        """Wrap a function so that it raises ``Killed`` after each change that it has not seen."""

        def wrapper(*words, **options):
            result = real_function(*words, **options)
            change = str(words[first_argument:])
            if is_change(change) and change not in killed_after:
                killed_after.add(change)
                raise Killed
            return result

        return wrapper

    change_markers = ("systemd-run", "rm -rf /var/lib/b2ct", "rm -f /var/lib/b2ct", "services.sh")
    change_markers += ("upgrade.sh dump", "sqlite.sh dump", "upgrade.sh drivers")
    # The node's name is not part of the key, so only the first node to run a script causes a kill.
    killing_run = wrap_with_kill(
        RemoteHosts.run, 2, lambda arguments: any(marker in arguments for marker in change_markers)
    )
    killing_call = wrap_with_kill(
        Relay.call, 1, lambda arguments: "status" in arguments or "enable" in arguments
    )
    monkeypatch.setattr(RemoteHosts, "run", killing_run)
    monkeypatch.setattr(Relay, "call", killing_call)
    monkeypatch.setattr(Upgrade, "_note", wrap_with_kill(Upgrade._note, 1, bool))
    while True:
        try:
            operation = upgrade(running, 1)
            assert not operation.obstacles
            operation.perform()
        except Killed:
            yield len(killed_after)
        else:
            return


@LAB_ONLY
def test_upgrade_from_7_0_then_patch_release_but_no_downgrade(site):
    """Upgrade to 7.4.0 despite an fsck error, then to 7.4.1; going back to 7.2 is refused."""
    install(site, "7.0.2")
    before = site_snapshot(site)
    assert "Migrate the database" in site.b2ct("upgrade", "--dry-run").stdout
    assert site_snapshot(site) == before
    (site.nodes / "fail-fsck").touch()
    output = site.b2ct("upgrade").stdout
    assert "onedb fsck finds 1 error" in output and "onehost sync node3 --force" in output
    assert_upgraded(site)
    with site.running() as running_site:
        assert not upgrade(running_site, 1).steps
        with (site.nodes / "repo/7.4").open("r+") as repo:
            old = repo.read()
            repo.seek(0)
            repo.write(old.replace("7.4.0", "7.4.1") + old)
        site.put("control1", "etc/one/oned.conf", "an admin's setting\n")
        perform_successfully(upgrade(running_site, 1))
    assert_upgraded(site, "7.4.1")
    set_version(site, "7.2")
    output = site.b2ct("upgrade", code=2).output
    assert (
        "7.4.1 on control1" in output and 'no downgrade; set opennebula.version to "7.4"' in output
    )


@pytest.mark.slow
def test_upgrade_killed_after_each_change_still_completes(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    with site.running() as running_site:
        assert len(list(upgrade_with_kills(running_site, monkeypatch))) > 15
    assert_upgraded(site)


@LAB_ONLY
def test_rollback_of_failed_migration_survives_repeated_kills(site, monkeypatch):
    """b2ct is killed before its rollback; the old version in site.yml then asks for it again."""
    install(site, "7.2.0", sqlite=True)
    before = site_snapshot(site)
    (site.nodes / "fail-onedb").touch()
    with site.running() as running_site:
        with monkeypatch.context() as patch:
            patch.setattr(upgrade_steps.Upgrade, "go_back", lambda _: (_ for _ in ()).throw(Killed))
            with pytest.raises(Killed):
                upgrade(running_site, 1).perform()
        with pytest.raises(B2ctError, match="upgrade of OpenNebula is not finished"):
            start_opennebula(running_site)
    assert "upgrade is not finished" in site.b2ct("update", code=2).stdout
    set_version(site, "7.2")
    with site.running() as running_site:
        for _ in upgrade_with_kills(running_site, monkeypatch):
            pass
    assert site_snapshot(site) == before and "too early" not in str(site.log())


def kill_upgrade_before(site, monkeypatch, step):
    """Run an upgrade, and kill it just before the method ``step``."""
    with site.running() as running_site, monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(upgrade_steps.Upgrade, step, lambda _: (_ for _ in ()).throw(Killed))
        upgrade(running_site, 1).perform()


@pytest.mark.slow
def test_killed_upgrade_blocks_backup_and_can_be_given_up(site, monkeypatch, tmp_path):
    """Killed before it reopens the cloud, the upgrade is undone; the 7.4 database is set aside."""
    install(site, "7.0.2", sqlite=True)
    site.data["backup"] = {"repository": str(site.nodes / "backups"), "images": False}
    site.save()
    before = site_snapshot(site)
    kill_upgrade_before(site, monkeypatch, "open")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for file in ("etc/b2ct/ca/key.pem", "var/lib/one/.ssh/id_rsa"):
        site.put("control1", file)
    with with_vault(site.folder, tmp_path, "vault_backup_password: that-of-the-backups\n"):
        assert "upgrade is not finished" in site.b2ct("backup", "--init", code=2).output
    (site.folder / "vault.yml").unlink()
    assert not (site.nodes / "backups").exists()
    assert "the replaced database stays" in site.b2ct("give-up").stdout
    assert site_snapshot(site) == before and not site.unfinished()
    (replaced_database,) = site.nodes.glob("control1/var/lib/one/one.db.before-restore-*Z")
    with contextlib.closing(sqlite3.connect(replaced_database)) as database:
        assert database.execute("SELECT * FROM versions").fetchall() == [("7.4", "7.4")]


@pytest.mark.slow
@pytest.mark.parametrize("command", ["upgrade", "give-up"])
@only("0.3.0")
def test_upgrade_started_by_old_b2ct_can_be_finished_or_undone(site, monkeypatch, command, stored):
    """Today's record and rollback files give way to those that 0.3.0 left at the same step."""
    install(site, "7.0.2", sqlite=True)
    before = site_snapshot(site)
    kill_upgrade_before(site, monkeypatch, "apply_settings")
    for name in site.data["nodes"]:
        shutil.rmtree(site.nodes / name / "var/lib/b2ct")
        shutil.rmtree(site.nodes / name / "var/backups/b2ct/upgrade")
    shutil.copytree(stored / "upgrading", site.nodes, dirs_exist_ok=True)
    assert blocks_plain_playbook(site)
    site.b2ct(command)
    if command == "upgrade":
        assert_upgraded(site)
    else:
        assert site_snapshot(site) == before
    assert not site.unfinished() and not blocks_plain_playbook(site)


def blocks_plain_playbook(site):
    """Return whether control1's guard would refuse a playbook that is run without b2ct."""
    with site.running() as running_site:
        return running_site.hosts.run("control1", version_command("", "alone")).code == 3


@pytest.mark.slow
@pytest.mark.parametrize(("step", "is_refused"), [("fetch", True), ("deploy", False)])
def test_plain_playbook_is_refused_until_hosts_are_enabled_again(
    site, monkeypatch, step, is_refused
):
    """A plain playbook is one that is run without b2ct; ``deploy`` is a late upgrade step."""
    install(site, "7.0.2", sqlite=True)
    kill_upgrade_before(site, monkeypatch, step)
    assert blocks_plain_playbook(site) == is_refused


@pytest.mark.slow
def test_upgrade_can_be_given_up_if_control_node_lost_its_state(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    kill_upgrade_before(site, monkeypatch, "copy_drivers")
    shutil.rmtree(site.nodes / "control1/var/lib/b2ct")
    assert "restore a backup from before it" in site.b2ct("give-up").stdout
    assert not site.unfinished()


@pytest.mark.slow
def test_an_upgrade_stops_if_its_control_node_cannot_keep_the_record(site, monkeypatch):
    """A folder in place of its temporary file makes control1's record unwritable.

    That stale record of the unfinished upgrade could later be the only copy, and allow undoing a
    finished upgrade. The zone stays disabled (``closed``).
    """
    install(site, "7.0.2", sqlite=True)
    kill_upgrade_before(site, monkeypatch, "apply_settings")
    (site.nodes / f"control1{FILE}.part").mkdir()
    with site.running() as running_site:
        (operation := upgrade(running_site, 1)).perform()
    assert "cannot write the record" in operation.problems[0] and site.oned.world.data["closed"]


@pytest.mark.slow
def test_second_upgrade_does_not_inherit_harmless_flag_of_first(site, monkeypatch):
    """An upgrade with only its deployment left is "harmless": it blocks no command.

    A further upgrade that begins then, and is killed, must block commands again.
    """
    install(site, "7.0.2", sqlite=True)
    set_version(site, "7.2")
    kill_upgrade_before(site, monkeypatch, "deploy")
    set_version(site, "7.4")
    assert "cannot be undone" in site.b2ct("give-up", code=2).stdout
    kill_upgrade_before(site, monkeypatch, "migrate")
    assert "upgrade is not finished" in site.b2ct("update", code=2).output


@pytest.mark.slow
def test_rollback_is_refused_once_the_zone_was_enabled(site, monkeypatch):
    """The admin enables the zone by hand, so a rollback could lose users' changes."""
    install(site, "7.0.2", sqlite=True)
    kill_upgrade_before(site, monkeypatch, "open")
    site.oned.world.data["closed"] = False
    set_version(site, "7.0")
    for command in ("upgrade", "give-up"):
        assert "cannot be undone" in site.b2ct(command, code=2).stdout
    assert "'7.4','7.4'" in "".join(site_snapshot(site)["database"])


@pytest.mark.parametrize("sqlite", [True, False])
def test_upgrade_is_refused_without_free_space_for_rollback(site, sqlite):
    """200 MB are free, and the database takes 120 MB."""
    install(site, "7.0.2", sqlite=sqlite)
    stat = '#!/bin/sh\n[ "$1" != -f ] && echo 7 || echo 50000 4096\n'
    site.program(site.nodes / "control1/bin/stat", stat)
    site.b2ct("upgrade", "--dry-run")
    site.program(site.nodes / "control1/bin/du", "#!/bin/sh\necho 120000 database\n")
    output = site.b2ct("upgrade", code=2).stdout
    assert "control1 has 204.8 MB free for /var/" in output and not site.oned.changes()


def test_free_space_check_does_not_query_database_on_standby(site):
    """MariaDB fails on control1, which matters only if control1 is given as the active node."""
    make_ha_pair(site, "pacemaker", "7.0")
    box = site.data["hardware"]["box"]
    del box["volumes"]["images"]
    box["fence"] = FENCE
    box["volumes"] |= {name: {"purpose": "drbd", "size": "50GiB"} for name in ("one", "mysql")}
    volumes = {name: {"mount": f"/var/lib/{name}"} for name in ("one", "mysql")}
    site.data["ha"] = {"address": "control", "volumes": volumes}
    site.data["ha"]["services"] = ["mariadb", "opennebula"]
    install(site, "7.0.2")
    site.program(site.nodes / "control1/bin/mariadb", "#!/bin/sh\necho ERROR 2002 >&2; exit 1\n")
    with site.running() as running_site:
        assert not [
            *upgrade_space_problems(running_site, list(running_site.site.nodes), "control2")
        ]
        assert "ERROR 2002" in str(
            [*upgrade_space_problems(running_site, list(running_site.site.nodes), "control1")]
        )


@pytest.mark.main_path
@pytest.mark.parametrize(
    "failing",
    [
        "onedb",
        *(pytest.param(component, marks=LAB_ONLY) for component in ("apt", "onecfg", "oned")),
    ],
)
def test_failure_in_any_component_rolls_the_upgrade_back(site, failing):
    """The upgrade's logs must also be private, and never show the database password."""
    install(site, "7.0.2")
    before = site_snapshot(site)
    site.write(site.nodes / f"fail-{failing}", "7.4")
    result = site.b2ct("upgrade", code=1)
    assert "the upgrade is undone: OpenNebula 7.0.2 runs as before" in result.stdout
    assert site_snapshot(site) == before and "too early" not in str(site.log())
    if failing == "onedb":  # the message must not include the output of earlier steps
        assert "cannot migrate the database: onedb upgrade has failed" in result.stdout
    logs = [*(site.nodes / "control1/var/log").iterdir()]
    assert PASSWORD[5:] not in result.output + str([file.read_text() for file in logs])
    assert {file.stat().st_mode & 0o777 for file in logs} == {0o600}


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [True, pytest.param(False, marks=LAB_ONLY)])
def test_migration_survives_lost_ssh_and_restarts_if_killed(site, monkeypatch, is_killed):
    """ssh drops while onedb migrates; the rerun waits for it, or repeats it if it died.

    The file ``migration`` holds the process group of the running migration.
    """
    install(site, "7.0.2")
    slow_marker = site.write(site.nodes / "fail-slowly", "")
    real_run = RemoteHosts.run
    threads = []

    def run_and_disconnect(hosts, name, command, **options):
        if " migrate' " not in command[-200:] or threads:
            return real_run(hosts, name, command, **options)
        threads.append(threading.Thread(target=real_run, args=(hosts, name, command)))
        threads[0].start()
        while not (site.nodes / "migration").exists():
            assert threads[0].is_alive()
            time.sleep(0.01)
        return CommandResult(-1, "", "Connection reset")

    monkeypatch.setattr(RemoteHosts, "run", run_and_disconnect)
    with site.running() as running_site:
        operation = upgrade(running_site, 1)
        operation.perform()
        assert "may still run there" in operation.problems[0] and "old_history" in str(
            site_snapshot(site)
        )
        while is_killed and not (process_group := (site.nodes / "migration").read_text()):
            pass
        if is_killed:
            os.killpg(int(process_group), signal.SIGKILL)
        operation = upgrade(running_site, 1)
        slow_marker.unlink()
        perform_successfully(operation)
        threads[0].join()
    assert_upgraded(site, migrations=1 + is_killed)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["pacemaker", pytest.param("heartbeat", marks=LAB_ONLY)])
def test_ha_pair_from_6_10_migrates_once_despite_failover(site, monkeypatch, engine):
    """The pair fails over just before the migration, and the rerun switches it back.

    The link ``holder`` names the active node. 6.10's Sunstone and scheduler must be gone
    afterwards.
    """
    make_ha_pair(site, engine, "6.10")
    install(site, "6.10.5")
    active_link = site.nodes / "holder"

    def hand_over(_nodes, _active, name):
        active_link.unlink()
        active_link.symlink_to(name)

    monkeypatch.setattr(upgrade_steps.switch, "hand_over", hand_over)
    with site.running() as running_site:
        operation = upgrade(running_site, 1)
        for step in operation.steps[
            : [planned_step.title for planned_step in operation.steps].index("Migrate the database")
        ]:
            assert not step.do()
        hand_over(None, None, "control1")
        assert "back to control2" in perform_successfully(upgrade(running_site, 1)).steps[0].title
    assert_upgraded(site, active_front_end="control2")
    assert "sunstone" not in str(site_snapshot(site))
    assert engine == "heartbeat" or "scheduler" not in (site.nodes / "group").read_text()


@pytest.mark.slow
def test_a_failover_during_a_step_stops_the_upgrade_until_it_is_run_again(site, monkeypatch):
    """The link ``holder`` names the active node; the patched install step moves it to control1."""
    make_ha_pair(site, "heartbeat", "6.10")
    install(site, "6.10.5")
    active_link = site.nodes / "holder"

    def hand_over(_nodes, _active, name):
        active_link.unlink()
        active_link.symlink_to(name)

    monkeypatch.setattr(upgrade_steps.switch, "hand_over", hand_over)
    with site.running() as running_site:
        with monkeypatch.context() as patch:
            patch.setattr(upgrade_steps.Upgrade, "install", lambda _: hand_over(0, 0, "control1"))
            operation = upgrade(running_site, 1)
            operation.perform()
        assert "have left control2" in operation.problems[0]
        perform_successfully(upgrade(running_site, 1))
    assert_upgraded(site, active_front_end="control2")


@LAB_ONLY
def test_failed_preconditions_abort_upgrade_without_changes(site):
    """Each fault is set up in turn; ``first_problem`` also asserts that nothing has changed."""
    install(site, "7.0.2")
    before = site_snapshot(site)

    def first_problem():
        operation = upgrade(running_site, 0.05)
        if operation.good:
            operation.perform()
        assert site_snapshot(site) == before
        return [*operation.obstacles, *operation.problems][0]

    with site.running() as running_site:
        for file, text, expected in (
            ("node1/down", "", "to go on without it: onehost offline node1"),
            ("galera", "wsrep_local_state_comment\tDonor/Desynced\n", "is Donor/Desynced"),
            ("tables", "old_history\n", "a killed migration has left old_history"),
        ):
            site.write(site.nodes / file, text)
            assert expected in first_problem()
            (site.nodes / file).unlink()
        publish_release(site, "7.0.3")
        assert "7.0.2-1, which a roll-back would need" in first_problem()
        publish_release(site, "7.0.2")
        site.write(site.nodes / "repo/7.4", releases.package_list("7.4.0"))
        assert "the repository has no opennebula-migration 7.4" in first_problem()
        publish_release(site, "7.4.0")
        site.stage.add_vm("node1", state="backup")
        before = site_snapshot(site)
        assert "busy with VM 1 (one-1)" in first_problem()
        with contextlib.closing(sqlite3.connect(site.nodes / "database")) as database:
            database.executescript("UPDATE versions SET shared = '7.4'")
        before = site_snapshot(site)
        assert "the database does not fit the installed packages" in first_problem()
    assert (site.nodes / "control1/var/lock/one/one").exists()


@LAB_ONLY
def test_drained_hypervisor_that_is_off_is_upgraded_later(site):
    """Until a second run, which does not stop OpenNebula, node1 fails deploy's version check."""
    install(site, "7.0.2")
    with site.running() as running_site:
        drain.disable(running_site, ["node1"])
        down_marker = site.put("node1", "down")
        assert "node1 cannot be asked" in perform_successfully(upgrade(running_site, 1)).notes[0]
        down_marker.unlink()
        with pytest.raises(B2ctError, match=r"node1: OpenNebula 7\.0\.2 is installed"):
            refuse_wrong_release_line(running_site.hosts, ["node1"], "7.4", "site")
        operation = perform_successfully(upgrade(running_site, 1))
        assert not any("Stop" in step.title for step in operation.steps)
        refuse_wrong_release_line(running_site.hosts, ["node1"], "7.4", "site")
        assert drain.is_drained(running_site, "node1")
        drain.enable(running_site, ["node1"])
    assert_upgraded(site)


@pytest.mark.parametrize("options", [(), ("--stage", "base"), ("node1",)])
def test_deploy_refuses_version_mismatch_even_for_a_new_node(site, options):
    """node1 has no packages yet, but control1 has 7.0.2 while site.yml says 7.4."""
    install(site, "7.0.2")
    site.put("node1", "installed")
    output = site.b2ct("deploy", *options, code=2).output
    assert "control1: OpenNebula 7.0.2 is installed, and site.yml has 7.4" in output
    assert "b2ct upgrade" in output


@pytest.mark.parametrize(
    ("marker", "command"), [("restore/choice", "restore"), ("shutdown", "startup")]
)
def test_unfinished_restore_or_shutdown_blocks_deploy_and_update(site, marker, command):
    """A deployment would start oned with a database that was not reconciled with the hosts."""
    install(site, "7.4.0")
    site.put("control1", f"var/lib/b2ct/{marker}")
    for blocked_command in ("deploy", "update"):
        assert f"run: b2ct {command} " in site.b2ct(blocked_command, code=2).output
    with site.running() as running_site:
        refuse_wrong_release_line(running_site.hosts, ["control1"], "7.4", "site")


@LAB_ONLY
def test_plain_playbook_refuses_version_mismatch_before_repos(site):
    """Run without b2ct on a new node1, the role stops before it changes the apt sources."""
    install(site, "7.0.2")
    site.put("node1", "installed")
    play_yaml = "{hosts: node1, gather_facts: false, tasks: [{include_role: {name: b2ct.cloud.base, tasks_from: repositories.yml}}]}"  # noqa: E501 - one play
    playbook = site.write(site.folder.parent / "play.yml", f"[{play_yaml}]")
    result = subprocess.run(
        [
            Path(sys.executable).with_name("ansible-playbook"),
            "-i",
            site.folder / "site.yml",
            playbook,
        ],
        env=os.environ | {"ANSIBLE_PIPELINING": "true"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    refusal = "control1: OpenNebula 7.0.2 is installed, and site.yml has 7.4; run b2ct upgrade"
    assert refusal in result.stdout, result.stdout + result.stderr
    assert (site.nodes / "node1" / APT_SOURCE_FILE).exists()


def test_real_apt_upgrades_drops_old_packages_and_rolls_back(bench, tmp_path):
    """Upgrade tiny packages from 6.10.5 to 7.4, which has no Sunstone, and roll back.

    ``keep`` saves the old packages, so the rollback works although their repository is gone.
    """
    releases.give_nodes_own_etc(bench)
    for name in ("apt-get", "dpkg", "dpkg-query"):
        (bench.nodes / "bin" / name).unlink()
    bench.program(bench.nodes / "bin/sync", "#!/bin/sh\n")
    for folder in ("cache/apt/archives/partial", "lib/apt/lists/partial", "lib/dpkg/updates"):
        (bench.nodes / "node1/var" / folder).mkdir(parents=True)
    bench.put("node1", "var/lib/dpkg/status")
    settings = 'APT::Sandbox::User root; DPkg::Options { "--force-unsafe-io"; };'
    bench.put("node1", "etc/apt/apt.conf", settings)
    for version, suffixes in (("6.10.5", ("", "-sunstone")), ("7.4.0", ("", "-migration"))):
        index = ""
        for name in (f"opennebula{suffix}" for suffix in ("-common", *suffixes)):
            depends = "" if "common" in name else f"Depends: opennebula-common (= {version}-1)\n"
            head = f"Package: {name}\nVersion: {version}-1\nArchitecture: all\n{depends}"
            bench.write(tmp_path / "deb/DEBIAN/control", f"{head}Maintainer: a\nDescription: a\n")
            deb = bench.put("node1", f"srv/{version}/{name}.deb")
            subprocess.run(["dpkg-deb", "-Znone", "-b", tmp_path / "deb", deb], check=True)
            digest = hashlib.sha256(deb.read_bytes()).hexdigest()
            index += f"{head}Filename: {deb.name}\nSize: {deb.stat().st_size}\nSHA256: {digest}\n\n"
        bench.put("node1", f"srv/{version}/Packages", index)

    def run_on_node(script, version=""):
        """Run a script on node1, after pointing apt at ``version`` if one is given."""
        if version:
            source = f"Types: deb\nURIs: copy:/srv/{version}\nSuites: ./\nTrusted: yes\n"
            bench.put("node1", APT_SOURCE_FILE, source)
        return subprocess.check_output(["ssh", "node1", script], text=True).strip()

    def packages_sh(*args):
        return role_script_command("opennebula_repository", "packages.sh", *args)

    run_on_node("apt-get update && apt-get install -y opennebula opennebula-sunstone", "6.10.5")
    list_packages = "dpkg-query --show"
    before = run_on_node(list_packages)
    assert not run_on_node(packages_sh("newer"))
    run_on_node(packages_sh("keep", "files"))
    assert run_on_node(packages_sh("newer"), "7.4.0") == "7.4.0-1"
    run_on_node(packages_sh("fetch", "7.4", "opennebula-migration"))
    assert run_on_node(list_packages) == before
    run_on_node(packages_sh("install", "7.4", "opennebula-migration"))
    assert run_on_node(list_packages).split()[::2] == [
        f"opennebula{suffix}" for suffix in ("", "-common", "-migration")
    ]
    assert "6.10" not in run_on_node(list_packages)
    run_on_node(
        f"rm -r /srv/6.10.5 && {packages_sh('old-repository')} && {packages_sh('old-packages')}"
    )
    assert run_on_node(list_packages) == before and "6.10.5" in run_on_node(
        f"cat /{APT_SOURCE_FILE}"
    )

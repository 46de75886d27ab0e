"""`b2ct upgrade`: its course with stand-ins, and the script for packages with the real apt."""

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
from tests.support.maintain import releases
from tests.support.maintain.control import active_units, make_ha_pair, masked_units
from tests.support.maintain.fixtures import Killed, perform_successfully
from tests.support.maintain.keys import FENCE
from tests.support.maintain.releases import APT_SOURCE_FILE, PASSWORD, install, publish_release

pytestmark = pytest.mark.integration

#: `make check` has one case of each kind.
LONG = pytest.mark.lab


@pytest.fixture
def site(bench, failing_checks, monkeypatch):
    """One hypervisor with a machine, and two hosts that are not nodes: disabled, and offline."""
    del bench.data["nodes"]["node2"], bench.data["nodes"]["node3"]
    bench.stage.add_vm("node1")
    bench.stage.host("node2")["status"] = 1
    bench.stage.host("node3")["status"] = 2
    bench.oned.entered = lambda _: pytest.fail("a machine has changed its state")

    def play(one, tag, names):
        for name in names:
            if tag == "upgrade_repository":
                bench.put(name, APT_SOURCE_FILE, f"{one.plan.line}\n")
            else:
                file = bench.nodes / name / "etc/one/oned.conf"
                file.write_text(file.read_text().replace("0.0.0.0", "127.0.0.1"))
        return []

    monkeypatch.setattr(upgrade_steps.Upgrade, "play", play)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    monkeypatch.setattr("b2ct.maintain.site.PAUSE_S", 0.01)
    return bench


def state(bench):
    """Return all that an upgrade changes."""
    with contextlib.closing(sqlite3.connect(bench.nodes / "database")) as database:
        found = {"database": list(database.iterdump())}
    for name in bench.data["nodes"]:
        for file in ("installed", APT_SOURCE_FILE, "etc/one/oned.conf", "etc/onecfg.conf"):
            if (path := bench.nodes / name / file).exists():
                found[name, file] = sorted(path.read_text().splitlines())
        found[name] = active_units(bench, name), masked_units(bench, name)
        record = bench.nodes / name / FILE.lstrip("/")
        found[name, "marks"] = record.exists() and '"plan"' in record.read_text()
    zone = bench.oned.world.data.get("closed", False)
    return found | {"cloud": (bench.stage.host_statuses(), bench.stage.vm_placements(), zone)}


def assert_upgraded(bench, version="7.4.0", front="control1", migrations=1):
    now = state(bench)
    assert now["cloud"] == ({"node2": 1, "node3": 2}, {0: ("node1", "RUNNING")}, False)
    dump = "".join(now["database"])
    assert "'7.4','7.4'" in dump and "a record" in dump and "old_" not in dump
    for name in bench.data["nodes"]:
        assert {line.split()[1] for line in now[name, "installed"]} == {f"{version}-1"}
        assert ("opennebula" in now[name][0]) == (name == front)
        assert not now[name][1] and not now[name, "marks"]
        if name.startswith("control"):
            assert now[name, "etc/one/oned.conf"] == ["GRPC 127.0.0.1", "an admin's setting"]
    log = bench.log()
    assert log.count("migrates") == migrations and "too early" not in str(log)
    assert log.index("node1 restarts libvirtd.service") < log.index("sync 0,1 --force")


@pytest.mark.parametrize("modular_runs", [False, True])
def test_a_package_that_masks_libvirtd_leaves_a_daemon(bench, modular_runs):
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
    before = state(site)
    assert "DATASTORE_LOCATION changes from" in site.b2ct("upgrade", code=2).output
    assert state(site) == before


def set_version(bench, line):
    bench.data["opennebula"]["version"] = line
    bench.save()


def killed_again_and_again(running, monkeypatch):
    """Kill the work after each change that it makes for the first time; yield before it goes on."""
    seen = set()

    def killing(real, place, is_change):
        def call(*words, **options):
            answer = real(*words, **options)
            change = str(words[place:])
            if is_change(change) and change not in seen:
                seen.add(change)
                raise Killed
            return answer

        return call

    changing = ("systemd-run", "rm -rf /var/lib/b2ct", "rm -f /var/lib/b2ct", "services.sh")
    changing += ("upgrade.sh dump", "sqlite.sh dump", "upgrade.sh drivers")
    # Of the nodes that run the same script, the first one kills.
    run = killing(RemoteHosts.run, 2, lambda it: any(one in it for one in changing))
    call = killing(Relay.call, 1, lambda it: "status" in it or "enable" in it)
    monkeypatch.setattr(RemoteHosts, "run", run)
    monkeypatch.setattr(Relay, "call", call)
    monkeypatch.setattr(Upgrade, "_note", killing(Upgrade._note, 1, bool))
    while True:
        try:
            work = upgrade(running, 1)
            assert not work.obstacles
            work.perform()
        except Killed:
            yield len(seen)
        else:
            return


@LONG
def test_from_7_0_with_the_command_and_then_a_patch_release(site):
    install(site, "7.0.2")
    before = state(site)
    assert "Migrate the database" in site.b2ct("upgrade", "--dry-run").stdout
    assert state(site) == before
    (site.nodes / "fail-fsck").touch()
    said = site.b2ct("upgrade").stdout
    assert "onedb fsck finds 1 error" in said and "onehost sync node3 --force" in said
    assert_upgraded(site)
    with site.running() as running:
        assert not upgrade(running, 1).steps
        with (site.nodes / "repo/7.4").open("r+") as repo:
            old = repo.read()
            repo.seek(0)
            repo.write(old.replace("7.4.0", "7.4.1") + old)
        site.put("control1", "etc/one/oned.conf", "an admin's setting\n")
        perform_successfully(upgrade(running, 1))
    assert_upgraded(site, "7.4.1")
    set_version(site, "7.2")
    said = site.b2ct("upgrade", code=2).output
    assert "7.4.1 on control1" in said and 'no downgrade; set opennebula.version to "7.4"' in said


@pytest.mark.slow
def test_a_kill_after_each_change(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    with site.running() as running:
        assert len(list(killed_again_and_again(running, monkeypatch))) > 15
    assert_upgraded(site)


@LONG
def test_a_failed_migration_is_rolled_back_with_a_kill_after_each_change(site, monkeypatch):
    install(site, "7.2.0", sqlite=True)
    before = state(site)
    (site.nodes / "fail-onedb").touch()
    with site.running() as running:
        with monkeypatch.context() as patch:
            patch.setattr(upgrade_steps.Upgrade, "go_back", lambda _: (_ for _ in ()).throw(Killed))
            with pytest.raises(Killed):
                upgrade(running, 1).perform()
        with pytest.raises(B2ctError, match="upgrade of OpenNebula is not finished"):
            start_opennebula(running)
    assert "upgrade is not finished" in site.b2ct("update", code=2).stdout
    set_version(site, "7.2")
    with site.running() as running:
        for _ in killed_again_and_again(running, monkeypatch):
            pass
    assert state(site) == before and "too early" not in str(site.log())


def killed_before(site, monkeypatch, step):
    with site.running() as running, monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(upgrade_steps.Upgrade, step, lambda _: (_ for _ in ()).throw(Killed))
        upgrade(running, 1).perform()


@pytest.mark.slow
def test_a_killed_upgrade_keeps_the_backup_out_and_can_be_given_up(site, monkeypatch, tmp_path):
    install(site, "7.0.2", sqlite=True)
    site.data["backup"] = {"repository": str(site.nodes / "backups"), "images": False}
    site.save()
    before = state(site)
    killed_before(site, monkeypatch, "open")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for file in ("etc/b2ct/ca/key.pem", "var/lib/one/.ssh/id_rsa"):
        site.put("control1", file)
    with with_vault(site.folder, tmp_path, "vault_backup_password: that-of-the-backups\n"):
        assert "upgrade is not finished" in site.b2ct("backup", "--init", code=2).output
    (site.folder / "vault.yml").unlink()
    assert not (site.nodes / "backups").exists()
    assert "the replaced database stays" in site.b2ct("give-up").stdout
    assert state(site) == before and not site.unfinished()
    (kept,) = site.nodes.glob("control1/var/lib/one/one.db.before-restore-*Z")
    with contextlib.closing(sqlite3.connect(kept)) as database:
        assert database.execute("SELECT * FROM versions").fetchall() == [("7.4", "7.4")]


@pytest.mark.slow
@pytest.mark.parametrize("command", ["upgrade", "give-up"])
def test_an_upgrade_that_the_last_release_began_is_ended(site, monkeypatch, command):
    install(site, "7.0.2", sqlite=True)
    before = state(site)
    killed_before(site, monkeypatch, "apply_settings")
    with site.running() as running:
        facts = running.job("upgrade").facts
    assert facts.keys() == {"plan", "hosts", "stopped", "dump"}
    for name, text in facts.items():
        site.put("control1", f"var/lib/b2ct/upgrade/{name}", f"{text}\n")
    for record in site.nodes.glob(f"*{FILE}"):
        record.unlink()
    assert refuses_a_bare_playbook(site)
    site.b2ct(command)
    if command == "upgrade":
        assert_upgraded(site)
    else:
        assert state(site) == before
    assert not site.unfinished() and not refuses_a_bare_playbook(site)


def refuses_a_bare_playbook(site):
    with site.running() as running:
        return running.hosts.run("control1", version_command("", "alone")).code == 3


@pytest.mark.slow
@pytest.mark.parametrize(("step", "refused"), [("fetch", True), ("deploy", False)])
def test_a_bare_playbook_waits_until_the_hosts_are_enabled_again(site, monkeypatch, step, refused):
    install(site, "7.0.2", sqlite=True)
    killed_before(site, monkeypatch, step)
    assert refuses_a_bare_playbook(site) == refused


@pytest.mark.slow
def test_an_upgrade_whose_control_node_is_lost_keeps_no_restore_out(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    killed_before(site, monkeypatch, "copy_drivers")
    shutil.rmtree(site.nodes / "control1/var/lib/b2ct")
    assert "restore a backup from before it" in site.b2ct("give-up").stdout
    assert not site.unfinished()


@pytest.mark.slow
def test_an_upgrade_stops_if_its_control_node_cannot_keep_the_record(site, monkeypatch):
    """Later its old copy could be the only one, and let a finished upgrade be undone."""
    install(site, "7.0.2", sqlite=True)
    killed_before(site, monkeypatch, "apply_settings")
    (site.nodes / f"control1{FILE}.part").mkdir()
    with site.running() as running:
        (work := upgrade(running, 1)).perform()
    assert "cannot write the record" in work.problems[0] and site.oned.world.data["closed"]


@pytest.mark.slow
def test_the_next_upgrade_is_not_harmless_because_the_last_one_was(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    set_version(site, "7.2")
    killed_before(site, monkeypatch, "deploy")
    set_version(site, "7.4")
    assert "cannot be undone" in site.b2ct("give-up", code=2).stdout
    killed_before(site, monkeypatch, "migrate")
    assert "upgrade is not finished" in site.b2ct("update", code=2).output


@pytest.mark.slow
def test_there_is_no_way_back_once_somebody_has_enabled_the_zone(site, monkeypatch):
    install(site, "7.0.2", sqlite=True)
    killed_before(site, monkeypatch, "open")
    site.oned.world.data["closed"] = False
    set_version(site, "7.0")
    for command in ("upgrade", "give-up"):
        assert "cannot be undone" in site.b2ct(command, code=2).stdout
    assert "'7.4','7.4'" in "".join(state(site)["database"])


@pytest.mark.parametrize("sqlite", [True, False])
def test_without_room_for_the_way_back_nothing_is_begun(site, sqlite):
    """200 MB are free, and the database has 120."""
    install(site, "7.0.2", sqlite=sqlite)
    stat = '#!/bin/sh\n[ "$1" != -f ] && echo 7 || echo 50000 4096\n'
    site.program(site.nodes / "control1/bin/stat", stat)
    site.b2ct("upgrade", "--dry-run")
    site.program(site.nodes / "control1/bin/du", "#!/bin/sh\necho 120000 database\n")
    said = site.b2ct("upgrade", code=2).stdout
    assert "control1 has 205 MB free for /var/" in said and not site.oned.changes()


def test_the_standby_of_a_pair_has_no_database_to_measure(site):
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
    with site.running() as running:
        assert not [*upgrade_space_problems(running, list(running.site.nodes), "control2")]
        assert "ERROR 2002" in str(
            [*upgrade_space_problems(running, list(running.site.nodes), "control1")]
        )


@pytest.mark.main_path
@pytest.mark.parametrize(
    "failing", ["onedb", *(pytest.param(it, marks=LONG) for it in ("apt", "onecfg", "oned"))]
)
def test_what_fails_is_rolled_back(site, failing):
    install(site, "7.0.2")
    before = state(site)
    site.write(site.nodes / f"fail-{failing}", "7.4")
    done = site.b2ct("upgrade", code=1)
    assert "the upgrade is undone: OpenNebula 7.0.2 runs as before" in done.stdout
    assert state(site) == before and "too early" not in str(site.log())
    if failing == "onedb":  # without the lines of the steps before
        assert "cannot migrate the database: onedb upgrade has failed" in done.stdout
    logs = [*(site.nodes / "control1/var/log").iterdir()]
    assert PASSWORD[5:] not in done.output + str([file.read_text() for file in logs])
    assert {file.stat().st_mode & 0o777 for file in logs} == {0o600}


@pytest.mark.slow
@pytest.mark.parametrize("killed", [True, pytest.param(False, marks=LONG)])
def test_a_migration_outlives_the_connection_and_a_killed_one_begins_again(
    site, monkeypatch, killed
):
    install(site, "7.0.2")
    slow = site.write(site.nodes / "fail-slowly", "")
    real = RemoteHosts.run
    threads = []

    def lose(hosts, name, command, **options):
        if " migrate' " not in command[-200:] or threads:
            return real(hosts, name, command, **options)
        threads.append(threading.Thread(target=real, args=(hosts, name, command)))
        threads[0].start()
        while not (site.nodes / "migration").exists():
            assert threads[0].is_alive()
            time.sleep(0.01)
        return CommandResult(-1, "", "Connection reset")

    monkeypatch.setattr(RemoteHosts, "run", lose)
    with site.running() as running:
        work = upgrade(running, 1)
        work.perform()
        assert "may still run there" in work.problems[0] and "old_history" in str(state(site))
        while killed and not (group := (site.nodes / "migration").read_text()):
            pass
        if killed:
            os.killpg(int(group), signal.SIGKILL)
        work = upgrade(running, 1)
        slow.unlink()
        perform_successfully(work)
        threads[0].join()
    assert_upgraded(site, migrations=1 + killed)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["pacemaker", pytest.param("heartbeat", marks=LONG)])
def test_a_pair_from_6_10_migrates_once_also_after_a_failover(site, monkeypatch, engine):
    make_ha_pair(site, engine, "6.10")
    install(site, "6.10.5")
    holder = site.nodes / "holder"

    def hand_over(_nodes, _active, name):
        holder.unlink()
        holder.symlink_to(name)

    monkeypatch.setattr(upgrade_steps.switch, "hand_over", hand_over)
    with site.running() as running:
        work = upgrade(running, 1)
        for step in work.steps[: [one.title for one in work.steps].index("Migrate the database")]:
            assert not step.do()
        hand_over(None, None, "control1")
        assert "back to control2" in perform_successfully(upgrade(running, 1)).steps[0].title
    assert_upgraded(site, front="control2")
    assert "sunstone" not in str(state(site))
    assert engine == "heartbeat" or "scheduler" not in (site.nodes / "group").read_text()


@pytest.mark.slow
def test_a_failover_during_a_step_stops_the_upgrade_until_it_is_run_again(site, monkeypatch):
    make_ha_pair(site, "heartbeat", "6.10")
    install(site, "6.10.5")
    holder = site.nodes / "holder"

    def hand_over(_nodes, _active, name):
        holder.unlink()
        holder.symlink_to(name)

    monkeypatch.setattr(upgrade_steps.switch, "hand_over", hand_over)
    with site.running() as running:
        with monkeypatch.context() as patch:
            patch.setattr(upgrade_steps.Upgrade, "install", lambda _: hand_over(0, 0, "control1"))
            work = upgrade(running, 1)
            work.perform()
        assert "have left control2" in work.problems[0]
        perform_successfully(upgrade(running, 1))
    assert_upgraded(site, front="control2")


@LONG
def test_nothing_stops_while_something_is_wrong(site):
    install(site, "7.0.2")
    before = state(site)

    def problem():
        work = upgrade(running, 0.05)
        if work.good:
            work.perform()
        assert state(site) == before
        return [*work.obstacles, *work.problems][0]

    with site.running() as running:
        for file, text, expected in (
            ("node1/down", "", "to go on without it: onehost offline node1"),
            ("galera", "wsrep_local_state_comment\tDonor/Desynced\n", "is Donor/Desynced"),
            ("tables", "old_history\n", "a killed migration has left old_history"),
        ):
            site.write(site.nodes / file, text)
            assert expected in problem()
            (site.nodes / file).unlink()
        publish_release(site, "7.0.3")
        assert "7.0.2-1, which a roll-back would need" in problem()
        publish_release(site, "7.0.2")
        site.write(site.nodes / "repo/7.4", releases.package_list("7.4.0"))
        assert "the repository has no opennebula-migration 7.4" in problem()
        publish_release(site, "7.4.0")
        site.stage.add_vm("node1", state="backup")
        before = state(site)
        assert "busy with VM 1 (one-1)" in problem()
        with contextlib.closing(sqlite3.connect(site.nodes / "database")) as database:
            database.executescript("UPDATE versions SET shared = '7.4'")
        before = state(site)
        assert "the database does not fit the installed packages" in problem()
    assert (site.nodes / "control1/var/lock/one/one").exists()


@LONG
def test_a_drained_hypervisor_that_is_off_follows_later(site):
    install(site, "7.0.2")
    with site.running() as running:
        drain.disable(running, ["node1"])
        down = site.put("node1", "down")
        assert "node1 cannot be asked" in perform_successfully(upgrade(running, 1)).notes[0]
        down.unlink()
        with pytest.raises(B2ctError, match=r"node1: OpenNebula 7\.0\.2 is installed"):
            refuse_wrong_release_line(running.hosts, ["node1"], "7.4", "site")
        work = perform_successfully(upgrade(running, 1))
        assert not any("Stop" in step.title for step in work.steps)
        refuse_wrong_release_line(running.hosts, ["node1"], "7.4", "site")
        assert drain.is_drained(running, "node1")
        drain.enable(running, ["node1"])
    assert_upgraded(site)


@pytest.mark.parametrize("words", [(), ("--stage", "base"), ("--limit", "node1")])
def test_deploy_refuses_another_line_also_for_a_new_node(site, words):
    install(site, "7.0.2")
    site.put("node1", "installed")
    said = site.b2ct("deploy", *words, code=2).output
    assert "control1: OpenNebula 7.0.2 is installed, and site.yml has 7.4" in said
    assert "b2ct upgrade" in said


@pytest.mark.parametrize(
    ("note", "command"), [("restore/choice", "restore"), ("shutdown", "startup")]
)
def test_other_commands_wait_for_a_restore_and_a_startup(site, note, command):
    """A deployment would start oned with a database that was not compared with the hosts."""
    install(site, "7.4.0")
    site.put("control1", f"var/lib/b2ct/{note}")
    for other in ("deploy", "update"):
        assert f"run: b2ct {command} " in site.b2ct(other, code=2).output
    with site.running() as running:
        refuse_wrong_release_line(running.hosts, ["control1"], "7.4", "site")


@LONG
def test_a_bare_playbook_refuses_another_line_before_the_repository(site):
    install(site, "7.0.2")
    site.put("node1", "installed")
    role = "{hosts: node1, gather_facts: false, tasks: [{include_role: {name: b2ct.cloud.base, tasks_from: repositories.yml}}]}"  # noqa: E501 - one play
    play = site.write(site.folder.parent / "play.yml", f"[{role}]")
    done = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", site.folder / "site.yml", play],
        env=os.environ | {"ANSIBLE_PIPELINING": "true"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    refusal = "control1: OpenNebula 7.0.2 is installed, and site.yml has 7.4; run b2ct upgrade"
    assert refusal in done.stdout, done.stdout + done.stderr
    assert (site.nodes / "node1" / APT_SOURCE_FILE).exists()


def test_the_real_apt_upgrades_drops_what_has_ended_and_goes_back(bench, tmp_path):
    releases.give_nodes_own_etc(bench)
    for name in ("apt-get", "dpkg", "dpkg-query"):
        (bench.nodes / "bin" / name).unlink()
    bench.program(bench.nodes / "bin/sync", "#!/bin/sh\n")
    for folder in ("cache/apt/archives/partial", "lib/apt/lists/partial", "lib/dpkg/updates"):
        (bench.nodes / "node1/var" / folder).mkdir(parents=True)
    bench.put("node1", "var/lib/dpkg/status")
    settings = 'APT::Sandbox::User root; DPkg::Options { "--force-unsafe-io"; };'
    bench.put("node1", "etc/apt/apt.conf", settings)
    for version, names in (("6.10.5", ("", "-sunstone")), ("7.4.0", ("", "-migration"))):
        index = ""
        for name in (f"opennebula{end}" for end in ("-common", *names)):
            needs = "" if "common" in name else f"Depends: opennebula-common (= {version}-1)\n"
            head = f"Package: {name}\nVersion: {version}-1\nArchitecture: all\n{needs}"
            bench.write(tmp_path / "deb/DEBIAN/control", f"{head}Maintainer: a\nDescription: a\n")
            deb = bench.put("node1", f"srv/{version}/{name}.deb")
            subprocess.run(["dpkg-deb", "-Znone", "-b", tmp_path / "deb", deb], check=True)
            digest = hashlib.sha256(deb.read_bytes()).hexdigest()
            index += f"{head}Filename: {deb.name}\nSize: {deb.stat().st_size}\nSHA256: {digest}\n\n"
        bench.put("node1", f"srv/{version}/Packages", index)

    def after(script, version=""):
        if version:
            source = f"Types: deb\nURIs: copy:/srv/{version}\nSuites: ./\nTrusted: yes\n"
            bench.put("node1", APT_SOURCE_FILE, source)
        return subprocess.check_output(["ssh", "node1", script], text=True).strip()

    def step(*words):
        return role_script_command("opennebula_repository", "packages.sh", *words)

    after("apt-get update && apt-get install -y opennebula opennebula-sunstone", "6.10.5")
    installed = "dpkg-query --show"
    before = after(installed)
    assert not after(step("newer"))
    after(step("keep", "files"))
    assert after(step("newer"), "7.4.0") == "7.4.0-1"
    after(step("fetch", "7.4", "opennebula-migration"))
    assert after(installed) == before
    after(step("install", "7.4", "opennebula-migration"))
    assert after(installed).split()[::2] == [
        f"opennebula{it}" for it in ("", "-common", "-migration")
    ]
    assert "6.10" not in after(installed)
    after(f"rm -r /srv/6.10.5 && {step('old-repository')} && {step('old-packages')}")
    assert after(installed) == before and "6.10.5" in after(f"cat /{APT_SOURCE_FILE}")

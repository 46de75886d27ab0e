"""`b2ct restore` on the bad days: the wrong backup, a change of mind, stolen keys, an upgrade."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain import services
from b2ct.maintain.backups import restore, restore_choice
from b2ct.maintain.backups.backup import BackupMetadata, StoredBackup
from b2ct.maintain.backups.restore_dump import recorded
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from tests.lab.runs import with_vault
from tests.support.maintain.backup import FAKE_DATABASE_BACKUP
from tests.support.maintain.control import active_units, install_units, make_ha_pair
from tests.support.maintain.dated_restores import run_restore, take_backup
from tests.support.maintain.home_backups import HOME_ROOT, add_batch_queue
from tests.support.maintain.restore import (  # noqa: F401 - a fixture
    DATASTORES,
    FILES,
    IMAGE_FILE,
    InMemoryBackup,
    restore_site,
)

__all__ = ["take_backup"]  # for pytest

# ruff: noqa: F811 - the fixture is imported

pytestmark = pytest.mark.slow

SSH = "var/lib/one/.ssh"


def texts(day, pattern):
    return sorted(file.read_text() for file in day.control.glob(pattern))


def test_the_right_backup_after_the_wrong_one_and_nothing_is_destroyed(restore_site, take_backup):
    folder = f"{DATASTORES}/0/{restore_site.add_vm('node1', 'undeployed')}"
    shelves = {}
    for month in ("december", "january."):
        for disk in ("disk.0", "disk.1"):
            restore_site.bench.put("control1", f"{folder}/{disk}", month)
        restore_site.bench.put("control1", "etc/one/oned.conf", month)
        shelves[month] = take_backup(month[:3])
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "var/lib/one/one.db", "the first")
    run_restore(restore_site, "--replace")
    restore_site.bench.put("control1", f"{folder}/disk.1", "its user's work")
    take_backup.use(shelves["december"])
    said = run_restore(restore_site, "--replace", "--backup", "dec")
    assert texts(restore_site, f"{folder}/disk.?") == ["december", "its user's work"]
    assert f"differ from the backup's: /{folder}/disk.1" in said
    assert texts(restore_site, f"var/**/{folder.removeprefix('var/')}/disk.0*") == [
        "december",
        "january.",
    ]
    assert texts(restore_site, "var/backups/b2ct/restore-*/replaced/etc/one/oned.conf") == [
        "january."
    ]
    assert len(list(restore_site.control.glob("var/lib/one/one.db.before-restore-*Z"))) == 2
    assert "b2ct user ban" in said


def test_a_consent_ends_with_its_run_and_the_restore_can_be_given_up(
    restore_site, take_backup, monkeypatch
):
    shelf = take_backup()
    living = restore_site.file.read_bytes()
    with monkeypatch.context() as patch:
        patch.setattr(RunningSite, "deploy", lambda *_, **__: ["control1: a mirror is down"])
        run_restore(restore_site, "--replace", code=1)
    assert "control1 still has OpenNebula's database" in run_restore(restore_site, code=2)
    restore_site.bench.b2ct("give-up")
    assert restore_site.file.read_bytes() == living and not restore_site.events
    assert "no operation is unfinished" in restore_site.bench.b2ct("give-up").output
    shelf.failing_part = "images"
    run_restore(restore_site, "--replace", code=1)
    assert "begun to replace database" in restore_site.bench.b2ct("give-up", code=2).output
    assert "left the database unfinished" in run_restore(
        restore_site, "--replace", "--only", "authority", code=2
    )


def test_a_restore_that_an_earlier_release_began_is_finished(restore_site, take_backup):
    take_backup()
    restore_site.lose_control_node()
    notes = "var/lib/b2ct/restore"
    restore_site.bench.put("control1", f"{notes}/choice", "1 authority opennebula database images")
    restore_site.bench.put("control1", f"{notes}/images.kept", f"{DATASTORES}/1/other\n")
    restore_site.bench.put("control1", IMAGE_FILE, "cut off")
    restore_site.bench.b2ct("give-up", code=2)
    run_restore(restore_site)
    assert texts(restore_site, IMAGE_FILE) == [FILES[IMAGE_FILE]]


def test_a_restore_takes_over_from_that_of_a_dump(restore_site, take_backup):
    take_backup()
    restore_site.bench.put("control1", "var/lib/b2ct/opennebula-stopped")
    note = "var/lib/b2ct-database-restore.stopped"
    restore_site.bench.put(
        "control1", note, "The database may be incomplete until a restore succeeds.\n"
    )
    assert "may be incomplete" in restore_site.bench.b2ct("give-up", code=2).output
    assert "left the database unfinished" in run_restore(
        restore_site, "--replace", "--only", "images", code=2
    )
    run_restore(restore_site, "--replace", "--only", "database")
    assert "no operation is unfinished" in restore_site.bench.b2ct("give-up").output


@pytest.mark.parametrize("control", ["living", "lost", "deployed by mistake"])
def test_a_key_that_was_replaced_does_not_come_back(restore_site, take_backup, control):
    for file, text in {"id_rsa.pub": "ssh-rsa AAAAold", "../.one/one_key": "this"}.items():
        restore_site.bench.put("control1", f"{SSH}/{file}", text)
    take_backup()
    restore_site.bench.put("node1", f"{SSH}/authorized_keys", "ssh-rsa AAAAnew")
    keys = f"{SSH}/id_rsa", "etc/b2ct/ca/key.pem"
    for file in keys:
        restore_site.bench.put("control1", file, "a new key")
    if control == "lost":
        restore_site.lose_control_node()
    elif control != "living":
        restore_site.bench.put("control1", "var/lib/one/.one/one_key", "another")
    said = run_restore(restore_site, "--replace")
    now = [(restore_site.control / file).read_text() == FILES[file] for file in keys]
    assert now == [control == "deployed by mistake", control != "living"]
    assert ("ssh key was replaced after the backup" in said) != now[0]


def test_the_password_that_oned_accepts_is_found(bench):
    install_units(bench, "control1")
    file = bench.nodes / "control1/var/lib/one/.one/one_auth"
    right = file.read_text()
    file.write_text("oneadmin:of-the-backup\n")
    with bench.running() as running:
        services.start_opennebula(running, logins=["oneadmin:wrong", right.strip()])
    assert [one.read_text().strip() for one in file.parent.iterdir()] == [right.strip()]


def test_a_database_that_has_survived_gets_the_vaults_password(
    restore_site, take_backup, monkeypatch, tmp_path
):
    parts = take_backup().parts
    assert b"correct-horse" in parts["opennebula"]
    parts["opennebula"] = parts["opennebula"].replace(b"correct-horse", b"of-the-backup")
    install_units(restore_site.bench, "control1")
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    monkeypatch.setattr("b2ct.maintain.backups.restore.start_opennebula", services.start_opennebula)
    monkeypatch.setattr(services, "_ANSWER_S", 0)
    with with_vault(
        restore_site.bench.folder, tmp_path, "vault_oneadmin_password: correct-horse\n"
    ):
        run_restore(
            restore_site,
            "--replace",
            "--only",
            "authority",
            "--only",
            "opennebula",
            "--only",
            "images",
        )
    assert texts(restore_site, "var/lib/one/.one/one_auth")[0].strip() == "oneadmin:correct-horse"


def test_a_backup_from_before_an_upgrade_is_migrated(restore_site, take_backup):
    restore_site.bench.put("control1", "var/lib/one/remotes/VERSION", "7.0.2\n")
    restore_site.bench.put("control1", "var/lib/one/remotes/im/probe", "7.4 has dropped it")
    take_backup()
    restore_site.lose_control_node()
    (restore_site.control / "var/log").mkdir(exist_ok=True)
    for name, text in {
        "apt-get": 'case $1 in install) for last; do :; done; echo "$last" >>$NODES/log ;; esac',
        "onecfg": 'echo "onecfg $1 $4" >>$NODES/log; [ $1 = init ] || cp -r $3/etc/one /etc',
        "onedb": 'echo "onedb $1" >>$NODES/log; echo Total errors found: 0',
    }.items():
        restore_site.bench.program(restore_site.control / "bin" / name, f"#!/bin/sh\n{text}\n")
    restore_site.bench.put("control1", "etc/one/oned.conf", "of the package")
    run_restore(restore_site)
    log = restore_site.bench.log()
    assert log.index("opennebula-migration") < log.index("onecfg init 7.0.2")
    assert log.index("onecfg init 7.0.2") < log.index("onedb upgrade")
    assert texts(restore_site, "etc/one/oned.conf") == ["PORT = 2633"]
    assert texts(restore_site, "var/lib/one/remotes/*/*") == ["a hook"]


def test_hypervisors_of_a_newer_line_are_left_alone(restore_site, take_backup, monkeypatch):
    restore_site.bench.put("control1", "var/lib/one/remotes/VERSION", "7.0.2\n")
    restore_site.bench.put("control1", f"{SSH}/id_rsa.pub", "ssh-rsa AAAAold")
    take_backup()
    restore_site.bench.data["opennebula"]["version"] = "7.0"
    restore_site.bench.save()
    said = restore_site.bench.b2ct("restore", "--replace", code=2).output
    assert "control1 has OpenNebula 7.4.0, and site.yml has 7.0" in said
    assert 'set opennebula.version to "7.4", and run the command again' in said
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "opennebula")
    deployed = set()
    for name in ("node1", "node2", "node3"):
        restore_site.bench.put(name, f"{SSH}/authorized_keys")
    monkeypatch.setattr(
        RunningSite, "deploy", lambda _, __, nodes, full: deployed.add(*nodes) or []
    )
    assert "b2ct upgrade" in run_restore(restore_site)
    assert deployed == {"control1"}
    assert (
        restore_site.bench.nodes / "node3" / SSH / "authorized_keys"
    ).read_text() == "ssh-rsa AAAAold\n"


def test_the_line_that_a_newer_backup_needs_is_named(restore_site, take_backup):
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "opennebula")
    restore_site.bench.data["opennebula"]["version"] = "7.0"
    restore_site.bench.save()
    said = restore_site.bench.b2ct("restore", code=2).output
    assert 'no downgrade; set opennebula.version to "7.4", and run the command again' in said


def test_the_advice_for_a_pair_with_two_lines_does_not_go_back_to_the_older(restore_site):
    make_ha_pair(restore_site.bench, "pacemaker")
    said = {"control1": {"release": "7.0.2"}, "control2": {"release": "7.4.0"}}
    with restore_site.bench.running() as running:
        restore_choice.check_release_lines(running, said, "7.0.2", work := Work())
    assert work.remedy.startswith("with the line of 7.4.0 in site.yml, install control1 again")


def test_no_line_is_advised_that_is_too_old_for_the_backup(restore_site, take_backup):
    take_backup()
    restore_site.bench.put("control1", "opennebula", "7.0.2-1\n")
    said = restore_site.bench.b2ct("restore", "--replace", code=2).output
    assert "line of 7.4.0 in site.yml, install control1 again, or run: b2ct upgrade" in said


def test_without_room_it_does_not_begin(restore_site, take_backup):
    take_backup().sizes["images"] = 1 << 50
    restore_site.lose_control_node()
    assert "free for /var/lib/one/datastores, and needs " in run_restore(restore_site, code=2)


def test_a_part_that_the_backup_lacks_is_named(restore_site, take_backup):
    shelf = take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "etc/b2ct/ca/key.pem")
    del shelf.parts["authority"]
    assert "has no part authority" in run_restore(restore_site)
    del shelf.parts["database"]
    assert "has no part database" in run_restore(restore_site, "--replace", code=2)


@pytest.mark.parametrize(
    ("last", "is_taken"),
    [
        (BackupMetadata("a", machines=3), True),
        (BackupMetadata("b", machines=3), False),
        (BackupMetadata("a", machines=0), False),
    ],
)
def test_the_backup_of_another_or_an_empty_cloud_must_be_asked_for(bench, last, is_taken):
    good = StoredBackup("1", "", {}, BackupMetadata("a", machines=5))
    backups = [good, replace(good, name="2", about=last)]
    with bench.running() as running:
        for name, expected in (("", is_taken), ("2", True)):
            assert restore_choice.choose_backup(running, backups, name, work := Work()).name == "2"
            assert work.good == expected


def test_it_ends_only_when_each_host_has_reported_anew(restore_site, take_backup, monkeypatch):
    take_backup()
    restore_site.lose_control_node()
    monkeypatch.setattr("b2ct.maintain.backups.restore.MONITORING_TIMEOUT_S", 0)
    said = run_restore(restore_site, code=1)
    assert "has not measured node1" in said and "the restore is complete" in said


def test_the_restore_of_a_dump_is_unfinished_for_as_long_as_its_note_stays(bench):
    install_units(bench, "control1")
    with bench.running() as running:
        with pytest.raises(B2ctError, match="node2 answers"), recorded(running, "a", ["node2"]):
            pass
        with recorded(running, "a", ()):
            assert (
                "database restore is not finished"
                in bench.b2ct("node drain", "node1", code=2).output
            )
        assert not running.record.entries
        with recorded(running, "a", ()):
            note = "A restore of the database has stopped OpenNebula."
            bench.put("control1", "var/lib/b2ct-database-restore.stopped", note)
            services.stop_opennebula(running)
    bench.b2ct("node drain", "node1", code=2)
    bench.b2ct("give-up")
    assert "opennebula" in active_units(bench, "control1")
    assert "no operation is unfinished" in bench.b2ct("give-up").output


def test_a_backup_that_was_made_during_a_shutdown_does_not_keep_the_zone_disabled(
    restore_site, take_backup
):
    restore_site.oned.world.data["closed"] = True
    restore_site.stage.host("node1")["template"].append(["B2CT_SHUTDOWN", "enable"])
    restore_site.stage.host("node1")["status"] = 1
    take_backup()
    restore_site.lose_control_node()
    assert (
        "b2ct startup" in run_restore(restore_site) and not restore_site.oned.world.data["closed"]
    )


def test_it_begins_anew_if_the_control_node_is_lost_again(restore_site, take_backup, monkeypatch):
    def fail(*_, **__):
        raise B2ctError("oned does not start")

    take_backup()
    restore_site.lose_control_node()
    with monkeypatch.context() as patch:
        patch.setattr("b2ct.maintain.backups.restore.start_opennebula", fail)
        run_restore(restore_site, code=1)
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "opennebula")
    run_restore(restore_site)
    assert restore_site.file.exists() and texts(restore_site, IMAGE_FILE) == [FILES[IMAGE_FILE]]


def test_the_links_of_a_qcow2_disk_are_no_obstacle(restore_site, take_backup):
    folder = f"{DATASTORES}/0/{restore_site.add_vm('node1', 'undeployed')}"
    disk = restore_site.bench.put("control1", f"{folder}/disk.0.snap/0", "saved")
    disk.with_name("disk.0.snap").symlink_to(".")  # src/tm_mad/tm_common.sh
    take_backup()
    disk.write_text("its user's work")
    (restore_site.control / DATASTORES / "0").rename(restore_site.control / "srv/shared")
    (restore_site.control / DATASTORES / "0").symlink_to("/srv/shared")
    assert f"differ from the backup's: /{folder}/disk.0.snap/0" in run_restore(
        restore_site, "--replace"
    )
    assert texts(restore_site, "srv/shared/*/disk.0.snap/0*") == ["its user's work"]


def test_survivors_need_no_room_on_a_file_server_that_refuses_root(restore_site, take_backup):
    shelf = take_backup()
    stores = restore_site.control / DATASTORES
    for one in (stores, *stores.rglob("*")):
        os.chown(one, 9869, 9869)
    stores.chmod(0o750)
    programs = {
        "sh": 'exec setpriv --bounding-set -dac_override,-dac_read_search /bin/sh "$@"',
        "runuser": 'shift 3; exec setpriv --reuid 9869 --regid 9869 --clear-groups "$@"',
        "stat": 'case $4 in */datastores) echo 1 0 4096 ;; *) /usr/bin/stat "$@" ;; esac',
    }
    for name, text in programs.items():
        restore_site.bench.program(restore_site.control / "bin" / name, f"#!/bin/sh\n{text}\n")
    shelf.sizes["images"] = len(FILES[IMAGE_FILE])
    run_restore(restore_site, "--only", "images", "--dry-run")
    shelf.sizes["images"] *= 100
    assert "free for /var/lib/one/datastores, and needs " in run_restore(
        restore_site, "--only", "images", "--dry-run", code=1
    )


def test_a_lost_hypervisor_may_be_a_member_of_the_database(restore_site, take_backup):
    del restore_site.bench.data["opennebula"]["database"]
    restore_site.bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node2", "node3"]}
    restore_site.bench.save()
    restore_site.bench.program(
        restore_site.bench.nodes / "bin/b2ct-database-backup", FAKE_DATABASE_BACKUP
    )
    load = restore_site.bench.nodes / "bin/b2ct-database-restore"
    restore_site.bench.program(load, "#!/bin/sh\necho loaded on $(cat $NODE/name) >&2; exit 1\n")
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("node2", "down")
    assert "loaded on control1" in run_restore(restore_site, "--lost", "node2", code=1)


def test_the_restore_of_a_dump_does_not_begin_without_a_control_node(bench):
    make_ha_pair(bench, "pacemaker")
    bench.put("control2", "down")
    refused = pytest.raises(B2ctError, match="control2")
    with bench.running() as running, refused, recorded(running, "a", ()):
        pass
    assert not bench.unfinished()


def test_a_damaged_part_keeps_no_other_from_being_restored(restore_site, take_backup):
    take_backup().failing_part = "opennebula"
    restore_site.lose_control_node()
    run_restore(restore_site, "--only", "authority")
    assert texts(restore_site, "etc/b2ct/ca/key.pem") == [FILES["etc/b2ct/ca/key.pem"]]
    assert "has broken" in restore_site.bench.b2ct("restore", "--replace", code=2).output


def test_a_hypervisor_in_an_update_is_left_alone(restore_site, take_backup, monkeypatch):
    restore_site.bench.put("control1", f"{SSH}/id_rsa.pub", "ssh-rsa AAAAold")
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("node2", "var/lib/b2ct/update", "resume")
    restore_site.bench.put("node2", f"{SSH}/authorized_keys")
    deployed = set()
    monkeypatch.setattr(
        RunningSite, "deploy", lambda _, __, nodes, full: deployed.update(nodes) or []
    )
    assert "its update is not finished" in run_restore(restore_site)
    assert deployed == {"control1", "node1", "node3"}


def test_surviving_homes_stay_if_it_is_killed_at_its_very_end(
    restore_site, take_backup, monkeypatch
):
    add_batch_queue(restore_site.bench)
    thesis = restore_site.bench.put("control1", f"{HOME_ROOT}/anna/thesis", "a draft")
    take_backup()
    restore_site.lose_control_node()
    thesis.write_text("the last version")
    end = restore._RestoreSteps._end

    def end_unheard(self):
        end(self)
        raise B2ctError("the connection has broken")

    with monkeypatch.context() as patch:
        patch.setattr(restore._RestoreSteps, "_end", end_unheard)
        run_restore(restore_site, "--consent", code=1)
    restore_site.bench.b2ct("restore", "--consent")
    assert thesis.read_text() == "the last version"


def test_an_oned_that_is_down_in_pacemaker_is_held_before_the_first_stage(
    restore_site, take_backup, monkeypatch
):
    take_backup()
    locate = "#!/bin/sh\necho resource b2ct-unit-opennebula is NOT running >&2\n"
    restore_site.bench.program(restore_site.control / "bin/crm_resource", locate)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: ["control1: a mirror is down"])
    run_restore(restore_site, "--consent", code=1)
    assert (restore_site.control / services.STOPPED_FLAG_FILE.lstrip("/")).exists()
    assert "Start OpenNebula" in restore_site.bench.b2ct("give-up", "--dry-run").output

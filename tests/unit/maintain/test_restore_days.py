"""Test ``b2ct restore`` in hard cases: wrong backup, giving up, replaced keys, other versions."""

from __future__ import annotations

import os
import shutil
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
from tests.releases.stored import only, stored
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

__all__ = ["stored", "take_backup"]  # for pytest

# ruff: noqa: F811 - the fixture is imported

pytestmark = pytest.mark.slow

SSH_DIR = "var/lib/one/.ssh"


def control_file_texts(restore_site, pattern):
    """Return the sorted contents of the control node's files that match a glob pattern."""
    return sorted(file.read_text() for file in restore_site.control.glob(pattern))


def test_restoring_right_backup_after_wrong_one_loses_no_data(restore_site, take_backup):
    """January's backup is restored by mistake, a user works, and December's is restored.

    The user's disk stays. January's files and both replaced databases are set aside, not deleted.
    """
    folder = f"{DATASTORES}/0/{restore_site.add_vm('node1', 'undeployed')}"
    repositories = {}
    for month in ("december", "january."):
        for disk in ("disk.0", "disk.1"):
            restore_site.bench.put("control1", f"{folder}/{disk}", month)
        restore_site.bench.put("control1", "etc/one/oned.conf", month)
        repositories[month] = take_backup(month[:3])
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "var/lib/one/one.db", "the first")
    run_restore(restore_site, "--consent")
    restore_site.bench.put("control1", f"{folder}/disk.1", "its user's work")
    take_backup.use(repositories["december"])
    output = run_restore(restore_site, "--consent", "--backup", "dec")
    assert control_file_texts(restore_site, f"{folder}/disk.?") == ["december", "its user's work"]
    assert f"differ from the backup's: /{folder}/disk.1" in output
    assert control_file_texts(restore_site, f"var/**/{folder.removeprefix('var/')}/disk.0*") == [
        "december",
        "january.",
    ]
    assert control_file_texts(
        restore_site, "var/backups/b2ct/restore-*/replaced/etc/one/oned.conf"
    ) == ["january."]
    assert len(list(restore_site.control.glob("var/lib/one/one.db.before-restore-*Z"))) == 2
    assert "b2ct rotate SITE serveradmin" in output


def test_replace_is_not_remembered_and_give_up_works_only_early(
    restore_site, take_backup, monkeypatch
):
    """A rerun needs ``--consent`` again; ``give-up`` fails once the database has been touched."""
    repository = take_backup()
    live_database = restore_site.file.read_bytes()
    with monkeypatch.context() as patch:
        patch.setattr(RunningSite, "deploy", lambda *_, **__: ["control1: a mirror is down"])
        run_restore(restore_site, "--consent", code=1)
    assert "control1 still has OpenNebula's database" in run_restore(restore_site, code=2)
    restore_site.bench.b2ct("give-up")
    assert restore_site.file.read_bytes() == live_database and not restore_site.events
    assert "no operation is unfinished" in restore_site.bench.b2ct("give-up").output
    repository.failing_part = "images"
    run_restore(restore_site, "--consent", code=1)
    assert "begun to replace database" in restore_site.bench.b2ct("give-up", code=2).output
    assert "left the database unfinished" in run_restore(
        restore_site, "--consent", "--only", "authority", code=2
    )


@only("0.3.0")
def test_a_restore_that_an_earlier_release_began_is_finished(restore_site, take_backup, stored):
    """0.3.0 has listed the surviving files, one per line, and left a truncated image."""
    survivor = f"{DATASTORES}/0/{restore_site.add_vm('node1', 'undeployed')}/deployment.0"
    take_backup()
    restore_site.lose_control_node()
    shutil.copytree(stored / "unpacking", restore_site.bench.nodes, dirs_exist_ok=True)
    restore_site.bench.put("control1", survivor, "newer")
    restore_site.bench.put("control1", IMAGE_FILE, "cut off")
    assert "may have replaced" in restore_site.bench.b2ct("give-up", code=2).output
    run_restore(restore_site)
    assert control_file_texts(restore_site, IMAGE_FILE) == [FILES[IMAGE_FILE]]
    assert control_file_texts(restore_site, survivor) == ["newer"]


@only("0.3.0")
def test_database_that_an_earlier_release_has_loaded_stays(restore_site, take_backup, stored):
    """oned may have run since, so nothing is unpacked again; the findings are still reported."""
    take_backup()
    shutil.copytree(stored / "reconciled", restore_site.bench.nodes, dirs_exist_ok=True)
    restore_site.bench.put("control1", IMAGE_FILE, "in use")
    restore_site.events.append("stop")
    assert "new machines: their IDs begin at 1001" in restore_site.bench.b2ct("restore").output
    assert control_file_texts(restore_site, IMAGE_FILE) == ["in use"]
    assert not restore_site.bench.unfinished()


@only("0.3.0")
def test_dump_restore_of_an_earlier_release_cannot_be_given_up(bench, stored):
    """The note of 0.3.0 does not say whether the load has begun."""
    shutil.copytree(stored / "loading-dump", bench.nodes, dirs_exist_ok=True)
    assert "may be incomplete" in bench.b2ct("give-up", code=2).output


def test_restore_takes_over_unfinished_database_dump_restore(restore_site, take_backup):
    """The marker shows a half-loaded dump; only a restore that includes the database clears it."""
    take_backup()
    restore_site.bench.put("control1", "var/lib/b2ct/opennebula-stopped")
    marker = "var/lib/b2ct-database-restore.stopped"
    restore_site.bench.put(
        "control1", marker, "The database may be incomplete until a restore succeeds.\n"
    )
    assert "may be incomplete" in restore_site.bench.b2ct("give-up", code=2).output
    assert "left the database unfinished" in run_restore(
        restore_site, "--consent", "--only", "images", code=2
    )
    run_restore(restore_site, "--consent", "--only", "database")
    assert "no operation is unfinished" in restore_site.bench.b2ct("give-up").output


@pytest.mark.parametrize("control_state", ["living", "lost", "deployed by mistake"])
def test_restore_does_not_bring_back_a_rotated_key(restore_site, take_backup, control_state):
    """oneadmin's ssh key and the CA key were both replaced after the backup.

    The old ssh key is restored only if the control node now holds another cloud (another
    ``one_key``). The old CA key is restored unless the control node survived with the same cloud.
    """
    for file, text in {"id_rsa.pub": "ssh-rsa AAAAold", "../.one/one_key": "this"}.items():
        restore_site.bench.put("control1", f"{SSH_DIR}/{file}", text)
    take_backup()
    restore_site.bench.put("node1", f"{SSH_DIR}/authorized_keys", "ssh-rsa AAAAnew")
    key_files = f"{SSH_DIR}/id_rsa", "etc/b2ct/ca/key.pem"
    for file in key_files:
        restore_site.bench.put("control1", file, "a new key")
    if control_state == "lost":
        restore_site.lose_control_node()
    elif control_state != "living":
        restore_site.bench.put("control1", "var/lib/one/.one/one_key", "another")
    output = run_restore(restore_site, "--consent")
    is_restored = [(restore_site.control / file).read_text() == FILES[file] for file in key_files]
    assert is_restored == [control_state == "deployed by mistake", control_state != "living"]
    assert ("ssh key was replaced after the backup" in output) != is_restored[0]


def test_lost_control_node_may_create_a_ca_if_the_backups_was_replaced(
    restore_site, take_backup, monkeypatch
):
    """The role tls creates a CA beside nodes that trust another one only in an existing folder."""
    restore_site.bench.put("control1", "etc/b2ct/ca/ca.pem", "AAAAstolen")
    take_backup()
    restore_site.bench.put("node1", "etc/b2ct/tls/ca.pem", "AAAAnew")
    restore_site.lose_control_node()
    folder = restore_site.control / "etc/b2ct/ca"

    def deploy(*_, **__):
        assert folder.is_dir(), "the role tls refuses to deploy"
        return []

    monkeypatch.setattr(RunningSite, "deploy", deploy)
    assert "the control node makes a new one" in run_restore(restore_site)
    assert list(folder.iterdir()) == []
    assert folder.stat().st_mode & 0o777 == 0o700


def test_start_opennebula_stores_the_password_that_oned_accepts(bench):
    """The restored one_auth is outdated, so each candidate login is tried in turn."""
    install_units(bench, "control1")
    one_auth = bench.nodes / "control1/var/lib/one/.one/one_auth"
    correct_auth = one_auth.read_text()
    one_auth.write_text("oneadmin:of-the-backup\n")
    with bench.running() as running_site:
        services.start_opennebula(running_site, logins=["oneadmin:wrong", correct_auth.strip()])
    assert [auth_file.read_text().strip() for auth_file in one_auth.parent.iterdir()] == [
        correct_auth.strip()
    ]


def test_restore_beside_surviving_database_uses_vault_password(
    restore_site, take_backup, monkeypatch, tmp_path
):
    """The backup's oneadmin password is outdated, because the database is not restored with it."""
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
            "--consent",
            "--only",
            "authority",
            "--only",
            "opennebula",
            "--only",
            "images",
        )
    assert (
        control_file_texts(restore_site, "var/lib/one/.one/one_auth")[0].strip()
        == "oneadmin:correct-horse"
    )


def test_a_backup_from_before_an_upgrade_is_migrated(restore_site, take_backup):
    """A 7.0.2 backup goes onto 7.4: onecfg and onedb migrate it, and old drivers are dropped."""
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
    assert control_file_texts(restore_site, "etc/one/oned.conf") == ["PORT = 2633"]
    assert control_file_texts(restore_site, "var/lib/one/remotes/*/*") == ["a hook"]


def test_hypervisors_with_newer_opennebula_are_not_redeployed(
    restore_site, take_backup, monkeypatch
):
    """site.yml is set back to 7.0 for an old backup, but the hypervisors have 7.4.

    Only the reinstalled control node is deployed; the hypervisors just get its ssh key. An empty
    file ``opennebula`` means that a fake node has no OpenNebula package.
    """
    restore_site.bench.put("control1", "var/lib/one/remotes/VERSION", "7.0.2\n")
    restore_site.bench.put("control1", f"{SSH_DIR}/id_rsa.pub", "ssh-rsa AAAAold")
    take_backup()
    restore_site.bench.data["opennebula"]["version"] = "7.0"
    restore_site.bench.save()
    output = restore_site.bench.b2ct("restore", "--consent", code=2).output
    assert "control1 has OpenNebula 7.4.0, and site.yml has 7.0" in output
    assert 'set opennebula.version to "7.4", and run the command again' in output
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "opennebula")
    deployed = set()
    for name in ("node1", "node2", "node3"):
        restore_site.bench.put(name, f"{SSH_DIR}/authorized_keys")
    monkeypatch.setattr(
        RunningSite, "deploy", lambda _, __, nodes, **_options: deployed.add(*nodes) or []
    )
    assert "b2ct upgrade" in run_restore(restore_site)
    assert deployed == {"control1"}
    assert (
        restore_site.bench.nodes / "node3" / SSH_DIR / "authorized_keys"
    ).read_text() == "ssh-rsa AAAAold\n"


def test_backup_newer_than_site_yml_names_the_version_to_set(restore_site, take_backup):
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "opennebula")
    restore_site.bench.data["opennebula"]["version"] = "7.0"
    restore_site.bench.save()
    output = restore_site.bench.b2ct("restore", code=2).output
    assert 'no downgrade; set opennebula.version to "7.4", and run the command again' in output


def test_ha_pair_with_mixed_versions_is_advised_the_newer_one(restore_site):
    """The backup and control1 have 7.0.2, and control2 has 7.4.0."""
    make_ha_pair(restore_site.bench, "pacemaker")
    surveys = {"control1": {"release": "7.0.2"}, "control2": {"release": "7.4.0"}}
    with restore_site.bench.running() as running_site:
        restore_choice.check_release_lines(running_site, surveys, "7.0.2", operation := Work())
    assert operation.remedy.startswith("with the line of 7.4.0 in site.yml, install control1 again")


def test_front_end_older_than_backup_is_advised_to_upgrade(restore_site, take_backup):
    """The backup is of 7.4.0; the file ``opennebula`` holds the fake node's package version."""
    take_backup()
    restore_site.bench.put("control1", "opennebula", "7.0.2-1\n")
    output = restore_site.bench.b2ct("restore", "--consent", code=2).output
    assert "line of 7.4.0 in site.yml, install control1 again, or run: b2ct upgrade" in output


def test_restore_is_refused_without_enough_free_space(restore_site, take_backup):
    take_backup().sizes["images"] = 1 << 50
    restore_site.lose_control_node()
    assert "free for /var/lib/one/datastores, and needs " in run_restore(restore_site, code=2)


def test_missing_part_is_reported_and_missing_database_refused(restore_site, take_backup):
    repository = take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("control1", "etc/b2ct/ca/key.pem")
    del repository.parts["authority"]
    assert "has no part authority" in run_restore(restore_site)
    del repository.parts["database"]
    assert "has no part database" in run_restore(restore_site, "--consent", code=2)


@pytest.mark.parametrize(
    ("last_metadata", "is_accepted"),
    [
        (BackupMetadata("a", machines=3), True),
        (BackupMetadata("b", machines=3), False),
        (BackupMetadata("a", machines=0), False),
    ],
)
def test_backup_of_other_or_empty_cloud_must_be_named_explicitly(bench, last_metadata, is_accepted):
    """The latest backup is the default only if it has the same cloud ID ("a") and some VMs."""
    good_backup = StoredBackup("1", "", {}, BackupMetadata("a", machines=5))
    backups = [good_backup, replace(good_backup, name="2", about=last_metadata)]
    with bench.running() as running_site:
        for name, expected in (("", is_accepted), ("2", True)):
            assert (
                restore_choice.choose_backup(running_site, backups, name, operation := Work()).name
                == "2"
            )
            assert operation.good == expected


def test_restore_fails_at_end_if_a_host_is_not_monitored_again(
    restore_site, take_backup, monkeypatch
):
    take_backup()
    restore_site.lose_control_node()
    monkeypatch.setattr("b2ct.maintain.backups.restore.MONITORING_TIMEOUT_S", 0)
    output = run_restore(restore_site, code=1)
    assert "has not measured node1" in output and "the restore is complete" in output


def test_dump_restore_is_unfinished_while_its_marker_exists(bench):
    """``recorded`` registers the restore of a database dump as an unfinished operation.

    It blocks other commands while it runs, and afterwards if the marker file is left. ``b2ct
    give-up`` then starts OpenNebula again.
    """
    install_units(bench, "control1")
    with bench.running() as running_site:
        with (
            pytest.raises(B2ctError, match="node2 answers"),
            recorded(running_site, "a", ["node2"]),
        ):
            pass
        with recorded(running_site, "a", ()):
            assert (
                "database restore is not finished"
                in bench.b2ct("node drain", "node1", code=2).output
            )
        assert not running_site.record.entries
        with recorded(running_site, "a", ()):
            marker_text = "A restore of the database has stopped OpenNebula."
            bench.put("control1", "var/lib/b2ct-database-restore.stopped", marker_text)
            services.stop_opennebula(running_site)
    bench.b2ct("node drain", "node1", code=2)
    bench.b2ct("give-up")
    assert "opennebula" in active_units(bench, "control1")
    assert "no operation is unfinished" in bench.b2ct("give-up").output


def test_restoring_backup_made_during_shutdown_enables_zone(restore_site, take_backup):
    """The backup has the zone disabled (``closed``) and node1 marked by ``b2ct shutdown``."""
    restore_site.oned.world.data["closed"] = True
    restore_site.stage.host("node1")["template"].append(["B2CT_SHUTDOWN", "enable"])
    restore_site.stage.host("node1")["status"] = 1
    take_backup()
    restore_site.lose_control_node()
    assert (
        "b2ct startup" in run_restore(restore_site) and not restore_site.oned.world.data["closed"]
    )


def test_restore_starts_over_if_control_node_is_lost_again(restore_site, take_backup, monkeypatch):
    """The first restore fails late; the second must not skip the steps that it had finished."""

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
    assert restore_site.file.exists() and control_file_texts(restore_site, IMAGE_FILE) == [
        FILES[IMAGE_FILE]
    ]


def test_symlinks_in_datastore_do_not_hide_a_newer_qcow2_disk(restore_site, take_backup):
    folder = f"{DATASTORES}/0/{restore_site.add_vm('node1', 'undeployed')}"
    disk = restore_site.bench.put("control1", f"{folder}/disk.0.snap/0", "saved")
    disk.with_name("disk.0.snap").symlink_to(".")  # as OpenNebula's src/tm_mad/tm_common.sh does
    take_backup()
    disk.write_text("its user's work")
    (restore_site.control / DATASTORES / "0").rename(restore_site.control / "srv/shared")
    (restore_site.control / DATASTORES / "0").symlink_to("/srv/shared")
    assert f"differ from the backup's: /{folder}/disk.0.snap/0" in run_restore(
        restore_site, "--consent"
    )
    assert control_file_texts(restore_site, "srv/shared/*/disk.0.snap/0*") == ["its user's work"]


def test_surviving_images_need_no_free_space_under_root_squash(restore_site, take_backup):
    """The datastore is full, and only oneadmin (UID 9869) can look into it, as on NFS.

    The restore fits if the images are still there, but not if the backup is much larger.
    """
    repository = take_backup()
    datastores = restore_site.control / DATASTORES
    for path in (datastores, *datastores.rglob("*")):
        os.chown(path, 9869, 9869)
    datastores.chmod(0o750)
    programs = {
        "sh": 'exec setpriv --bounding-set -dac_override,-dac_read_search /bin/sh "$@"',
        "runuser": 'shift 3; exec setpriv --reuid 9869 --regid 9869 --clear-groups "$@"',
        "stat": 'case $4 in */datastores) echo 1 0 4096 ;; *) /usr/bin/stat "$@" ;; esac',
    }
    for name, text in programs.items():
        restore_site.bench.program(restore_site.control / "bin" / name, f"#!/bin/sh\n{text}\n")
    repository.sizes["images"] = len(FILES[IMAGE_FILE])
    run_restore(restore_site, "--only", "images", "--dry-run")
    repository.sizes["images"] *= 100
    assert "free for /var/lib/one/datastores, and needs " in run_restore(
        restore_site, "--only", "images", "--dry-run", code=1
    )


def test_database_is_loaded_although_a_galera_member_is_lost(restore_site, take_backup):
    """The fake loader says where it ran and then fails, which ends the restore early."""
    del restore_site.bench.data["opennebula"]["database"]
    restore_site.bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node2", "node3"]}
    restore_site.bench.save()
    restore_site.bench.program(
        restore_site.bench.nodes / "bin/b2ct-database-backup", FAKE_DATABASE_BACKUP
    )
    restore_program = restore_site.bench.nodes / "bin/b2ct-database-restore"
    restore_site.bench.program(
        restore_program, "#!/bin/sh\necho loaded on $(cat $NODE/name) >&2; exit 1\n"
    )
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("node2", "down")
    assert "loaded on control1" in run_restore(restore_site, "--is-off", "node2", code=1)


def test_dump_restore_is_refused_while_a_control_node_is_down(bench):
    """``recorded`` begins the restore of a database dump; a refusal leaves nothing unfinished."""
    make_ha_pair(bench, "pacemaker")
    bench.put("control2", "down")
    expect_refusal = pytest.raises(B2ctError, match="control2")
    with bench.running() as running_site, expect_refusal, recorded(running_site, "a", ()):
        pass
    assert not bench.unfinished()


def test_damaged_part_does_not_block_restoring_other_parts(restore_site, take_backup):
    """The backup's part ``opennebula`` is unreadable, but the CA (``authority``) is restored."""
    take_backup().failing_part = "opennebula"
    restore_site.lose_control_node()
    run_restore(restore_site, "--only", "authority")
    assert control_file_texts(restore_site, "etc/b2ct/ca/key.pem") == [FILES["etc/b2ct/ca/key.pem"]]
    assert "has broken" in restore_site.bench.b2ct("restore", "--consent", code=2).output


def test_hypervisor_with_unfinished_update_is_not_redeployed(
    restore_site, take_backup, monkeypatch
):
    """node2's file var/lib/b2ct/update shows that ``b2ct update`` was interrupted there."""
    restore_site.bench.put("control1", f"{SSH_DIR}/id_rsa.pub", "ssh-rsa AAAAold")
    take_backup()
    restore_site.lose_control_node()
    restore_site.bench.put("node2", "var/lib/b2ct/update", "resume")
    restore_site.bench.put("node2", f"{SSH_DIR}/authorized_keys")
    deployed = set()
    monkeypatch.setattr(
        RunningSite, "deploy", lambda _, __, nodes, **_options: deployed.update(nodes) or []
    )
    assert "its update is not finished" in run_restore(restore_site)
    assert deployed == {"control1", "node1", "node3"}


def test_surviving_homes_are_kept_if_last_step_is_interrupted(
    restore_site, take_backup, monkeypatch
):
    """The rerun must not replace a home directory that is newer than the backup."""
    add_batch_queue(restore_site.bench)
    thesis = restore_site.bench.put("control1", f"{HOME_ROOT}/anna/thesis", "a draft")
    take_backup()
    restore_site.lose_control_node()
    thesis.write_text("the last version")
    real_end = restore._RestoreSteps._end

    def end_then_disconnect(self):
        real_end(self)
        raise B2ctError("the connection has broken")

    with monkeypatch.context() as patch:
        patch.setattr(restore._RestoreSteps, "_end", end_then_disconnect)
        run_restore(restore_site, "--consent", code=1)
    restore_site.bench.b2ct("restore", "--consent")
    assert thesis.read_text() == "the last version"


def test_oned_down_in_pacemaker_is_held_before_first_deployment(
    restore_site, take_backup, monkeypatch
):
    """The restore's deployment must not start an oned that Pacemaker has stopped.

    So the flag file that keeps it stopped exists although that deployment fails, and ``b2ct
    give-up`` plans to start it.
    """
    take_backup()
    crm_resource_script = "#!/bin/sh\necho resource b2ct-unit-opennebula is NOT running >&2\n"
    restore_site.bench.program(restore_site.control / "bin/crm_resource", crm_resource_script)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: ["control1: a mirror is down"])
    run_restore(restore_site, "--consent", code=1)
    assert (restore_site.control / services.STOPPED_FLAG_FILE.lstrip("/")).exists()
    assert "Start OpenNebula" in restore_site.bench.b2ct("give-up", "--dry-run").output

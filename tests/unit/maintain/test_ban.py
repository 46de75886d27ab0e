"""Test ``b2ct user ban`` and ``unban`` against the mock oned."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from b2ct.deploy import lock, state
from b2ct.errors import B2ctError
from b2ct.maintain.access import ban
from b2ct.maintain.backups.restore_database import survey_nodes
from b2ct.opennebula.accounts import read_accounts
from b2ct.opennebula.oned import Oned as Relay
from b2ct.shared.node.pools import BAN_TYPE
from b2ct.verify.checks import test_opennebula_objects as checks
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as attrs
from tests.support.maintain.fixtures import kill_at_each_change, killed_after, perform_successfully
from tests.support.node.odd_values import corrupt_info_xml
from tests.support.opennebula.deployed import password_of, role_tasks
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.opennebula.recorded_site import RecordedSite

pytestmark = pytest.mark.integration

USERS = {"ada": {"enabled": True}, "bob": {}}
BOTH_USERS = f"users: {json.dumps(USERS)}"
RESTART_LOG_LINE = "control1 try-restart opennebula-flow opennebula-gate opennebula-fireedge"


@pytest.fixture
def deployment(bench, tmp_path):
    """Deploy the users ada and bob to the mock oned; return the site, to deploy it again."""
    bench.data["opennebula"]["users"] = USERS
    bench.save()
    script = '#!/bin/sh\necho "$(cat $NODE/name) $*" >>$NODES/log\n'
    bench.program(bench.nodes / "bin/systemctl", script)
    deployed = RecordedSite(ModuleCloud(bench.oned, tmp_path / "one_auth"), tmp_path)
    deployed.write(BOTH_USERS).deploy()
    return deployed


@pytest.fixture
def running_site(bench, deployment):
    with bench.running() as opened_site:
        yield opened_site


def deploy_expecting_ban(deployment):
    """Run the deployment's tasks, and assert that they warn that ada is banned."""
    results = [
        deployment.cloud.run_ok(kind, **task) for kind, task in role_tasks(deployment.variables)
    ]
    assert "user 'ada' is banned" in str([result["warnings"] for result in results])


def ada_onegate_key(deployment):
    return deployment.cloud.attributes("user", "ada")["TOKEN_PASSWORD"]


def add_vm(bench, owner="ada", **options):
    """Create a VM of ``owner`` on node1, and return the mock oned's record of it."""
    vm = bench.oned.world.get("vm", bench.stage.add_vm("node1", **options))
    vm["uid"] = bench.oned.world.named("user", owner)["id"]
    return vm


@pytest.mark.main_path
def test_ban_works_on_locked_site_and_survives_deployments(bench, deployment):
    """A ban does not wait for the site's lock, and lasts until ``b2ct user unban``.

    It also changes serveradmin's password and restarts the services that use it, to end ada's
    sessions.
    """
    reason = 'sent "spam" <&> \\'
    _running_vm = add_vm(bench)
    old_password = deployment.cloud.find_object("user", "serveradmin")["password"]
    with lock.hold(bench.folder, state.state_folder(bench.folder / "site.yml", "site")):
        result = bench.b2ct("user ban", "ada", "--reason", reason)
    assert "1 VM still running" in result.output
    assert (
        RESTART_LOG_LINE in bench.log()
        and deployment.cloud.find_object("user", "serveradmin")["password"] != old_password
    )
    assert bench.oned.changes()[-1] == "one.user.chauth", "the real oned keeps a session otherwise"
    deploy_expecting_ban(deployment)
    assert not deployment.failures()
    assert (deployment.can_log_in("ada"), deployment.can_log_in("bob")) == (False, True)
    ada = json.loads(bench.b2ct("user list", "--json").stdout)["users"][0]
    assert (ada["state"], ada["ban"].partition("UTC ")[2]) == ("banned", reason)
    bench.b2ct("user unban", "ada")
    assert deployment.can_log_in("ada")
    assert "banned" not in bench.b2ct("user list").stdout


def test_restore_finds_the_current_bans_on_the_hypervisors(bench, running_site):
    for name in ("virsh", "lvs"):
        bench.program(bench.nodes / "bin" / name, "#!/bin/sh\n")
    perform_successfully(ban.ban(running_site, ["ada", "bob"], reason="spam"))
    perform_successfully(ban.unban(running_site, ["bob"]))
    surveys, problems = survey_nodes(running_site, ())
    assert (problems, list(surveys["node1"]["bans"])) == ([], ["ada"])
    assert surveys["node1"]["bans"]["ada"].endswith("UTC spam")


def test_a_ban_names_the_secrets_to_revoke(bench, deployment):
    """``machine_secrets`` hands files to a user's VMs; only the banned user's are listed."""
    grants = {
        name: {"owner": name, "files": {"key.pem": "vault_oneadmin_password"}} for name in USERS
    }
    bench.data["machine_secrets"] = grants
    bench.save()
    output = " ".join(bench.b2ct("user ban", "ada", "--dry-run").output.split())
    assert "revoke key.pem, and remove machine_secrets.ada" in output and "bob" not in output


def test_unversioned_ban_is_read_and_newer_format_is_refused(bench, running_site):
    """A ban is stored as an OpenNebula document; one without FORMAT is still valid."""
    with running_site.oned() as oned:
        document_id = oned.call(
            "one.document.allocate", "NAME=b2ct-ban\nUSER=ada\nNOTE=old", BAN_TYPE
        )
        assert read_accounts(oned)["ada"].ban == "old"
        oned.call("one.document.update", document_id, "FORMAT=2", 1)
    changes_before = bench.oned.changes()
    with pytest.raises(B2ctError, match="written by a newer b2ct: it has format 2"):
        ban.unban(running_site, ["ada"])
    assert bench.oned.changes() == changes_before


def test_banned_user_stays_banned_when_readded_to_site_yml(deployment, running_site):
    deployment.write("users: {bob: {}}").deploy()
    perform_successfully(ban.ban(running_site, ["ada"]))
    deploy_expecting_ban(deployment.write(BOTH_USERS))
    assert not deployment.can_log_in("ada")


@pytest.mark.slow
def test_ban_killed_at_any_step_keeps_ban_and_onegate_key(deployment, running_site):
    """Once the ban is rerun, ada is locked out; unbanning brings back her original OneGate key."""
    original_key = ada_onegate_key(deployment)

    def undo():
        with killed_after(1):
            perform_successfully(ban.unban(running_site, ["ada"]))
        perform_successfully(ban.unban(running_site, ["ada"]))
        assert (deployment.can_log_in("ada"), ada_onegate_key(deployment)) == (True, original_key)

    for _ in kill_at_each_change(lambda: ban.ban(running_site, ["ada"]), undo):
        assert not deployment.can_log_in("ada")
        assert ada_onegate_key(deployment)[:32] != original_key[:32]


def test_reenabled_banned_user_fails_check_and_is_banned_again(deployment, running_site):
    """After the ban's first step, ada is enabled again and her B2CT_BANNED attribute removed."""
    first_step, *later_steps = ban.ban(running_site, ["ada"]).steps
    first_step.do()
    ada = deployment.cloud.find_object("user", "ada")
    checks.test_bans_hold(SimpleNamespace(pools=deployment.pools().root), pytest.fail)
    ada["enabled"] = True
    # The check must fail, not warn: only a failure makes the next deployment run the role.
    with pytest.raises(AssertionError, match="banned, but enabled: ada"):
        checks.test_bans_hold(SimpleNamespace(pools=deployment.pools().root), print)
    assert "test_bans_hold" in checks.NOT_NEEDED
    attrs.take(ada["template"], "B2CT_BANNED")
    for step in later_steps:
        step.do()
    deploy_expecting_ban(deployment)
    assert not deployment.can_log_in("ada")


@pytest.mark.slow
def test_ban_stops_only_the_users_vms_and_prevents_restarts(bench, running_site):
    """bob's VM keeps running; ada's VMs are locked, scheduled to resume, pending and busy.

    The VM that is busy with a backup cannot be stopped until it is running again (``lcm`` 3).
    """
    add_vm(bench, "bob")
    add_vm(bench)["lock"] = 1
    actions = (
        f'SCHED_ACTION=[ACTION="{action}", TIME="+99999"]' for action in ("resume", "terminate")
    )
    scheduled_vm = add_vm(bench, state="off", extra_template="\n".join(actions))
    add_vm(bench, gib=999).update(state=1, lcm=0)
    busy_vm = add_vm(bench, state="backup")
    operation = ban.ban(running_site, ["ada"], stop_within_s=0)
    operation.perform()
    assert f"VM {busy_vm['id']} " in "".join(operation.problems)
    busy_vm["lcm"] = 3
    perform_successfully(ban.ban(running_site, ["ada"], stop_within_s=600))
    states = [state for _node, state in bench.stage.vm_placements().values()]
    assert states == ["RUNNING", "POWEROFF", "POWEROFF", "HOLD", "POWEROFF"]
    assert [action["ACTION"] for action in scheduled_vm["scheduled"]] == ["terminate"]


def test_ban_refuses_system_accounts_and_unknown_names(running_site):
    for name, message in ("oneadmin", "needs"), ("serveradmin", "needs"), ("adda", "has no user"):
        with pytest.raises(B2ctError, match=message):
            ban.ban(running_site, ["bob", name], in_advance=True)
    assert ban.unban(running_site, ["bob"]).notes == ["bob is not banned"]


def test_unban_refuses_users_that_site_yml_disables_or_lacks(bench, deployment):
    bench.data["opennebula"]["users"] = {"ada": {"enabled": False}}
    bench.save()
    with bench.running() as opened_site:
        perform_successfully(ban.ban(opened_site, USERS))
        obstacles = ban.unban(opened_site, USERS).obstacles
    assert obstacles == ["site.yml disables ada", "site.yml no longer has bob"]


def test_ldap_user_can_be_banned_before_first_login(bench, deployment):
    """``in_advance`` creates a disabled account, if an LDAP login could create one of that name."""
    ldap = {"servers": ["ldaps://ldap.example.org"], "base": "o=a", "groups": {"cn=b,o=a": "users"}}
    bench.data["identity"] = {"ldap": ldap}
    bench.save()
    with bench.running() as opened_site:
        with pytest.raises(B2ctError, match="has no user"):
            ban.ban(opened_site, ["eve"])
        with pytest.raises(B2ctError, match="makes no account"):
            ban.ban(opened_site, ["Eve"], in_advance=True)
        perform_successfully(ban.ban(opened_site, ["eve"], in_advance=True))
    eve = deployment.cloud.find_object("user", "eve")
    assert (eve["driver"], eve["enabled"]) == ("ldap", False)


# -- attempts by a user or a group administrator to defeat a ban


def test_non_numeric_disk_size_of_a_vm_does_not_block_ban(bench, deployment, running_site):
    """A user could put such a value into a VM's template, to make the ban crash."""
    attrs.put(add_vm(bench)["machine"], "DISK", {"DISK_ID": "0", "SIZE": "10G"})
    perform_successfully(ban.ban(running_site, ["ada"], stop_within_s=600))
    assert not deployment.can_log_in("ada")
    assert [state for _node, state in bench.stage.vm_placements().values()] == ["POWEROFF"]


def test_ban_continues_if_oned_refuses_to_mark_the_account(bench, deployment, running_site):
    """The mark is the user attribute B2CT_BANNED; its failure is reported, but the ban holds."""
    old_password = deployment.cloud.find_object("user", "serveradmin")["password"]
    add_vm(bench)
    bench.oned.faults.append(Fault("one.user.update", "refuse", times=99))
    operation = ban.ban(running_site, ["ada", "bob"], stop_within_s=600)
    operation.perform()
    assert "the mark is missing" in operation.as_text() and not operation.good
    assert deployment.cloud.find_object("user", "serveradmin")["password"] != old_password
    assert [state for _node, state in bench.stage.vm_placements().values()] == ["POWEROFF"]
    deploy_expecting_ban(deployment)
    assert not deployment.can_log_in("ada") and not deployment.can_log_in("bob")


@pytest.mark.parametrize("is_repairable", [True, False])
def test_ban_repairs_or_reports_account_that_oned_cannot_store(
    deployment, running_site, monkeypatch, is_repairable
):
    """oned's UserAPI::enable reports success even if the database rejects the account.

    The attribute HUGE stands for one that is too large to store. The ban must remove only that.
    """
    ada = deployment.cloud.find_object("user", "ada")
    real_call = Relay.call
    attrs.merge(ada["template"], [["HUGE", "x"], ["EMAIL", "ada@example.org"]])

    def call_without_storing(oned, method, *arguments):
        is_stuck = attrs.get(ada["template"], "HUGE") or not is_repairable
        merges = method == "one.user.update" and arguments[2] == 1
        if is_stuck and (merges or method == "one.user.enable"):
            return arguments[0]
        return real_call(oned, method, *arguments)

    monkeypatch.setattr(Relay, "call", call_without_storing)
    operation = ban.ban(running_site, ["ada"])
    operation.perform()
    assert (operation.good, deployment.can_log_in("ada")) == (is_repairable, not is_repairable)
    assert ("STILL ENABLED" in operation.as_text()) != is_repairable
    assert attrs.get(ada["template"], "EMAIL") == "ada@example.org"


def test_user_set_mark_is_no_ban_but_older_b2ct_ban_still_holds(bench, deployment):
    """Users can set the attribute B2CT_BANNED themselves, so alone it means nothing.

    With a disabled account and a "-banned-" TOKEN_PASSWORD, it is how an older b2ct recorded a ban.
    """
    ada = deployment.cloud.find_object("user", "ada")
    attrs.put(ada["template"], "B2CT_BANNED", "2026-01-01 00:00 UTC spam")
    assert not deployment.failures()
    ada["enabled"] = False
    assert "enable user 'ada'" in deployment.deploy()
    ada["enabled"] = False
    attrs.put(ada["template"], "TOKEN_PASSWORD", f"{'0' * 32}-banned-{ada_onegate_key(deployment)}")
    deploy_expecting_ban(deployment)
    assert not deployment.can_log_in("ada")
    bench.b2ct("user unban", "ada")
    assert deployment.can_log_in("ada") and "banned" not in ada_onegate_key(deployment)


def test_ban_applies_to_new_account_with_the_same_name(deployment, running_site):
    perform_successfully(ban.ban(running_site, ["ada"]))
    deployment.cloud.run_ok("user", name="ada", state="absent")
    deployment.client.call("one.user.allocate", "ada", password_of("ada"), "core", [1])
    assert "banned, but enabled: ada" in deployment.failures()
    deploy_expecting_ban(deployment)
    assert not deployment.can_log_in("ada")


@pytest.mark.parametrize("users", [BOTH_USERS, "users: {ada: {}, bob: {}}"])
def test_deployment_recreates_deleted_banned_account_disabled(
    bench, deployment, running_site, users
):
    perform_successfully(ban.ban(running_site, ["ada"]))
    deployment.cloud.run_ok("user", name="ada", state="absent")
    deploy_expecting_ban(deployment.write(users))
    assert not deployment.can_log_in("ada") and not deployment.failures()
    perform_successfully(ban.unban(running_site, ["ada"]))
    assert deployment.can_log_in("ada")


def test_interrupted_recreation_of_banned_account_allows_no_login(bench, deployment, running_site):
    """The connection drops after the account is created, but before it is disabled."""
    perform_successfully(ban.ban(running_site, ["ada"]))
    deployment.cloud.run_ok("user", name="ada", state="absent")
    bench.oned.faults.append(Fault("one.user.enable", "drop-before"))
    deployment.cloud.run_failing("user", name="ada", password=password_of("ada"))
    assert not deployment.can_log_in("ada")
    deployment.cloud.run_ok("user", name="ada", password=password_of("ada"))
    assert not deployment.can_log_in("ada")


@pytest.mark.parametrize("task_index", [0, -1], ids=["before", "after"])
def test_renewed_ban_invalidates_onegate_key_again(deployment, running_site, task_index):
    """Someone enables ada and resets her OneGate key (TOKEN_PASSWORD) during a ban.

    The role's first task and its last task must each renew the ban.
    """
    perform_successfully(ban.ban(running_site, ["ada"]))
    deployment.client.call("one.user.enable", deployment.object_id("user", "ada"), True)
    attrs.put(deployment.cloud.find_object("user", "ada")["template"], "TOKEN_PASSWORD", "restored")
    deployment.cloud.run_ok("record", **role_tasks(deployment.variables)[task_index][1])
    assert not deployment.can_log_in("ada")
    assert ada_onegate_key(deployment).endswith("-banned-restored")


def test_a_ban_that_cannot_be_renewed_fails_the_deployment_at_its_end(
    bench, deployment, running_site
):
    """oned refuses to disable ada again; the role's first task passes, and its last one fails."""
    perform_successfully(ban.ban(running_site, ["ada"]))
    deployment.client.call("one.user.enable", deployment.object_id("user", "ada"), True)
    bench.oned.faults.append(Fault("one.user.enable", "refuse", times=9))
    (_, first_task), *_, (_, last_task) = role_tasks(deployment.variables)
    deployment.cloud.run_ok("record", **first_task)
    assert "STILL ENABLED" in deployment.cloud.run_failing("record", **last_task)


def test_account_with_malformed_xml_can_be_banned(deployment, running_site, monkeypatch):
    corrupt_info_xml(monkeypatch, "user", deployment.object_id("user", "ada"))
    perform_successfully(ban.ban(running_site, ["ada"]))
    assert not deployment.can_log_in("ada") and "banned" in ada_onegate_key(deployment)


def test_vm_with_malformed_xml_does_not_keep_vms_running(bench, running_site, monkeypatch):
    corrupt_info_xml(monkeypatch, "vm", add_vm(bench)["id"])
    add_vm(bench)
    operation = ban.ban(running_site, ["ada"], stop_within_s=1)
    operation.perform()
    assert "RUNNING" not in [state for _node, state in bench.stage.vm_placements().values()]
